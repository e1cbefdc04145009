import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { withLeases } from "../../../../src/api/embedded-leases.ts";
import { type EmbeddedBus, embeddedBus } from "../../../../src/bus/embedded/bus.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { pack } from "../../../../src/kernel/values/msgpack.ts";
import { handlersOf } from "../../../../src/lease/link.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";
import { RealClock } from "../../../support/clocks/real-clock.ts";
import { eventually } from "../../../support/eventually.ts";
import { BUS_KEY, proxyForNodes } from "../../../support/network/bus-key.ts";
import { BusPeer } from "../../../support/network/bus-peer.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";

const STATUS = { kind: "status" } as const;

let bus: EmbeddedBus;
let host: BusPeer;

beforeAll(async () => {
  bus = withLeases(embeddedBus({ port: await freePort(), key: BUS_KEY }), "shop", new RealClock()).bus;
  host = await BusPeer.connect(bus, "host");
});
afterAll(() => host.connection.close());

function open(name: string, port = bus.port): LeasePeer {
  const peer = new LeasePeer(
    withLeases(embeddedBus({ port, key: BUS_KEY }), "shop", new RealClock()).leases,
    name,
  );
  onTestFinished(() => peer.close());
  return peer;
}

test("a request that is too large for the embedded bus fails, and later ones work", async () => {
  const peer = open("large");
  await peer.connected(0);
  expect(await peer.ask(0, { kind: "read", names: ["x".repeat(host.connection.maxPayload)] })).toEqual({
    kind: "failed",
    message: expect.stringContaining("too large for the embedded bus"),
  });
  expect(await peer.ask(0, STATUS)).toMatchObject({ kind: "guarded" });
});

test("an embedded lease client ignores malformed replies and those of another connection", async () => {
  const peer = open("picky");
  await peer.askWithRetry(0, STATUS);
  const inbox = `$ROLLCALL.LEASE.${Buffer.from("picky").toString("base64url")}`;
  const closed = { kind: "closed" };
  const ignored = ["text", [1, 9, null], [1, 9, {}], [1, 9, { kind: 1 }], [1, "9", closed], [0, 9, closed]];
  for (const message of [...ignored, [1, 9, { kind: "stale" }]])
    host.connection.publish(inbox, pack(message));
  await eventually(() => peer.calls.includes("stale 0"));
  expect(peer.calls).toEqual(["connected 0", "guarded 0", "stale 0"]);
});

test("an embedded lease client keeps retrying until its unreachable server becomes available", async () => {
  await using proxy = await proxyForNodes(bus.port);
  proxy.cut();
  const peer = open("patient", proxy.port);
  void peer.ask(0, STATUS);
  await eventually(() => peer.warnings.length > 0);
  proxy.heal();
  await peer.askWithRetry(0, STATUS);
  proxy.cut();
  await eventually(() => !peer.isConnected(0));
  expect(peer.calls).toEqual(["connected 0", "guarded 0", "disconnected 0"]);
});

test("an embedded lease client that is closed while connecting reports nothing", async () => {
  const closed = open("closed");
  await closed.close();
  await open("later").askWithRetry(0, STATUS);
  expect([closed.calls, closed.warnings]).toEqual([[], []]);
});

test("a lease client's connection events carry the index of their lease server", () => {
  const callbacks = {
    ...{ onConnecting: vi.fn(), onConnectFailed: vi.fn(), onConnected: vi.fn() },
    ...{ onDisconnected: vi.fn(), onReply: vi.fn(), onWarning: vi.fn() },
  };
  const dependencies = { clientName: "a", clock: new VirtualClock(), random: new SeededRandom("link") };
  const handlers = handlersOf(2, { ...dependencies, ...callbacks });
  for (const event of ["onConnecting", "onConnectFailed", "onConnected", "onDisconnected"] as const) {
    handlers[event]();
    expect(callbacks[event].mock.calls).toEqual([[2]]);
  }
  handlers.onReply(7, { kind: "closed" });
  handlers.onWarning("slow");
  expect([callbacks.onReply.mock.calls, callbacks.onWarning.mock.calls]).toEqual([
    [[2, 7, { kind: "closed" }]],
    [[2, "slow"]],
  ]);
});
