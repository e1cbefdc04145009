import { expect, test, vi } from "vitest";
import { ShardCloser } from "../../../../../../src/features/objects/host/shards/shard-closer.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { Deadlines } from "../../../../../../src/runtime/scheduling/deadlines.ts";
import { DrainDeadline } from "../../../../../../src/runtime/waiting/drain-deadline.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { hang } from "../host-fakes.ts";

const CHAINS = { plain: [], nested: [["t", "a", "p", 1]], onStop: [["t", "a", "p", 1, true]] };
const ALL = "plain nested onStop";
const NESTED = "nested onStop";

function setUp(parts: object = {}) {
  const shells = new Shells("closer");
  const { clock } = shells;
  const drainDeadline = new DrainDeadline(clock, new Deadlines(clock));
  const slots = new Set<object>();
  /** Each stop as its time, reason and the time left for a running call. */
  const stops: unknown[] = [];
  const add = (stopMs: number, state: object = {}, afterStop?: () => void): void => {
    let stopped: Promise<void> | undefined;
    const stop = (why: string, finishMs: number): Promise<void> => {
      if (stopped === undefined) stops.push([clock.now().monotonicMs, why, finishMs]);
      stopped ??= pause(clock, stopMs).then(() => (slots.delete(slot) ? afterStop?.() : undefined));
      return stopped;
    };
    const slot = {
      isSettled: true,
      isQuiet: true,
      isRunningHook: false,
      turns: [],
      settled: hang,
      stop,
      ...state,
    };
    slots.add(slot);
  };
  type Slot = { stop(why: string, finishMs: number): Promise<void> };
  const table = {
    slotsOf: () => [...slots],
    refuseQueued: vi.fn(),
    stop: (slot: Slot, why: string, ms: number, onStopped?: () => void) => slot.stop(why, ms).then(onStopped),
    close: vi.fn(async () => [["a", "state"]]),
  };
  const host = {
    cluster: { core: { clock, drainDeadline } },
    table,
    membership: { publishSoon: vi.fn() },
    isStoppingAll: false,
    moveWaitMs: 0,
    ...parts,
  };
  const closer = new ShardCloser(host as never);
  const accepted = async (afterMs: number): Promise<string> => {
    await shells.run(afterMs);
    return Object.entries(CHAINS)
      .flatMap(([name, chain]) => (closer.accepts(1, chain as never) ? name : []))
      .join(" ");
  };
  return { accepted, add, closer, host, shells, stops, table };
}

const SAVING = { isSettled: false };
const BUSY = { isSettled: false, isQuiet: false, isRunningHook: true };

test.each([
  ["handed over", true],
  ["lost to another node", false],
])("a shard being %s accepts no calls once its objects have stopped", async (_, isVoluntary) => {
  const { accepted, closer, host, table } = setUp();
  const flags = () => [closer.isClosing(1), closer.isWithdrawn(1), closer.isUnreachable(1)];
  const closed = closer.close(1, "moved", isVoluntary);
  expect(flags()).toEqual([true, false, false]);
  expect(await closed).toEqual([["a", "state"]]);
  expect([await accepted(0), flags(), closer.isClosing(2)]).toEqual(["", [true, true, isVoluntary], false]);
  expect([host.membership.publishSoon.mock.calls, table.close.mock.calls]).toEqual([[[]], [[1, "moved"]]]);
  closer.released(1);
  expect([await accepted(0), flags()]).toEqual([ALL, [false, false, false]]);
});

test("a node that is stopping all its objects accepts only calls made by objects", async () => {
  const { accepted, closer } = setUp({ isStoppingAll: true });
  expect([await accepted(0), closer.isClosing(1)]).toEqual([NESTED, true]);
});

