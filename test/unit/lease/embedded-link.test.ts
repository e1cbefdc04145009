import { setImmediate as settle } from "node:timers/promises";
import { expect, test, vi } from "vitest";
import type { EmbeddedBus } from "../../../src/bus/embedded/bus.ts";
import { pack } from "../../../src/kernel/msgpack.ts";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { withLeases } from "../../../src/lease/embedded.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";

const connect = vi.hoisted(() => vi.fn());
vi.mock("../../../src/bus/nats.ts", () => ({ natsBus: () => ({ connect }) }));

function open(failures = 0) {
  const clock = new VirtualClock();
  const connection = {
    epoch: 2,
    connected: true,
    publish: vi.fn(() => true),
    subscribe: vi.fn(),
    close: vi.fn(),
  };
  connect.mockReset().mockResolvedValue(connection);
  for (let count = 0; count < failures; count += 1) connect.mockRejectedValueOnce(new Error("no host"));
  const events: string[] = [];
  const bus = { port: 1, serving: () => undefined } as unknown as EmbeddedBus;
  const links = withLeases(bus, "shop", clock).leases.open({
    clientName: "a",
    clock,
    random: new SeededRandom("a"),
    onConnected: () => events.push("up"),
    onDisconnected: () => events.push("down"),
    onReply: (_server, id, { kind }) => events.push(`${id} ${kind}`),
    onWarning: (_server, message) => events.push(message),
  });
  const client = connect.mock.lastCall?.[0];
  const reply = (...fields: unknown[]) => client.onMessage("", pack(fields));
  return { client, clock, connection, events, links, reply };
}

test("only well-formed replies on the current connection are passed on", async () => {
  const { client, connection, events, reply } = open();
  await settle();
  reply(1, 1, { kind: "closed" });
  reply(2, 2, { kind: "closed" });
  reply(2, 3, { kind: 1 });
  reply(2, "4", { kind: "closed" });
  connection.connected = false;
  client.onStatus({ kind: "disconnected" });
  reply(2, 5, { kind: "closed" });
  client.onStatus({ kind: "connected" });
  expect(events).toEqual(["up", "2 closed", "down", "up"]);
  expect(client.clientName).not.toBe("a");
});

test("a request that is too large fails, and one without a connection is dropped", async () => {
  const { clock, connection, events, links } = open();
  await settle();
  links.send(0, 1, { kind: "status" });
  connection.publish.mockReturnValue(false);
  links.send(0, 2, { kind: "status" });
  connection.connected = false;
  links.send(0, 3, { kind: "status" });
  connection.connected = true;
  clock.advanceBy(0);
  expect(events).toEqual(["up", "2 failed"]);
});

test("a failed dial is reported and repeated until the link is closed", async () => {
  const { clock, events, links } = open(2);
  await settle();
  clock.runNext();
  await settle();
  await links.close();
  expect([events, clock.pending]).toEqual([["no host", "no host"], 0]);
});

test.each([true, false])(
  "closing ends the connection and all events (connected before: %s)",
  async (isConnected) => {
    const { client, connection, events, links, reply } = open();
    if (isConnected) await settle();
    events.length = 0;
    await links.close();
    await settle();
    client.onStatus({ kind: "disconnected" });
    reply(2, 1, { kind: "closed" });
    expect([events, connection.close.mock.calls.length]).toEqual([[], 1]);
  },
);

test("a dial that fails after closing is not repeated", async () => {
  const { clock, events, links } = open(1);
  await links.close();
  await settle();
  expect([events, clock.pending]).toEqual([[], 0]);
});
