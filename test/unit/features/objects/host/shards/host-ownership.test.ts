import { expect, test, vi } from "vitest";
import { Ownership } from "../../../../../../src/features/objects/host/shards/ownership.ts";
import { SplitDetector } from "../../../../../../src/features/objects/host/shards/split-detector.ts";
import { SHARD_SCOPE } from "../../../../../../src/kernel/internal-symbols.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { hang, hostView } from "../host-fakes.ts";

const ALL = Array.from({ length: 300 }, (_, shard) => shard);

/** Shards take 50 ms to close. */
function setUp(parts: object = {}, failedOpens = 0) {
  const shells = new Shells("ownership");
  const { clock } = shells;
  const events: string[] = [];
  const note = (event: string) => async () => void events.push(event);
  const lease = { token: 5n, isHeld: vi.fn(() => true), release: note("release") };
  const names = {
    register: vi.fn(async (_name: string): Promise<unknown> => true),
    unregister: vi.fn(note("unregister")),
  };
  const scope = vi.fn(async () => ({ names, strictNames: { register: async () => lease } }));
  for (let open = 0; open < failedOpens; open += 1) scope.mockRejectedValueOnce(new Error("stalled"));
  const cluster = {
    core: { clock, limits: { mailbox: 3 }, roundTrips: { longestMs: 0 } },
    scope,
    log: { warn: vi.fn() },
  };
  const close = vi.fn(() => pause(clock, 50));
  const ownership = new Ownership({
    ...{
      cluster: cluster as never,
      type: "a/b",
      strict: false,
      process: new AbortController() as never,
      close,
    },
    ...{ isBusy: () => false, onChanged: note("changed"), onReleased: note("released") },
    onLost: (shard, wasLeased) => events.push(`lost ${shard} ${wasLeased}`),
    ...parts,
  });
  ownership.assign(new Set(ALL), false);
  const acquire = (shard: number, name = "owned", waiter: object = {}): boolean =>
    ownership.acquire(shard, {
      isAwaited: () => true,
      notify: (isOwned) => events.push(`${name} ${isOwned}`),
      ...waiter,
    });
  /** Returns the events since its last call. */
  const after = async (ms: number): Promise<string[]> => {
    await shells.run(ms);
    return events.splice(0);
  };
  return { acquire, after, close, cluster, lease, names, ownership };
}

test.each([
  ["shard", false, "unregister"],
  ["leased shard", true, "release"],
])(
  "a node keeps a reassigned %s for 5 s, then stops its objects and releases it",
  async (_, strict, freed) => {
    const { acquire, after, close, ownership } = setUp({ strict });
    acquire(1);
    acquire(999, "foreign");
    expect([ownership.tokenOf(1), ownership.tokenOf(2)]).toEqual([undefined, undefined]);
    expect([await after(0), ownership.tokenOf(1)]).toEqual([
      ["foreign false", "changed", "owned true"],
      strict ? 5n : undefined,
    ]);
    ownership.assign(new Set(), false);
    await after(4_999);
    acquire(1);
    expect([await after(1), close.mock.calls]).toEqual([["owned true"], [[1, "moved", true, undefined]]]);
    acquire(1);
    expect([await after(49), ownership.isClosing(1), ownership.owns(1)]).toEqual([
      ["owned false"],
      true,
      true,
    ]);
    expect([await after(1), ownership.owned]).toEqual([[freed, "released", "changed"], []]);
  },
);

test("a shard does not move if its reassignment is undone within 5 s", async () => {
  const { acquire, after, cluster, names, ownership } = setUp();
  acquire(1);
  await after(0);
  for (const shards of [[], [1]]) ownership.assign(new Set(shards), false);
  expect([cluster.core.clock.pending, ownership.owned, names.register.mock.calls[0]?.[0]]).toEqual([
    0,
    [1],
    "a/b/1",
  ]);
});

test("a shard that is reassigned just as it is granted is released again", async () => {
  const { acquire, after, ownership } = setUp();
  acquire(1);
  ownership.assign(new Set(), true);
  expect(await after(50)).toEqual(["changed", "owned true", "unregister", "released", "changed"]);
});

test("a shard is not owned once its lease has run out", async () => {
  const { acquire, after, lease, ownership } = setUp({ strict: true });
  acquire(1);
  await after(0);
  lease.isHeld.mockReturnValue(false);
  expect(ownership.owns(1)).toBe(false);
});

