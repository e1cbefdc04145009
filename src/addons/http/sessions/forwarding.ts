import { type IncomingMessage, request } from "node:http";
import { type Duplex, finished, pipeline } from "node:stream";
import { text } from "node:stream/consumers";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import type { Context } from "hono";
import type { Pid } from "../../../kernel/ids.ts";
import type { ServiceEnv, ServiceParts } from "../context.ts";
import { isBrokenTunnel, type Relay } from "./relay.ts";
import type { RemoteSessionError } from "./session-id.ts";
import type { Tunnel } from "./tunnel.ts";

/* Transparently forwards requests for a session to the server that owns the session. */

/** Request headers that are forwarded, because the handlers read them. */
const REQUEST_HEADERS = ["accept", "last-event-id"];
/** Response headers that are passed back to the client. The others are hop-by-hop, or already set by this server. */
const RESPONSE_HEADERS = ["content-type", "location", "retry-after", "x-accel-buffering"];

/** Forwards the request to the server that owns the session. The request has already been authorized, and its body read. */
export async function forwardRequest(
  c: Context<ServiceEnv>,
  { relay }: ServiceParts,
  { home }: RemoteSessionError,
): Promise<Response> {
  try {
    return await forwardOnce(c, relay, home).catch((error) => {
      // The link resends lost frames, but a gap or a full outbox still breaks tunnels. Only a GET is safe to repeat.
      if (c.req.method !== "GET" || !isBrokenTunnel(error)) throw error;
      return forwardOnce(c, relay, home);
    });
  } catch (error) {
    throw await relay.toForwardingError(error, home);
  }
}

async function forwardOnce(c: Context<ServiceEnv>, relay: Relay, home: Pid): Promise<Response> {
  const answer = await sendToOwner(c, relay, home);
  const headers = { ...Object.fromEntries(c.res.headers), ...pick(answer, RESPONSE_HEADERS) };
  const status = answer.statusCode ?? 502;
  if (answer.headers["content-type"]?.startsWith("text/event-stream") !== true) {
    const body = await text(answer);
    // A status such as 204 requires a null body, not an empty string.
    return body === "" ? c.body(null, status as 200, headers) : c.body(body, status as 200, headers);
  }
  // Errors can be ignored, because the client reconnects if the stream breaks.
  pipeline(answer, c.env.outgoing.writeHead(status, headers), () => {});
  return RESPONSE_ALREADY_SENT;
}

async function sendToOwner(c: Context<ServiceEnv>, relay: Relay, home: Pid): Promise<IncomingMessage> {
  const { incoming } = c.env;
  const { method = "GET", url = "/" } = incoming;
  const body = c.req.bodyCache.text === undefined ? "" : await c.req.text();
  const ofBody = { "content-type": "application/json", "content-length": Buffer.byteLength(body) };
  const isWaiting = method === "GET";
  return new Promise((resolve, reject) => {
    request({
      createConnection: () => relay.open(home, incoming.socket.remoteAddress ?? "", isWaiting),
      method,
      path: url,
      headers: { ...pick(incoming, REQUEST_HEADERS), ...(body === "" ? {} : ofBody) },
      signal: c.req.raw.signal,
    })
      .on("response", resolve)
      .on("error", reject)
      .end(body);
  });
}

function pick({ headers }: IncomingMessage, names: readonly string[]): Record<string, string> {
  return Object.fromEntries(
    names.flatMap((name) => (headers[name] === undefined ? [] : [[name, String(headers[name])]])),
  );
}

interface UpgradeToForward {
  readonly incoming: IncomingMessage;
  readonly socket: Duplex;
  /** Bytes that were received after the request headers. */
  readonly head: Buffer;
  readonly relay: Relay;
  readonly home: Pid;
  readonly refuse: (error: unknown) => void;
}

/** Forwards a WebSocket upgrade to the server that owns the session. This server then only relays bytes. */
export function forwardUpgrade(upgrade: UpgradeToForward): void {
  const { home, incoming, refuse, relay } = upgrade;
  try {
    connectThrough(relay.open(home, incoming.socket.remoteAddress ?? "", true), upgrade);
  } catch (error) {
    refuse(error);
  }
}

function connectThrough(
  tunnel: Tunnel,
  { head, home, incoming, refuse, relay, socket }: UpgradeToForward,
): void {
  const { method, rawHeaders, url } = incoming;
  let requestHead = `${method} ${url} HTTP/1.1\r\n`;
  for (let index = 0; index < rawHeaders.length; index += 2)
    requestHead += `${rawHeaders[index]}: ${rawHeaders[index + 1]}\r\n`;
  tunnel.write(`${requestHead}\r\n`, "latin1");
  tunnel.write(head);
  let isAnswered = false;
  tunnel.once("data", () => {
    isAnswered = true;
  });
  // `pipe` does not end the socket if the tunnel is destroyed, which would leave the client connected to nothing.
  finished(tunnel, (error) => {
    if (error == null || socket.destroyed) return;
    if (isAnswered) socket.destroy();
    else void relay.toForwardingError(error, home).then((why) => socket.destroyed || refuse(why));
  });
  socket.on("close", () => tunnel.destroy());
  socket.pipe(tunnel).pipe(socket);
}
