// "Plain request" uses `noAsyncTraces`, because by default the client captures a stack for each request, which is slower.
// "Reply inbox" is the limit for one message per request.
// The references for calls: round trips with the plain NATS client.
import { createInbox, type NatsConnection } from "nats";
import type { Contestant, Part } from "../contest.ts";

const PAYLOAD = Buffer.from("sixteen letters.");

type Request = () => Promise<unknown>;

/**
 * @param pace how many requests are under way, in words
 * @param partOf makes the requests of a round
 */
export function plainRequests(pace: string, partOf: (request: Request) => Part) {
  const contestant = (name: string, how: string, openClient: typeof withRequest): Contestant => ({
    name,
    does: `${how}: ${PAYLOAD.length} bytes to one other process, which sends them back, ${pace}`,
    async open({ connection, index }) {
      const subject = `bench.echo.${name.replaceAll(" ", "-")}`;
      if (index === 1)
        connection.subscribe(subject, { callback: (_error, message) => void message.respond(message.data) });
      const request = openClient(connection, subject);
      await connection.flush();
      return partOf(request);
    },
  });
  return {
    plainRequest: contestant("plain request", "request() with noAsyncTraces", withRequest),
    replyInbox: contestant(
      "reply inbox",
      "publish() with a reply subject and a Map of callbacks, without timeouts or errors",
      withInbox,
    ),
  };
}

function withRequest(connection: NatsConnection, subject: string): Request {
  return () => connection.request(subject, PAYLOAD, { timeout: 30_000 });
}

function withInbox(connection: NatsConnection, subject: string): Request {
  const prefix = `${createInbox()}.`;
  const pending = new Map<number, (data: Uint8Array) => void>();
  let lastId = 0;
  connection.subscribe(`${prefix}*`, {
    callback(_error, message) {
      const id = Number(message.subject.slice(prefix.length));
      pending.get(id)?.(message.data);
      pending.delete(id);
    },
  });
  return () =>
    new Promise((resolve) => {
      lastId += 1;
      pending.set(lastId, resolve);
      connection.publish(subject, PAYLOAD, { reply: `${prefix}${lastId}` });
    });
}
