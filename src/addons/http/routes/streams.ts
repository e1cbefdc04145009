import { RESPONSE_ALREADY_SENT } from "@hono/node-server/utils/response";
import { z } from "@hono/zod-openapi";
import type { Context } from "hono";
import { LimitExceededError } from "../../../kernel/errors/errors.ts";
import { ServiceError } from "../../web/problem.ts";
import type { App, ServiceEnv, ServiceParts } from "../context.ts";
import { CombinedStream } from "../feeds/combined-stream.ts";
import { SseStream, sseEvent } from "../feeds/event-stream.ts";
import type { TableFeed } from "../feeds/feed.ts";
import { FeedStream } from "../feeds/feed-stream.ts";
import { WATCH_KINDS } from "../feeds/table-feeds.ts";
import { VERSION } from "../files.ts";
import * as schemas from "../schemas.ts";
import type { InboxEvent } from "../sessions/inbox.ts";
import type { HttpSession } from "../sessions/session.ts";
import { rawEndpoint } from "./endpoint.ts";

const SSE = "text/event-stream";
/**
 * The final event id of a stream that a newer stream replaced. Browsers reconnect with the last id whenever a stream ends, so
 * without this marker two tabs would keep displacing each other forever.
 */
const REPLACED = "replaced";
/** The live page uses `/v1/watch/all`, and warns when these pings stop. */
const WATCH_ALL_PING_MS = 2_000;

const events = rawEndpoint({
  method: "get",
  path: "/v1/sessions/{session}/events",
  tag: "sessions",
  summary: "The events of a session: messages, calls, and what it lost",
  description:
    "With `Accept: text/event-stream`, this is a stream. It keeps the session alive, and ends after `streamMs`. Resume it with `Last-Event-ID`. Otherwise, this is a long poll for the events after `after`. The server discards the events up to that id. A session has one stream at a time: a new one ends the last with the event `replaced`. Resuming from that event is answered with 204, and browsers then stop. Ids are consecutive. If one is missing, its event was dropped before it was read.",
  request: { params: z.object({ session: z.string() }), query: schemas.eventsQuery },
  returns:
    "Events of the kinds `message`, `call`, `down`, `nameClash`, `nameTakenOver`, `nameFreed`, `leaseLost`, `draining`, `ended`",
  body: schemas.eventsPage,
  otherMedia: { [SSE]: { schema: z.string() } },
  otherStatuses: { 204: { description: "The stream was replaced. Do not reconnect" } },
});

const watch = rawEndpoint({
  method: "get",
  path: "/v1/watch/{kind}",
  tag: "watching",
  summary: "A table and every change of it, as server-sent events",
  description:
    "First come `state` events with the rows (`items`). The last one has `last: true`. Then each change follows under its own event name. Resume with `Last-Event-ID`. If that change is no longer kept, or the reader is too slow, all rows come again in `resync` events. `events` is a numbered timeline of all tables. Its rows are the latest entries of each kind, without metadata. `locks` has one row for each lock or other strict name, with its `holders`, `permits`, `heldSince` (by the clock of this server) and the number of callers `waiting`. A figure that is not known is null. Its changes are `updated` and `removed`. `lost-nodes` are nodes that went down recently, with what was removed with each. `wentAway` marks a node whose own connection has closed, as when its program ends.",
  request: { params: z.object({ kind: z.enum(WATCH_KINDS) }), query: schemas.watchQuery },
  returns: "A stream",
  media: SSE,
  body: z.string(),
});

const watchAll = rawEndpoint({
  method: "get",
  path: "/v1/watch/all",
  tag: "watching",
  summary: "All tables of a scope and all changes of them, in one stream of server-sent events",
  description:
    "The first event is `hello`, with the node whose tables these are. Then come the events of `/v1/watch/{kind}` for each table, as `{ table, data }`. `Last-Event-ID` resumes all tables.",
  request: { query: schemas.scopeQuery },
  returns: "A stream",
  media: SSE,
  body: z.string(),
});

/** Adds the streaming and long-polling routes. */
export function addStreamRoutes(app: App, parts: ServiceParts): void {
  app.openapi(events, (c): Promise<Response> => {
    const session = parts.sessions.touch(c.req.valid("param").session);
    const { after, waitMs } = c.req.valid("query");
    const lastId = lastEventId(c) ?? after;
    if (isHead(c)) return Promise.resolve(c.body(null, 200));
    if (c.req.header("accept")?.includes(SSE) !== true) return poll(c, parts, session, after, waitMs);
    // Apart from errors, 204 is the only status that stops a browser from reconnecting.
    if (c.req.header("last-event-id") === REPLACED) return Promise.resolve(c.body(null, 204));
    streamEvents(c, parts, session, lastId);
    return Promise.resolve(RESPONSE_ALREADY_SENT);
  });
  // Registered before `watch`, which would match `all` as a kind.
  app.openapi(watchAll, (c): Response => {
    if (isHead(c)) return c.body(null, 200, { "content-type": SSE });
    const { scope } = c.req.valid("query");
    const feeds = parts.tableFeeds.all(scope) ?? noSuchScope(scope);
    const { clock, node, tableFeeds } = parts;
    const hello = JSON.stringify({
      self: node.id,
      name: node.name,
      cluster: node.cluster,
      version: VERSION,
      scope,
      scopes: [...tableFeeds.scopes.keys()],
      at: new Date(clock.now().wallMs).toISOString(),
      // The timeline's epoch, which identifies the sequence that its entry numbers belong to.
      timeline: tableFeeds.feed("events", scope)?.head.epoch,
    });
    const begin = (stream: SseStream, isAdmin: boolean) =>
      new CombinedStream({ feeds, stream, hello, isAdmin, lastEventId: c.req.header("last-event-id") });
    streamFeeds(c, parts, [...feeds.values()], begin, WATCH_ALL_PING_MS);
    return RESPONSE_ALREADY_SENT;
  });
  app.openapi(watch, async (c): Promise<Response> => {
    if (isHead(c)) return c.body(null, 200, { "content-type": SSE });
    const { kind } = c.req.valid("param");
    const { key, prefix, scope } = c.req.valid("query");
    if (kind === "strict-names" || kind === "locks") {
      // If the listing fails because the node has stopped, `feed` below reports that.
      await Promise.allSettled([parts.tableFeeds.scopes.get(scope)?.strictLister?.refresh()]);
      if (c.env.outgoing.destroyed) return RESPONSE_ALREADY_SENT;
    }
    const feed = parts.tableFeeds.feed(kind, scope) ?? noSuchScope(scope);
    const isOfPrefix = prefix === "" ? undefined : (rowKey: string): boolean => rowKey.startsWith(prefix);
    const isWanted = key === undefined ? isOfPrefix : (rowKey: string): boolean => rowKey === key;
    streamFeeds(
      c,
      parts,
      [feed],
      (stream, isAdmin) => new FeedStream(feed, stream, isWanted, c.req.header("last-event-id"), isAdmin),
    );
    return RESPONSE_ALREADY_SENT;
  });
}

