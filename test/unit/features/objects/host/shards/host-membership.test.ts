import { expect, test, vi } from "vitest";
import type { HostView } from "../../../../../../src/features/objects/cluster.ts";
import { HostMembership } from "../../../../../../src/features/objects/host/shards/membership.ts";
import type { HostMeta } from "../../../../../../src/features/objects/host-meta.ts";
import { bitsOf } from "../../../../../../src/features/objects/shards.ts";
import { TAKES_ANY_KEY } from "../../../../../../src/features/objects/stores/id.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { deferred } from "../../../../../../src/runtime/waiting/waits.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { clientOf, hang, hostView } from "../host-fakes.ts";

function setUp(definition: object = {}, store?: object, peers: HostView[] = []) {
  const shells = new Shells("membership");
  const { clock } = shells;
  const world = { peers, isConnected: true, canLease: true };
  const metas: HostMeta[] = [];
  const publish = (_group: string, _process: unknown, meta: HostMeta) => metas.push(meta);
  const unwatch = vi.fn();
  const cluster = {
    core: {
      clock,
      outbox: {
        get isFlowing() {
          return world.isConnected;
        },
      },
    },
    members: {
      settled: async () => undefined,
      join: publish,
      update: publish,
      leave: vi.fn(),
      watch: () => unwatch,
      hosts: () => [hostView("self"), ...world.peers],
    },
    log: { warn: vi.fn() },
    canLease: () => world.canLease,
  };
  const [ended, exited] = [new AbortController(), deferred<void>()];
  const process = { pid: "self", signal: ended.signal, exited: exited.promise };
  const settings = { type: "t", definition, deployment: 4, store: store && clientOf(store, clock) };
  const closer = { isWithdrawn: (shard: number) => shard === 2 };
  const host = { ...settings, cluster, ownership: { owned: [] as number[] }, closer };
  const membership = new HostMembership(host as never, process as never);
  membership.join();
  const exit = (): void => {
    ended.abort();
    exited.resolve();
  };
  const isAble = async (afterMs: number) => {
    await shells.run(afterMs);
    return metas.at(-1)?.isAble;
  };
  return { cluster, exit, host, isAble, membership, metas, shells, unwatch, world };
}

test("a host publishes its shard changes in 2 ms batches, and omits shards that it is giving up", () => {
  const { host, membership, metas, shells } = setUp({ version: 3, together: () => "" });
  expect(metas).toMatchObject([
    { deployment: 4, stateVersion: 3, hasTogether: true, strict: false, isStored: false, hasServed: false },
  ]);
  for (const [index, owned] of [[1, 2], []].entries()) {
    host.ownership.owned = owned;
    membership.publishSoon();
    shells.clock.advanceBy(1);
    membership.publishSoon();
    expect(metas).toHaveLength(index + 1);
    shells.clock.advanceBy(1);
  }
  expect(metas.slice(1)).toMatchObject(
    [[1], []].map((shards) => ({ shards: bitsOf(shards), hasServed: true })),
  );
  expect(shells.clock.pending).toBe(0);
});

test("a leaving host publishes each change of its status once, and nothing after it has left", () => {
  const { cluster, membership, metas, shells } = setUp();
  membership.publishSoon();
  for (const onStop of [undefined, undefined, "slow"] as const)
    membership.setDeparture({ leaving: "stopping", ...(onStop && { onStop }) });
  expect(shells.clock.pending).toBe(0);
  membership.close();
  membership.leave();
  membership.setDeparture({ leaving: "idle" });
  expect(metas.slice(1).map(({ isAble, leaving, onStop }) => [isAble, leaving, onStop])).toEqual([
    [true, "stopping", undefined],
    [true, "stopping", "slow"],
    [false, "stopping", "slow"],
    [false, "stopping", "slow"],
  ]);
  expect([cluster.members.leave.mock.calls[0]?.[0], membership.isLastHost]).toEqual(["objects:t", false]);
});

