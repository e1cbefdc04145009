import http from "node:http";
import net from "node:net";
import { Readable } from "node:stream";
import { whenAborted } from "../../kernel/abort-listeners.ts";
import type { SimulatedProcess } from "./process.ts";
import { type Call, framesAbove, isApplicationFrame, type Restore, replace } from "./replace.ts";

/** A `fetch` that differs from this one is a test's stub. */
const REAL_FETCH = globalThis.fetch;
const STATUSES_WITHOUT_BODY = [204, 205, 304];
const REDIRECT_STATUSES = [301, 302, 303, 307, 308];
/** As in the Fetch standard. */
const MAX_REDIRECTS = 20;

/** Servers listen in memory, and connections to their ports stay there. */
export function replaceNetwork(): Restore[] {
  const isStubbed = globalThis.fetch !== REAL_FETCH;
  const simulatedFetch = ({ caller, args, real }: Call): unknown => {
    const target = String((args[0] as Partial<Request> | undefined)?.url ?? args[0]);
    const url = URL.canParse(target) ? new URL(target) : undefined;
    if (url === undefined || !url.protocol.startsWith("http")) return real(...args);
    if (isInMemory(caller, url)) return fetchInMemory(caller, args as Parameters<typeof fetch>);
    // The first frame is that of the proxy.
    if (isStubbed || !isApplicationFrame(framesAbove(simulatedFetch)[1])) return real(...args);
    const error = new Error(
      `fetch in a simulation cannot reach ${url.origin}. Start that server inside the simulation, or stub globalThis.fetch.`,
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

function isInMemory(caller: SimulatedProcess, { hostname, port, protocol }: URL): boolean {
  return protocol === "http:" && caller.sandbox.ports.has(hostname, Number(port || 80));
}

/** Returns the request that a redirect asks for. */
function redirected(request: Request, body: Buffer | undefined, status: number, to: URL): Request {
  const { method } = request;
  const becomesGet = status === 303 ? method !== "HEAD" : status < 303 && method === "POST";
  const isSameOrigin = to.origin === new URL(request.url).origin;
  const headers = [...request.headers]
    .filter(([name]) => !(becomesGet && name.startsWith("content-")))
    .filter(([name]) => isSameOrigin || !/^(authorization|cookie|host)$/.test(name));
  return new Request(to, becomesGet ? { headers } : { headers, method, body: body ?? null });
}

/** The real `fetch` cannot be used: its connection pool and its timers outlive a run. This one follows redirects only to servers in memory. */
async function fetchInMemory(
  caller: SimulatedProcess,
  args: Parameters<typeof fetch>,
  redirects = 0,
): Promise<Response> {
  const request = new Request(...args);
  const { method, url } = request;
  const createConnection = () => caller.sandbox.ports.connect(Number(new URL(url).port || 80), caller, true);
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
  const { location } = incoming.headers;
  if (REDIRECT_STATUSES.includes(status) && location !== undefined && request.redirect !== "manual") {
    incoming.destroy();
    const to = new URL(location, url);
    if (request.redirect === "error" || redirects === MAX_REDIRECTS || !isInMemory(caller, to))
      throw new TypeError("fetch failed", { cause: new Error(`Cannot follow the redirect to ${to}.`) });
    return fetchInMemory(caller, [redirected(request, body, status, to), { signal }], redirects + 1);
  }
  const headers = Object.entries(headersDistinct).flatMap(([name, values = []]) =>
    values.map((value): [string, string] => [name, value]),
  );
  const stream = Readable.toWeb(incoming) as ReadableStream;
  const response = new Response(STATUSES_WITHOUT_BODY.includes(status) ? null : stream, {
    status,
    statusText,
    headers,
  });
  return Object.defineProperties(response, { url: { value: url }, redirected: { value: redirects > 0 } });
}
