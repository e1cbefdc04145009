import { once } from "node:events";
import { createServer } from "node:http";
import { WebSocket, WebSocketServer } from "ws";
import { z } from "zod";
import { createChannels } from "../../../src/channels.ts";
import { listen } from "../../channels/rooms.ts";
import { sendInLanes } from "../../load/sending.ts";
import { Arrivals } from "../../measuring/arrivals.ts";
import type { Stage } from "../stage.ts";
import type { Operation, Suite } from "../suite.ts";

const CONNECTING_AT_ONCE = 50;
const UNLIMITED = 1_000_000;
/** More lines than the default `historyBytes` has room for. */
const FULL_LOG = 3_000;
const Line = z.object({ text: z.string() });
const LINE = { text: "a".repeat(100) };

export const channels: Suite = {
  name: "channels",
  unit: "clients in the room",
  sizes: [5, 500],
  async open(stage, size) {
    const { app, url: ours } = await serveChannels(stage);
    const theirs = await servePlain(stage);
    // A busy room has a full log.
    await sendInLanes(FULL_LOG, FULL_LOG / 10, () => app.to("history:1").broadcast("said", LINE));
    const room = await openRoom(ours, "room:1", size);
    const recorded = await openRoom(ours, "history:1", size);
    const tracked = await openRoom(ours, "presence:1", size);
    const plain = await openRoom(theirs, "room:1", size);
    const plainTracked = await openRoom(theirs, "presence:1", size);
    const beside = "plain ws";
    return [
      { name: "push with a reply", ours: room.ask, beside, baseline: plain.ask },
      { name: "broadcast", ours: room.say, beside, baseline: plain.say },
      {
        name: "broadcast with history",
        ours: recorded.say,
        beside: "Rollcall's broadcast without history",
        baseline: room.say,
      },
      { name: "join and leave", ours: room.visit, beside, baseline: plain.visit },
      { name: "join and leave with presence", ours: tracked.visit, beside, baseline: plainTracked.visit },
    ];
  },
};

async function serveChannels({ east }: Stage) {
  const server = createServer();
  const events = {
    join: () => true,
    accepts: { say: Line, ask: Line },
    emits: { said: Line },
  };
  let users = 0;
  const app = createChannels(east, {
    connect: () => ({ id: `user-${users++}` }),
    // The clients send no heartbeats.
    limits: { eventsPerSecond: UNLIMITED, idleMs: UNLIMITED },
  })
    .channel("room:*", {
      ...events,
      on: { say: (line, { broadcast }) => broadcast("said", line), ask: (line) => line },
    })
    .channel("history:*", {
      ...events,
      history: true,
      on: { say: (line, { broadcast }) => broadcast("said", line), ask: (line) => line },
    })
    .channel("presence:*", {
      presence: true,
      join({ track }) {
        track({ status: "online" });
        return true;
      },
      accepts: {},
      emits: {},
      on: {},
    })
    .attach(server);
  return { app, url: `ws://127.0.0.1:${await listen(server)}/socket/websocket?vsn=2.0.0` };
}

/** Speaks the same frames. Broadcasts pass through NATS, and presence stays on this server. */
async function servePlain({ plain }: Stage): Promise<string> {
  const rooms = new Map<string, Map<WebSocket, string>>();
  const frameOf = (topic: string, event: string, payload: object) =>
    JSON.stringify([null, null, topic, event, payload]);
  const tell = (topic: string, event: string, payload: object): void => {
    const frame = frameOf(topic, event, payload);
    for (const client of rooms.get(topic)?.keys() ?? []) client.send(frame);
  };
  const broadcast = plain.listen("said", ([topic, line]: [string, object]) => tell(topic, "said", line));
  const listOf = (ids: Iterable<string>) =>
    Object.fromEntries(Array.from(ids, (id) => [id, { metas: [{ status: "online", phx_ref: id }] }]));
  const server = createServer();
  let users = 0;
  new WebSocketServer({ server }).on("connection", (client) => {
    const id = `user-${users++}`;
    client.on("message", (data) => {
      const [joinRef, ref, topic, event, payload] = JSON.parse(`${data}`);
      const room = rooms.get(topic) ?? new Map();
      rooms.set(topic, room);
      if (event === "phx_join") room.set(client, id);
      else if (event === "phx_leave") room.delete(client);
      else if (event === "say") broadcast([topic, Line.parse(payload)]);
      const response = event === "ask" ? Line.parse(payload) : {};
      client.send(JSON.stringify([joinRef, ref, topic, "phx_reply", { status: "ok", response }]));
      if (!topic.startsWith("presence:")) return;
      const [joins, leaves] = event === "phx_join" ? [listOf([id]), {}] : [{}, listOf([id])];
      if (event === "phx_join") client.send(frameOf(topic, "presence_state", listOf(room.values())));
      tell(topic, "presence_diff", { joins, leaves });
    });
  });
  return `ws://127.0.0.1:${await listen(server)}`;
}

/** Fills a room with clients that decode nothing. Each operation ends when all of them have its frames. */
async function openRoom(
  url: string,
  topic: string,
  size: number,
): Promise<Record<"ask" | "say" | "visit", Operation>> {
  const arrivals = new Arrivals();
  let awaited: string | undefined;
  const connect = async (isCounted: boolean) => {
    const socket = new WebSocket(url);
    let onReply = (_isOk: boolean): void => {};
    socket.on("message", (frame: Buffer) => {
      if (frame.includes('"phx_reply"')) onReply(frame.includes('"status":"ok"'));
      else if (isCounted && awaited !== undefined && frame.includes(awaited)) arrivals.add();
    });
    await once(socket, "open");
    let [ref, joinRef] = [0, 0];
    return (event: string, payload: object = {}) =>
      new Promise<boolean>((resolve) => {
        onReply = resolve;
        ref += 1;
        if (event === "phx_join") joinRef = ref;
        socket.send(JSON.stringify([`${joinRef}`, `${ref}`, topic, event, payload]));
      });
  };
  const seenByAll = async (mark: string, send: () => Promise<boolean>): Promise<boolean> => {
    awaited = mark;
    arrivals.expect(size);
    return (await send()) && arrivals.completion.then(() => true);
  };
  const speaker = await connect(true);
  await speaker("phx_join");
  await sendInLanes(size - 1, CONNECTING_AT_ONCE, async () => (await connect(true))("phx_join"));
  const visitor = await connect(false);
  const step = (event: string) =>
    topic.startsWith("presence:") ? seenByAll('"presence_diff"', () => visitor(event)) : visitor(event);
  return {
    ask: () => speaker("ask", LINE),
    say: () => seenByAll('"said"', () => speaker("say", LINE)),
    visit: async () => (await step("phx_join")) && step("phx_leave"),
  };
}