test("a host whose process has exited stops its checks and publishes nothing", async () => {
  const { exit, membership, metas, shells, unwatch } = setUp({ strict: true });
  exit();
  expect(membership.isLastHost).toBe(false);
  membership.publishSoon();
  await shells.run(2);
  expect([metas.length, shells.clock.pending, unwatch.mock.calls.length]).toEqual([1, 0, 1]);
});

const SILENT = { due: hang, claim: hang };

test.each<[string, object | undefined, Partial<HostMeta>, boolean]>([
  ["a host can hand its shards to a peer that is not leaving", undefined, {}, false],
  ["a host cannot hand its shards to a peer that is leaving", undefined, { leaving: "idle" }, true],
  ["a host cannot hand its shards to a peer that accepts none", undefined, { isAble: false }, true],
  [
    "a working host cannot hand its shards to a peer whose store has never answered",
    undefined,
    { awaitsStore: true },
    true,
  ],
  [
    "a host can hand its shards to a peer if neither one's store has ever answered",
    SILENT,
    { awaitsStore: true },
    false,
  ],
])("%s", (_, store, meta, isLast) => {
  expect(setUp({}, store, [hostView("b", meta)]).membership.isLastHost).toBe(isLast);
});

test.each([
  ["custom store", SILENT, undefined],
  ["built-in store", { ...SILENT, [TAKES_ANY_KEY]: true }, true],
])(
  "a host whose %s has never answered takes shards only while no working peer can",
  (_, store, isUnready) => {
    const { membership, metas, world } = setUp({}, store, [hostView("b")]);
    for (const meta of [{}, { awaitsStore: true }, { isAble: false }, {}] as const) {
      world.peers = [hostView("b", meta)];
      membership.onHostsChanged();
    }
    expect(metas.map((meta) => [meta.isAble, meta.awaitsStore, meta.isUnready])).toEqual(
      [false, true, false].map((isAble) => [isAble, true, isUnready]),
    );
  },
);

test("a host takes shards once its store has answered", async () => {
  const store = { claim: () => pause(shells.clock, 10), due: async () => [] };
  const { isAble, membership, metas, shells } = setUp({}, store, [hostView("b")]);
  expect([await isAble(9), membership.standsBy]).toEqual([false, true]);
  expect([await isAble(1), membership.standsBy, membership.storeWait]).toEqual([true, false, undefined]);
  expect([metas.at(-1)?.takesProbeKey, metas.at(-1)?.awaitsStore]).toEqual([true, undefined]);
});

test.each([
  ["gives up the shards of a lease-backed object type", true],
  ["keeps the shards of an object type that needs none", false],
])("a node that cannot get leases %s", async (_, strict) => {
  const { isAble, metas, world } = setUp({ strict });
  world.canLease = false;
  expect([await isAble(999), await isAble(1), await isAble(2_000)]).toEqual([true, !strict, !strict]);
  world.canLease = true;
  expect([await isAble(1_000), metas.length]).toEqual([true, strict ? 3 : 1]);
});

test.each([
  ["gives up its leased shards if it had peers", [hostView("b")], false],
  ["keeps its leased shards if it was the only host", [], true],
])("a node disconnected for 10 s %s", async (_, peers, expected) => {
  const { isAble, shells, world } = setUp({ strict: true }, undefined, peers);
  await shells.run(3_000);
  Object.assign(world, { isConnected: false, peers: [] });
  expect([await isAble(9_999), await isAble(1)]).toEqual([true, expected]);
  world.isConnected = true;
  expect(await isAble(1_000)).toBe(true);
});

test("a host warns once about a peer that disagrees on strict", () => {
  const { cluster, membership } = setUp({}, undefined, [hostView("peer", { strict: true })]);
  membership.onHostsChanged();
  membership.onHostsChanged();
  expect(cluster.log.warn.mock.calls).toEqual([
    [{ object: "t", node: "peer" }, expect.stringContaining("disagree on strict")],
  ]);
});
