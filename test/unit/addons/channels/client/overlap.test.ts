import { expect, test } from "vitest";
import { ScriptedPolling } from "./scripted-polling.ts";
import { advance, scripted } from "./scripted-server.ts";

type Broadcast = readonly [topic: string, event: string, payload: object];

/** Moves the rooms "a" and "b" from polling to a WebSocket while each brings broadcasts. Returns what the page has heard. */
async function move(polled: readonly Broadcast[], pushed: readonly Broadcast[]): Promise<Broadcast[]> {
  const { attempt, client, fetch } = scripted();
  const polling = new ScriptedPolling(fetch);
  const heard: Broadcast[] = [];
  for (const topic of ["a", "b"])
    for (const event of ["liked", "shared"])
      client.channel(topic).on(event, (payload) => heard.push([topic, event, payload]));
  (await attempt()).close();
  await advance(1);
  const socket = await attempt();
  socket.open();
  await advance(1);
  socket.reply(socket.control[1]);
  for (const broadcast of polled) polling.broadcast(...broadcast);
  for (const join of socket.sent("phx_join")) socket.reply(join);
  await advance(0);
  for (const broadcast of pushed) socket.onmessage({ data: JSON.stringify([null, null, ...broadcast]) });
  socket.reply(socket.control[2]);
  expect(client.connection.get()).toEqual({ status: "connected", transport: "websocket" });
  return heard;
}

const LIKED: Broadcast = ["a", "liked", { post: 1 }];

test.each<[string, Broadcast]>([
  ["topic", ["b", "liked", { post: 1 }]],
  ["event", ["a", "shared", { post: 1 }]],
  ["payload", ["a", "liked", { post: 2 }]],
])(
  "a switch from long polling to a WebSocket delivers both of two broadcasts that differ only in their %s",
  async (_what, other) => {
    expect(await move([LIKED], [other])).toEqual([LIKED, other]);
  },
);

test("broadcasts on different topics each arrive once during a switch from long polling to a WebSocket", async () => {
  const other: Broadcast = ["b", "liked", { post: 2 }];
  expect(await move([LIKED, other], [])).toEqual([LIKED, other]);
});

test("a switch from long polling to a WebSocket keeps the order of broadcasts, even if some are identical", async () => {
  const between: Broadcast = ["a", "shared", {}];
  expect(await move([LIKED, between, LIKED], [LIKED])).toEqual([LIKED, between, LIKED]);
});
