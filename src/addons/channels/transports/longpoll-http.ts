import type { IncomingMessage, ServerResponse } from "node:http";
import { Http2ServerResponse } from "node:http2";
import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import { type Body, readBytes } from "../../web/body.ts";
import type { Clients } from "../client-admission.ts";
import { randomText, systemClock } from "../clock-and-random.ts";
import type { ChannelLimits } from "../limits/limits.ts";
import type { Incoming } from "../protocol/frame-scan.ts";
import { type BatchStatus, LongPollTransport } from "./longpoll.ts";
import { headerOf, isCurrentClient } from "./request.ts";

/** Distinguishes a session's token from an application's own `token` parameter. */
const TOKEN = /^(phx-poll\.[\w-]{43})(?:\.(\d+))?$/;
const TOKEN_BYTES = 32;
const TOKEN_HEADER = "x-phoenix-longpoll-token";
const AUTH_HEADER = "x-phoenix-authtoken";
/** How long a browser may cache the CORS preflight. */
const MAX_AGE_S = 3_600;

/**
 * Long polling over HTTP. Responses have HTTP status 200, and the client reads the real status from the body. A session exists
 * only on the node that created it. Other nodes answer 410, and the client starts a new session.
 */
export class LongPollHttp {
  readonly #clients: Clients;
  readonly #limits: ChannelLimits;
  readonly #sessions = new Map<string, LongPollTransport>();
  readonly #bodies: Bodies;

  constructor(clients: Clients, limits: ChannelLimits) {
    this.#clients = clients;
    this.#limits = limits;
    this.#bodies = new Bodies(limits);
  }

  get size(): number {
    return this.#sessions.size;
  }

  handle(request: IncomingMessage, response: ServerResponse, query: URLSearchParams): void {
    const origin = headerOf(request.headers, "origin");
    // A client that closes its connection needs no response.
    response.on("error", () => {});
    request.on("error", () => {});
    // In HTTP/2, a request is complete only when it has been read.
    if (request.method !== "POST") request.resume();
    this.#limitTransfer(request, request, () => request.complete);
    const verdict = this.#clients.checkOrigin(request);
    if (verdict === "refused") {
      this.#answer(response, { status: 403 });
      return;
    }
    if (origin !== undefined) allowOrigin(response, origin, verdict === "listed");
    switch (request.method) {
      case "OPTIONS":
        this.#end(response.writeHead(204));
        break;
      case "GET":
        void this.#get(request, response, query);
        break;
      case "POST":
        void this.#post(request, response, query);
        break;
      default:
        this.#clients.countRefusal("request");
        this.#end(response.writeHead(405, { allow: "GET, POST, OPTIONS" }));
    }
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ batchesBytes: this.#bodies.bytes });
    for (const session of this.#sessions.values()) session.readGauges(gauges);
  }

  /** Otherwise a client that sends or reads very slowly would hold its connection and buffers forever. */
  #limitTransfer(
    message: IncomingMessage | ServerResponse,
    request: IncomingMessage,
    isDone: () => boolean,
  ): void {
    const abort = (): void => {
      if (isDone()) return;
      this.#clients.countRefusal("request");
      // In HTTP/2, this ends only the request's stream.
      request.socket.destroy();
    };
    message.once("close", systemClock().after(this.#limits.transferMs, abort));
  }

  #answer(response: ServerResponse, body: object): void {
    if (isGone(response) || response.headersSent) return;
    // A kept-alive connection would tie the client to this server, and keep `server.close()` from finishing.
    if (!this.#clients.isAccepting) closeAfter(response);
    response.writeHead(200, {
      "content-type": "application/json; charset=utf-8",
      "cache-control": "no-store",
    });
    this.#end(response, JSON.stringify(body));
  }

  #end(response: ServerResponse, text = ""): void {
    this.#limitTransfer(response, response.req, () => isGone(response));
    response.end(text);
  }

  #refuse(response: ServerResponse, body: object): void {
    this.#clients.countRefusal("request");
    this.#answer(response, body);
  }