test.each([
  ["in an ownership clash", { kind: "nameClash", winner: "w" }, false, []],
  ["along with its lease", { kind: "leaseLost" }, true, ["release"]],
])("a node that loses a shard %s stops the shard's objects only once", async (_, notice, strict, freed) => {
  const { acquire, after, close, ownership } = setUp({ strict });
  const notify = (scope: string) => ownership.onNotice({ ...notice, scope, name: "a/b/12" } as never);
  acquire(12);
  notify(SHARD_SCOPE);
  expect(await after(0)).toEqual(["changed", "owned true"]);
  for (const scope of ["other", SHARD_SCOPE, SHARD_SCOPE]) notify(scope);
  expect(await after(50)).toEqual([...Array(2).fill(`lost 12 ${strict}`), ...freed, "released", "changed"]);
  expect(close.mock.calls).toEqual([[12, "moved", false, strict ? undefined : "w"]]);
});

test("a host releases a shard even if unregistering its ownership fails because the node has stopped", async () => {
  const { acquire, after, close, names, ownership } = setUp();
  names.unregister.mockRejectedValue(new Error("stopped"));
  acquire(1);
  await after(0);
  const left = ownership.leave();
  expect([await after(50), close.mock.calls]).toEqual([
    ["released", "changed"],
    [[1, "drained", true, undefined]],
  ]);
  await left;
});

test.each([
  [0, 16],
  [50, 16],
  [51, 32],
  [5_000, 256],
])(
  "a leaving node with a %i ms round trip to its peers moves %i shards in parallel",
  async (longestMs, moves) => {
    const { acquire, after, close, cluster, ownership } = setUp();
    cluster.core.roundTrips.longestMs = longestMs;
    for (const shard of ALL) acquire(shard);
    await after(0);
    void ownership.leave();
    expect(close).toHaveBeenCalledTimes(moves);
  },
);

test("an urgent reassignment moves all shards at once", async () => {
  const { acquire, after, close, ownership } = setUp();
  for (const shard of ALL) acquire(shard);
  await after(0);
  ownership.assign(new Set([0]), true);
  expect(close).toHaveBeenCalledTimes(ALL.length - 1);
});

test("calls waiting for a shard are redirected when another node acquires it first", async () => {
  const { acquire, after, ownership } = setUp();
  acquire(1, "call", { followsOwner: true });
  acquire(1, "handover");
  acquire(2, "other call", { followsOwner: true });
  ownership.redirectCalls((shard) => shard === 1);
  expect((await after(0)).filter((event) => event !== "changed")).toEqual([
    "call false",
    "handover true",
    "other call true",
  ]);
});

test("a full queue of requests waiting for a shard makes room by dropping abandoned ones", async () => {
  const { acquire, after, names, ownership } = setUp({ hold: hang });
  acquire(1, "abandoned", { isAwaited: () => false });
  expect(["a", "b", "c", "d"].map((name) => acquire(1, name))).toEqual([true, true, true, false]);
  expect(await after(10)).toEqual(["abandoned false"]);
  ownership.assign(new Set(), false);
  expect([await after(0), names.register.mock.calls]).toEqual([["a false", "b false", "c false"], []]);
});

test("a host that failed to open the registry of shard owners tries again on the next request", async () => {
  const { acquire, after, cluster } = setUp({}, 2);
  await after(0);
  acquire(1);
  expect(await after(0)).toEqual(["owned false"]);
  acquire(1);
  expect(await after(0)).toEqual(["changed", "owned true"]);
  expect(cluster.log.warn.mock.calls.map(([details]) => details)).toEqual([
    { object: "a/b", shard: 1, error: "stalled" },
  ]);
});

test("a node that loses a host without reconnecting does not count as cut off", () => {
  const { clock } = new Shells("split");
  const splits = new SplitDetector({
    clock,
    machine: { isUp: () => false },
    counts: { reconnects: 3 },
    stalledMs: () => 0,
  } as never);
  splits.recordHosts([hostView("a")]);
  splits.recordHosts([]);
  expect(splits.wasCutOff()).toBe(false);
});

test("a request keeps waiting for a shard that is assigned elsewhere and back", async () => {
  const { acquire, after, ownership } = setUp({ hold: vi.fn().mockImplementationOnce(hang) });
  acquire(1);
  ownership.assign(new Set(), false);
  ownership.assign(new Set(ALL), false);
  expect(await after(0)).toEqual(["changed", "owned true"]);
});
