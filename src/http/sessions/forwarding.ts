import { type IncomingMessage, request } from "node:http";
import { type Duplex, finished, pipeline } from "node:stream";
import { text } from "node:stream/consumers";
import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import type { Context } from "hono";
import type { Pid } from "../../kernel/ids.ts";
import type { ServiceEnv, ServiceParts } from "../context.ts";
import type { Line } from "./line.ts";
import { explainSilence, type Relay } from "./relay.ts";
import type { SessionElsewhere } from "./session-id.ts";

/* What a client asks of a session that another server has: that one is asked in its place, and the client notices nothing. */

/** What of a request its handlers look at, besides the body. */
const HANDED = ["accept", "last-event-id"];
/** What of an answer the client needs: the rest is between the two servers, or said here already. */
const ANSWERED = ["content-type", "location", "retry-after", "x-accel-buffering"];

/** Asks the server that has the session. The request has been looked at here, and its body read. */
export async function handOn(
  c: Context<ServiceEnv>,
  { relay }: ServiceParts,
  { home }: SessionElsewhere,
): Promise<Response> {
  try {
    const answer = await ask(c, relay, home);
    const headers = { ...Object.fromEntries(c.res.headers), ...pick(answer, ANSWERED) };
    const status = answer.statusCode ?? 502;
    if (answer.headers["content-type"]?.startsWith("text/event-stream") !== true) {
      const body = await text(answer);
      // A status such as 204 goes with none, not with an empty one.
      return body === "" ? c.body(null, status as 200, headers) : c.body(body, status as 200, headers);
    }
    // A stream that breaks off is one that the client comes back for.
    pipeline(answer, c.env.outgoing.writeHead(status, headers), () => {});
    return RESPONSE_ALREADY_SENT;
  } catch (error) {
    throw explainSilence(error, home);
  }
}

async function ask(c: Context<ServiceEnv>, relay: Relay, home: Pid): Promise<IncomingMessage> {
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
      headers: { ...pick(incoming, HANDED), ...(body === "" ? {} : ofBody) },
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

interface UpgradeToHandOn {
  readonly incoming: IncomingMessage;
  readonly socket: Duplex;
  /** What came after the request. */
  readonly head: Buffer;
  readonly relay: Relay;
  readonly home: Pid;
  readonly refuse: (error: unknown) => void;
}

/** A WebSocket is between the client and the server that has the session: here only bytes go through. */
export function handOnUpgrade(upgrade: UpgradeToHandOn): void {
  const { home, incoming, refuse, relay } = upgrade;
  try {
    connectThrough(relay.open(home, incoming.socket.remoteAddress ?? "", true), upgrade);
  } catch (error) {
    refuse(error);
  }
}

function connectThrough(line: Line, { head, home, incoming, refuse, socket }: UpgradeToHandOn): void {
  const { method, rawHeaders, url } = incoming;
  let asked = `${method} ${url} HTTP/1.1\r\n`;
  for (let index = 0; index < rawHeaders.length; index += 2)
    asked += `${rawHeaders[index]}: ${rawHeaders[index + 1]}\r\n`;
  line.write(`${asked}\r\n`, "latin1");
  line.write(head);
  let isAnswered = false;
  line.once("data", () => {
    isAnswered = true;
  });
  // A line that was cut off has no end that a pipe would pass on: the client would stay, with nobody at the other end.
  finished(line, (error) => {
    if (error == null || socket.destroyed) return;
    if (isAnswered) socket.destroy();
    else refuse(explainSilence(error, home));
  });
  socket.on("close", () => line.destroy());
  socket.pipe(line).pipe(socket);
}