  async #get(request: IncomingMessage, response: ServerResponse, query: URLSearchParams): Promise<void> {
    const [token, sequence] = tokenOf(request, query);
    if (token === undefined) return this.#begin(request, response, query);
    const session = this.#sessions.get(token);
    if (session === undefined) return this.#refuse(response, { status: 410, token: null, messages: [] });
    // Clients poll with the token of the last response. An older one means that a browser or proxy has repeated a request.
    if (sequence !== undefined && Number(sequence) !== session.deliveries) session.onResponseLost();
    const gone = new AbortController();
    response.once("close", () => gone.abort());
    const { messages, status } = await session.poll(gone.signal);
    if (status === 200) session.deliveries += 1;
    const next = session.sequence === undefined ? token : `${token}.${session.sequence}`;
    this.#answer(response, { status, token: next, messages });
  }

  async #begin(request: IncomingMessage, response: ServerResponse, query: URLSearchParams): Promise<void> {
    response.once("close", () => this.#clients.abandon(request));
    const admission = await this.#clients.admit(request, query, headerOf(request.headers, AUTH_HEADER));
    if (admission.kind === "refused" && isCurrentClient(query)) {
      this.#answer(response, { status: 403, reason: "refused", message: admission.message });
      return;
    }
    if (admission.kind !== "admitted") {
      // The client retries after 500.
      this.#answer(response, { status: admission.kind === "full" ? 500 : 403 });
      return;
    }
    const token = `phx-poll.${randomText(TOKEN_BYTES)}`;
    const session = new LongPollTransport(this.#limits, () => this.#sessions.delete(token));
    this.#sessions.set(token, session);
    admission.open(session);
    this.#answer(response, session.ended.aborted ? { status: 500 } : { status: 410, token, messages: [] });
  }

  async #post(request: IncomingMessage, response: ServerResponse, query: URLSearchParams): Promise<void> {
    const [token] = tokenOf(request, query);
    const session = token === undefined ? undefined : this.#sessions.get(token);
    if (session === undefined) {
      // The body of an unknown client is not read.
      this.#refuse(response, { status: 410 });
      return;
    }
    if (!session.beginBatch()) {
      this.#refuse(response, { status: 408 });
      return;
    }
    const status = await this.#bodies.receive(request, session.ended, (body) =>
      this.#receive(session, request, body),
    );
    session.endBatch();
    // Do not wait for the rest of a refused body. In HTTP/2, it holds up no other request.
    if (!request.complete && request.httpVersionMajor === 1) closeAfter(response);
    if (status === 408) this.#refuse(response, { status });
    else this.#answer(response, { status });
  }

  async #receive(
    session: LongPollTransport,
    request: IncomingMessage,
    body: Body,
  ): Promise<BatchStatus | 413> {
    if (body.kind === "aborted") return 410;
    if (body.kind === "noRoom") return 408;
    const frames = body.kind === "complete" ? this.#framesOf(request, body.bytes.toString()) : undefined;
    if (frames !== undefined) return session.receive(frames);
    session.rejectTooLarge();
    return 413;
  }

  /** Returns undefined if a frame is too large. */
  #framesOf({ headers }: IncomingMessage, body: string): readonly Incoming[] | undefined {
    const { batchLines, frameBytes } = this.#limits;
    const isBatch = (headerOf(headers, "content-type") ?? "").startsWith("application/x-ndjson");
    const lines = isBatch ? body.split("\n", batchLines) : [body];
    const frames = lines
      .map((line) => line.trim())
      .filter((line) => line !== "")
      .map(toFrame);
    return frames.some((frame) => Buffer.byteLength(frame) > frameBytes) ? undefined : frames;
  }
}

type BodyLimits = Pick<ChannelLimits, "batchBytes" | "batchesBytes" | "sockets">;

/**
 * Limits the total size of the request bodies that are being read or processed. The first bytes of each body are free. Otherwise a
 * few clients that send large bodies slowly would block all others.
 */
export class Bodies {
  /** The bytes that count against `batchesBytes`. */
  bytes = 0;
  readonly #limits: BodyLimits;
  /** The free bytes of all clients add up to `batchesBytes`. */
  readonly #freeBytes: number;

  constructor(limits: BodyLimits) {
    this.#limits = limits;
    this.#freeBytes = Math.floor(limits.batchesBytes / limits.sockets);
  }

  /** Reads a body and passes it to `use`. It counts until `use` has settled. */
  async receive<T>(
    request: IncomingMessage,
    signal: AbortSignal,
    use: (body: Body) => Promise<T>,
  ): Promise<T> {
    let counted = 0;
    const reserve = (length: number): boolean => {
      const excess = Math.max(0, length - this.#freeBytes);
      this.bytes += excess - counted;
      counted = excess;
      return counted === 0 || this.bytes <= this.#limits.batchesBytes;
    };
    try {
      return await use(await readBytes(request, { maxBytes: this.#limits.batchBytes, signal, reserve }));
    } finally {
      this.bytes -= counted;
    }
  }
}

function toFrame(line: string): Incoming {
  return line.startsWith("[") ? line : Buffer.from(line, "base64");
}

/** Takes the last `token`, because the client appends the session's after the application's parameters. */
function tokenOf(
  request: IncomingMessage,
  query: URLSearchParams,
): [token?: string | undefined, sequence?: string | undefined] {
  const token = headerOf(request.headers, TOKEN_HEADER) ?? query.getAll("token").at(-1);
  const [, session, sequence] = TOKEN.exec(token ?? "") ?? [];
  return [session, sequence];
}

function isGone(response: ServerResponse): boolean {
  return response instanceof Http2ServerResponse ? response.stream.destroyed : response.destroyed;
}

/** Closes the connection once its running requests have their responses. */
function closeAfter(response: ServerResponse): void {
  if (response instanceof Http2ServerResponse) response.stream.session?.close();
  else response.setHeader("connection", "close");
}

function allowOrigin(response: ServerResponse, origin: string, withCookies: boolean): void {
  response.setHeader("access-control-allow-origin", origin);
  if (withCookies) response.setHeader("access-control-allow-credentials", "true");
  response.setHeader("vary", "origin");
  response.setHeader("access-control-allow-methods", "GET, POST, OPTIONS");
  response.setHeader("access-control-allow-headers", `content-type, ${AUTH_HEADER}, ${TOKEN_HEADER}`);
  response.setHeader("access-control-max-age", String(MAX_AGE_S));
}
