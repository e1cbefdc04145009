import http from "node:http";
import net from "node:net";
import { type Duplex, Readable } from "node:stream";
import { whenAborted } from "../../kernel/abort-listeners.ts";
import { type Call, framesAbove, isApplicationFrame, type Restore, replace } from "./replace.ts";

/** A `fetch` that differs from this one is a test's stub. */
const REAL_FETCH = globalThis.fetch;
const STATUSES_WITHOUT_BODY = [204, 205, 304];

/** Servers listen in memory, and connections to their ports stay there. */
export function replaceNetwork(): Restore[] {
  const isStubbed = globalThis.fetch !== REAL_FETCH;
  const simulatedFetch = ({ caller, args, real }: Call): unknown => {
    const { ports } = caller.sandbox;
    const target = String((args[0] as Partial<Request> | undefined)?.url ?? args[0]);
    const url = URL.canParse(target) ? new URL(target) : undefined;
    const port = Number(url?.port || 80);
    if (url?.protocol === "http:" && ports.has(url.hostname, port))
      return fetchThrough(() => ports.connect(port, caller, true), args as Parameters<typeof fetch>);
    // The first frame is that of the proxy.
    if (isStubbed || !isApplicationFrame(framesAbove(simulatedFetch)[1])) return real(...args);
    const error = new Error(
      `fetch in a simulation cannot reach ${url?.origin ?? target}. Start that server inside the simulation, or stub globalThis.fetch.`,
    );
    caller.sandbox.fail(caller.name, "a request leaves the simulation", error);
    throw error;
  };
  return [
    ...replace(globalThis, { fetch: simulatedFetch }),
    ...replace(net.Server.prototype, { listen }),
    ...replace(net, { connect, createConnection: connect }),
    ...replace(http.Agent.prototype, { createConnection: (call) => connect(call, true) }),
  ];
}

/** Reads the arguments `(port, host?, callback?)` or `(options, callback?)`. The port is NaN for a path or a handle. */
function addressOf(args: readonly unknown[]): {
  port: number;
  host: string;
  callback: (() => void) | undefined;
} {
  const [first, second] = args.filter((each) => typeof each !== "function");
  const isOptions = typeof first === "object" && first !== null;
  const { port, host } = isOptions ? (first as net.ListenOptions) : { port: first ?? 0, host: second };
  const callback = args.find((each): each is () => void => typeof each === "function");
  return { port: Number(port), host: typeof host === "string" ? host : "localhost", callback };
}

function listen({ caller, self, args, real }: Call): unknown {
  const server = self as net.Server;
  const { port, callback } = addressOf(args);
  if ((port & 0xffff) !== port || server.listening) return real(...args);
  if (callback !== undefined) server.once("listening", callback);
  caller.sandbox.ports.listen(server, port, caller);
  return server;
}

function connect({ caller, args, real }: Call, isForAgent = false): unknown {
  const { host, port, callback } = addressOf(args);
  if (!caller.sandbox.ports.has(host, port)) return real(...args);
  const socket = caller.sandbox.ports.connect(port, caller);
  // An agent's pool would give the socket to another process, or to a later run.
  if (isForAgent) return socket.on("free", () => socket.destroy());
  return callback === undefined ? socket : socket.once("connect", callback);
}

/** The real `fetch` cannot be used: its connection pool and its timers outlive a run. This one follows no redirects. */
async function fetchThrough(
  createConnection: () => Duplex,
  args: Parameters<typeof fetch>,
): Promise<Response> {
  const request = new Request(...args);
  const { method, url } = request;
  // The request's own signal stops following this one when the request is garbage collected.
  const signal = args[1]?.signal ?? request.signal;
  const body = request.body === null ? undefined : Buffer.from(await request.arrayBuffer());
  signal.throwIfAborted();
  let incoming: http.IncomingMessage | undefined;
  incoming = await new Promise<http.IncomingMessage>((resolve, reject) => {
    const outgoing = http.request(
      url,
      { method, headers: Object.fromEntries(request.headers), createConnection },
      resolve,
    );
    const stopListening = whenAborted(signal, () => (incoming ?? outgoing).destroy(signal.reason));
    outgoing.on("error", (cause) =>
      reject(signal.aborted ? signal.reason : new TypeError("fetch failed", { cause })),
    );
    outgoing.on("close", () => stopListening?.()).end(body);
  });
  const { headersDistinct, statusCode: status = 200, statusMessage: statusText = "" } = incoming;
  const headers = Object.entries(headersDistinct).flatMap(([name, values = []]) =>
    values.map((value): [string, string] => [name, value]),
  );
  const stream = Readable.toWeb(incoming) as ReadableStream;
  const response = new Response(STATUSES_WITHOUT_BODY.includes(status) ? null : stream, {
    status,
    statusText,
    headers,
  });
  return Object.defineProperty(response, "url", { value: url });
}