/** Returns the headers set by middleware. Hono would add them only to a response that it sends itself. */
function headersOf(c: Context<ServiceEnv>): Readonly<Record<string, string>> {
  return Object.fromEntries(c.res.headers);
}

/** Checks Node's request, because Hono runs the GET handler for HEAD and then discards the body. */
function isHead(c: Context<ServiceEnv>): boolean {
  return c.env.incoming.method === "HEAD";
}

function noSuchScope(scope: string): never {
  throw new ServiceError("NO_SUCH_SCOPE", `The scope ${JSON.stringify(scope)} is not available here.`);
}

function streamFeeds(
  c: Context<ServiceEnv>,
  { access, clock, limits, tableFeeds }: ServiceParts,
  feeds: readonly TableFeed[],
  begin: (stream: SseStream, isAdmin: boolean) => { pump(): void },
  pingMs?: number,
): void {
  if (tableFeeds.watchers >= limits.watchers)
    throw new LimitExceededError("watchers", limits.watchers, "Too many clients are watching");
  let unwatch = (): void => {};
  const stream = new SseStream({
    response: c.env.outgoing,
    headers: headersOf(c),
    clock,
    stallMs: limits.stallMs,
    pingMs,
    onWritable: () => watcher.pump(),
    onClose: () => unwatch(),
  });
  const watcher = begin(stream, access.isAdminOrOpen(c.req.header("authorization")));
  unwatch = tableFeeds.watch(
    feeds,
    () => watcher.pump(),
    () => stream.end(),
  );
  watcher.pump();
}

function lastEventId(c: Context<ServiceEnv>): number | undefined {
  const text = c.req.header("last-event-id") ?? "";
  return /^\d{1,15}$/.test(text) ? Number(text) : undefined;
}

function streamEvents(
  c: Context<ServiceEnv>,
  { clock, limits }: ServiceParts,
  session: HttpSession,
  lastId: number | undefined,
): void {
  let sentId = lastId ?? session.inbox.deliveredId;
  if (lastId !== undefined) session.inbox.acknowledge(lastId);
  const releaseKeepAlive = session.keepAlive();
  const stream = new SseStream({
    response: c.env.outgoing,
    headers: headersOf(c),
    clock,
    stallMs: limits.stallMs,
    onWritable: () => pump(),
    onClose: () => {
      cancelTimer();
      detachReader();
      releaseKeepAlive();
    },
  });
  const pump = (): void => {
    if (!stream.isWritable) return;
    const taken = session.inbox.takeAfter(sentId);
    sentId = taken.at(-1)?.id ?? sentId;
    if (taken.length > 0) stream.write(taken.map(asSse).join(""));
  };
  const cancelTimer = clock.after(limits.streamMs, () => stream.end());
  const detachReader = session.attachReader({
    isPoll: false,
    wake: pump,
    end(why) {
      pump();
      stream.end(why === "replaced" ? sseEvent("replaced", "{}", REPLACED) : "");
    },
  });
  pump();
}

function asSse({ id, kind, text }: InboxEvent): string {
  return sseEvent(kind, text, String(id));
}

/** Long poll: responds with the queued events, or waits up to `waitMs` for the next one. */
async function poll(
  c: Context<ServiceEnv>,
  { clock }: ServiceParts,
  session: HttpSession,
  after: number | undefined,
  waitMs: number,
): Promise<Response> {
  const from = after ?? session.inbox.deliveredId;
  session.inbox.acknowledge(Math.min(from, session.inbox.lastId));
  const releaseKeepAlive = session.keepAlive();
  if (session.inbox.lastId <= from && waitMs > 0) {
    await new Promise<void>((resolve) => {
      const cancel = clock.after(waitMs, () => done());
      const detachReader = session.attachReader({ isPoll: true, wake: () => done(), end: () => done() });
      const { signal } = c.req.raw;
      const done = (): void => {
        cancel();
        detachReader();
        signal.removeEventListener("abort", done);
        resolve();
      };
      signal.addEventListener("abort", done);
    });
  }
  releaseKeepAlive();
  const events = session.inbox.takeAfter(from);
  const next = session.inbox.lastId;
  return c.body(`{"events":[${events.map(({ text }) => text).join(",")}],"next":${next}}`, 200, {
    "content-type": "application/json",
  });
}
