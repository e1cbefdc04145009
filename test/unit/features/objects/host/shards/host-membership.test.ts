import { expect, test, vi } from "vitest";
import type { HostView } from "../../../../../../src/features/objects/cluster.ts";
import { HostMembership } from "../../../../../../src/features/objects/host/shards/membership.ts";
import type { HostMeta } from "../../../../../../src/features/objects/host-meta.ts";
import { bitsOf } from "../../../../../../src/features/objects/shards.ts";
import { deferred } from "../../../../../../src/runtime/waiting/waits.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { clientOf, hang, hostView } from "../host-fakes.ts";

function setUp(definition: object = {}, store?: object, peers: HostView[] = []) {
  const shells = new Shells("membership");
  const { clock } = shells;
  const metas: HostMeta[] = [];
  const publish = (_group: string, _process: unknown, meta: HostMeta) => metas.push(meta);
  const unwatch = vi.fn();
  const cluster = {
    core: { clock, outbox: { isFlowing: true } },
    log: { warn: vi.fn() },
    canLease: () => true,
    members: {
      settled: async () => undefined,
      join: publish,
      update: publish,
      leave: vi.fn(),
      watch: () => unwatch,
      hosts: () => [hostView("self"), ...peers],
    },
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
  return { cluster, exit, host, membership, metas, shells, unwatch };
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
  ["a host cannot hand its shards to a peer that is leaving", undefined, { leaving: "idle" }, true],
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

test("a host warns once about a peer that disagrees on strict", () => {
  const { cluster, membership } = setUp({}, undefined, [hostView("peer", { strict: true })]);
  membership.onHostsChanged();
  membership.onHostsChanged();
  expect(cluster.log.warn.mock.calls).toEqual([
    [{ object: "t", node: "peer" }, expect.stringContaining("disagree on strict")],
  ]);
});
