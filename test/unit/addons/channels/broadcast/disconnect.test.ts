import type { IncomingMessage } from "node:http";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { Clients } from "../../../../../src/addons/channels/client-admission.ts";
import { RecordingTransport, type Served } from "../../../../support/channels/channels-connection.ts";
import { twoServers } from "../../../../support/channels/channels-joins.ts";

// The servers' timers never fire in these tests, so a connection that waits for `closeMs` stays open.

const MAILBOX = 8;
const world = twoServers({ limits: { mailbox: MAILBOX } });
const Line = z.object({ line: z.string() });
const numbers = (count: number): string[] => Array.from({ length: count }, (_, index) => String(index));

/** `disconnect` reaches only the server's own clients, which a client in memory cannot find through HTTP. */
function clientsOf({ app }: Served): Clients {
  const spy = vi.spyOn(Clients.prototype, "disconnect");
  app.disconnect("nobody");
  const [clients] = spy.mock.contexts;
  spy.mockRestore();
  return clients as Clients;
}

async function joinChat(served: Served) {
  const clients = clientsOf(served);
  const request = { headers: {}, socket: {} } as IncomingMessage;
  const admission = await clients.admit(request, new URLSearchParams("vsn=2.0.0"), undefined);
  const transport = new RecordingTransport();
  if (admission.kind === "admitted") admission.open(transport);
  clients.connections[0]?.receive(JSON.stringify(["1", "1", "chat", "phx_join", {}]));
  await world.shells.run(1_000);
  expect(transport.take()[0]?.[4]).toMatchObject({ status: "ok" });
  return async () => {
    await world.shells.run(200);
    return { lines: transport.take().map((frame) => Object(frame[4]).line), closes: transport.closes };
  };
}

/** Joins a client of the same user on each node. `here` and `there` give its lines since the last call, and its closes. */
async function start(history: boolean) {
  const route = { emits: { said: Line }, history, join: () => true };
  const app = world.here.app.channel("chat", route);
  world.there.app.channel("chat", route);
  const room = app.to("chat");
  const say = (lines: readonly string[]) =>
    Promise.all(lines.map((line) => room.broadcast("said", { line })));
  return { app, room, say, here: await joinChat(world.here), there: await joinChat(world.there) };
}

const closedAfter = (lines: readonly string[]) => ({ lines, closes: ["disconnected"] });

describe.each([
  ["without history", false],
  ["with history", true],
])("disconnecting a user (topic %s)", (_label, history) => {
  test.each([
    ["awaited", true],
    ["unawaited", false],
  ])(
    "the user gets the %s broadcasts sent before the disconnect, but no later ones",
    async (_what, isAwaited) => {
      const { app, here, say, there } = await start(history);
      const sent = say(numbers(3));
      if (isAwaited) await world.shells.until(sent);
      app.disconnect("ann");
      void say(["after", "much later"]);
      for (const take of [here, there]) expect(await take()).toEqual(closedAfter(numbers(3)));
    },
  );

  test("the user gets the direct messages sent before the disconnect, but no later ones", async () => {
    const { app, here, room, there } = await start(history);
    for (const line of numbers(3)) void room.send("ann", "said", { line });
    app.disconnect("ann");
    void room.send("ann", "said", { line: "after" });
    for (const take of [here, there]) expect(await take()).toEqual(closedAfter(numbers(3)));
  });
});

describe("disconnecting a user after a broadcast queue overflow", () => {
  test("the connection closes at once if the queue has since emptied", async () => {
    const { app, say, there } = await start(false);
    await say(numbers(3 * MAILBOX));
    expect((await there()).lines.length).toBeLessThan(3 * MAILBOX);
    await say(["next"]);
    expect((await there()).lines).toEqual(["next"]);
    expect(world.there.problems).toEqual([expect.stringContaining("limits.mailbox")]);
    app.disconnect("ann");
    expect(await there()).toEqual(closedAfter([]));
  });

  test("the connection closes without waiting for the dropped broadcasts", async () => {
    const { app, say, there } = await start(false);
    await say(numbers(3 * MAILBOX));
    expect((await there()).lines.length).toBeLessThan(3 * MAILBOX);
    app.disconnect("ann");
    expect(await there()).toEqual(closedAfter([]));
  });

  test("the user gets the broadcasts sent just before the disconnect, but no later ones", async () => {
    const { app, say, there } = await start(false);
    await say(numbers(3 * MAILBOX));
    expect((await there()).lines.length).toBeLessThan(3 * MAILBOX);
    void say(numbers(3));
    app.disconnect("ann");
    void say(["after"]);
    expect(await there()).toEqual(closedAfter(numbers(3)));
  });
});