test("a shard resumes serving calls if slow objects delay its move by more than 250 ms", async () => {
  const { accepted, add, closer, stops, table } = setUp();
  add(1_000, BUSY);
  add(2_000, BUSY);
  add(0);
  void closer.close(1, "drained", true);
  const seen = [await accepted(249), await accepted(1), await accepted(1_999), await accepted(1)];
  expect(seen).toEqual([NESTED, ALL, ALL, ""]);
  expect(stops).toEqual(Array(2).fill([250, "drained", 9_750]));
  expect(table.refuseQueued.mock.calls).toEqual([[1], [1], [1]]);
});

test.each([
  ["another node already owns it", {}, false],
  ["its store has never answered", { membership: { awaitsStore: true, publishSoon() {} } }, true],
])(
  "a shard whose move is delayed accepts only object-to-object calls if %s",
  async (_, parts, isVoluntary) => {
    const { accepted, add, closer } = setUp(parts);
    add(1_000, BUSY);
    void closer.close(1, "moved", isVoluntary);
    expect([await accepted(1_249), await accepted(1)]).toEqual([NESTED, ""]);
  },
);

test.each([
  ["by a slow call resumes serving all calls", BUSY, ALL],
  ["by a slow save accepts only object-to-object calls", SAVING, NESTED],
])("a shard whose move is delayed a second time %s", async (_, second, expected) => {
  const { accepted, add, closer } = setUp();
  add(1_000, SAVING, () => add(1_000, second));
  void closer.close(1, "moved", true);
  expect([await accepted(250), await accepted(1_499), await accepted(1)]).toEqual([ALL, NESTED, expected]);
});

test("an endless series of slow calls delays a shard's move by only about 40 s", async () => {
  const { accepted, add, closer } = setUp();
  const again = (): void => add(1_000, BUSY, again);
  again();
  void closer.close(1, "moved", true);
  // Stops begin at 250, 1,750, 3,750 and 6,750 ms, and then every 3 s.
  const seen = [await accepted(27_750), await accepted(3_000), await accepted(9_999), await accepted(1)];
  expect(seen).toEqual([ALL, NESTED, NESTED, ""]);
});

test("a node that loses a shard in the middle of a handover redirects the shard's queued calls", async () => {
  const { accepted, add, closer, stops, table } = setUp({ hasOnStop: true });
  closer.lost(1);
  expect(table.refuseQueued).not.toHaveBeenCalled();
  add(1_000, BUSY);
  add(0);
  void closer.close(1, "moved", true);
  expect(await accepted(250)).toBe(ALL);
  table.refuseQueued.mockClear();
  closer.lost(1);
  expect([await accepted(0), table.refuseQueued.mock.calls]).toEqual([NESTED, [[1]]]);
  expect([await accepted(1_000), closer.isUnreachable(1), stops.length]).toEqual(["", false, 1]);
});

test("objects that onStop hooks keep restarting are stopped three times before their shard moves", async () => {
  const { accepted, add, closer, stops } = setUp({ hasOnStop: true });
  const again = (): void => add(100, {}, again);
  again();
  void closer.close(1, "moved", true);
  expect([await accepted(299), await accepted(1)]).toEqual(["onStop", ""]);
  expect(stops).toEqual([0, 100, 200].map((atMs) => [atMs, "moved", 10_000]));
});

test("a moving shard resumes serving calls during a slow onStop hook, but only the first time", async () => {
  const { accepted, add, closer } = setUp({ hasOnStop: true });
  add(2_000, {}, () => add(2_000));
  void closer.close(1, "moved", true);
  const seen = [await accepted(999), await accepted(1), await accepted(2_999), await accepted(1)];
  expect(seen).toEqual(["onStop", ALL, "onStop", ""]);
});

test("a shard's move waits for a call that arrives during the last pending save", async () => {
  const { accepted, add, closer, stops } = setUp();
  const settled = vi.fn(hang).mockImplementationOnce(async () => add(100, BUSY) as never);
  add(100, { ...SAVING, settled });
  void closer.close(1, "moved", true);
  expect([await accepted(249), await accepted(1), stops.length]).toEqual([NESTED, ALL, 2]);
});
