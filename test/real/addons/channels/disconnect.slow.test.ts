import { afterEach, beforeEach, describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { ChannelsFixture } from "../../../support/channels/channels-fixture.ts";
import { RawSocket } from "../../../support/channels/raw-socket.ts";
import { eventually } from "../../../support/eventually.ts";

const Line = z.object({ line: z.string() });
let fixture: ChannelsFixture;

beforeEach(async () => {
  fixture = await ChannelsFixture.open();
});

afterEach(() => fixture[Symbol.asyncDispose]());

/** Starts two nodes, each with a client of the same user in the topic `chat`. */
async function start(history: boolean) {
  const servers = [await fixture.start(), await fixture.start()] as const;
  const say = vi.fn();
  const route = { accepts: { say: Line }, emits: { said: Line }, join: () => true, on: { say } };
  const app = servers[0].app.channel("chat", { ...route, history });
  servers[1].app.channel("chat", { ...route, history });
  const clients: RawSocket[] = [];
  for (const { node, url } of servers) {
    await node.settled();
    const client = await RawSocket.open(url);
    client.send("1", "1", "chat", "phx_join", {});
    await client.take(history ? 2 : 1);
    clients.push(client);
  }
  const expectLastLines = async (lines: readonly string[]): Promise<void> => {
    for (const client of clients) {
      expect(await client.whenClosed()).toEqual({ code: 1001, reason: "disconnected" });
      expect(client.frames.map((frame) => Object(frame[4]).line)).toEqual(lines);
    }
    expect(servers.flatMap(({ problems }) => problems)).toEqual([]);
    await eventually(() => servers.every(({ app }) => app.stats().histories + app.stats().topics === 0));
  };
  return { app, clients, expectLastLines, room: app.to("chat"), say, servers };
}

describe.each([
  ["without history", false],
  ["with history", true],
])("in a topic %s", (_label, history) => {
  test.each([
    ["one awaited broadcast", 1, true],
    ["one unawaited broadcast", 1, false],
    ["a burst of awaited broadcasts", 3_000, true],
    ["a burst of unawaited broadcasts", 3_000, false],
  ])(
    "a user who is forcibly disconnected gets earlier channel broadcasts, but no later ones: %s",
    async (_what, count, isAwaited) => {
      const { app, expectLastLines, room } = await start(history);
      const lines = Array.from({ length: count }, (_, index) => String(index));
      const sent = Promise.all(lines.map((line) => room.broadcast("said", { line })));
      if (isAwaited) await sent;
      app.disconnect("ann");
      await Promise.all([
        room.broadcast("said", { line: "after" }),
        room.send("ann", "said", { line: "after" }),
      ]);
      await expectLastLines(lines);
    },
  );

  test("the channel server delivers a user's pending direct messages before forcibly disconnecting the user", async () => {
    const { app, expectLastLines, room } = await start(history);
    const lines = Array.from({ length: 500 }, (_, index) => String(index));
    for (const line of lines) void room.send("ann", "said", { line });
    app.disconnect("ann");
    await expectLastLines(lines);
  });
});

test("the channel server handles no more events from a user that it is forcibly disconnecting", async () => {
  const { app, clients, expectLastLines, room, say } = await start(true);
  void room.broadcast("said", { line: "banned" });
  clients[0]?.send("1", "2", "chat", "say", { line: "late" });
  app.disconnect("ann");
  await expectLastLines(["banned"]);
  expect(say).not.toHaveBeenCalled();
});
