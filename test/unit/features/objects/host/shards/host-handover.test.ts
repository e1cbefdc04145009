import { expect, test, vi } from "vitest";
import { asViewed, isViewed } from "../../../../../../src/features/objects/host/activation/record.ts";
import { IdleSweeper } from "../../../../../../src/features/objects/host/idle-sweeper.ts";
import { Handover } from "../../../../../../src/features/objects/host/shards/handover.ts";
import { HandoverStates } from "../../../../../../src/features/objects/host/shards/handover-states.ts";
import { BusClosedError } from "../../../../../../src/kernel/errors/errors.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";
import { setUpMemory, yes } from "../../eviction/memory-fakes.ts";

const RECORD = { version: 1, state: new Uint8Array(1_000) };
const TWO = [
  ["a", RECORD],
  ["b", asViewed(RECORD)],
] as const;

function setUp({ store = undefined as object | undefined, next = "next", isOwned = true } = {}) {
  const clock = new VirtualClock();
  const call = vi.fn(async (..._given: unknown[]): Promise<void> => undefined);
  const [warn, onTaken] = [vi.fn(), vi.fn()];
  const table = { size: 0, handed: { size: 0 }, reload: vi.fn(), receiveState: vi.fn() };
  const handover = new Handover({
    mayStay: () => false,
    shardOf: () => 1,
    cluster: {
      call,
      core: {
        clock,
        limits: { callMs: 300, drainMs: 0 },
        outbox: { flow: { bytes: 0 }, maxBodyBytes: 20_000 },
        message: { bytes: 10_000 },
        drainDeadline: { isSet: false },
      },
      log: { warn },
      memory: { admitsHandover: () => true },
    },
    ...{ settings: { type: "t", definition: {}, store }, pid: "self", table, onTaken },
    membership: { announceTransit: () => () => undefined },
    ownership: {
      moveScale: 2,
      assigned: new Set(next === "self" ? [1] : []),
      isClosing: () => false,
      acquire: (_: number, waiter: { notify(isOwned: boolean): void }) => waiter.notify(isOwned) ?? true,
    },
    placement: {
      isHost: () => true,
      assignedTo: () => (next === "" ? undefined : { pid: next }),
      otherOwnerOf: () => undefined,
    },
  } as never);
  const warnings = () =>
    warn.mock.calls.map(([{ objects }, message]) => `${objects}: ${message.slice(0, 15)}`);
  return { call, clock, handover, onTaken, table, warnings };
}

const closed = () => Promise.reject(new BusClosedError());

test.each<[string, () => Promise<void>, string[]]>([
  ["no warning if they arrive", async () => undefined, []],
  ["one warning if the send fails", () => Promise.reject(new Error("no")), ["2: Objects in memo"]],
  ["one warning if the node stops without a drain", closed, ["2: Objects in memo"]],
])("a handover of in-memory objects logs %s", async (_, send, expected) => {
  const { call, clock, handover, warnings } = setUp();
  call.mockImplementation(send);
  void handover.handOver(1, TWO, undefined);
  await new Promise(setImmediate);
  clock.advanceBy(100);
  await new Promise(setImmediate);
  handover.reportUnsent();
  expect(warnings()).toEqual(expected);
});

test("outside a drain, a handover's timeout grows with the concurrent moves", () => {
  const { call, handover } = setUp();
  void handover.handOver(1, TWO, undefined);
  expect(call.mock.lastCall?.[2]).toEqual({ timeoutMs: 600 });
});

test.each([
  ["forwards them if the shard is assigned to another host", "next", 1],
  ["does not forward them to itself", "self", 0],
  ["does not forward them if the shard is assigned to no host", "", 0],
])("a host that receives states but cannot acquire their shard %s", (_, next, sends) => {
  const { call, handover, onTaken } = setUp({ next, isOwned: false });
  void handover.accept({ shard: 1, records: TWO });
  handover.released(1);
  expect([call.mock.calls.length, onTaken.mock.calls]).toEqual([sends, []]);
});

test.each([
  ["of in-memory objects copies the states sent with it", undefined, []],
  ["of persistent objects reloads them from its store", {}, [[1]]],
])("a node that receives a shard %s", (_, store, reloads) => {
  const { handover, onTaken, table } = setUp({ store });
  void handover.accept({ shard: 1, records: TWO });
  const records = table.receiveState.mock.calls.map(([, record]) => [
    isViewed(record),
    record.state === RECORD.state,
  ]);
  expect([table.reload.mock.calls, onTaken.mock.calls]).toEqual([reloads, [[1]]]);
  expect(records).toEqual([
    [false, false],
    [true, false],
  ]);
});

test("a node short of memory evicts a handed-over state only if no call ever changed it", () => {
  const { memory } = setUpMemory();
  const states = new HandoverStates(memory);
  for (const key of ["viewed", "changed later", "deleted"]) states.set(1, key, [asViewed(RECORD)], -60_000);
  states.set(1, "changed later", [RECORD], -60_000);
  states.delete(1, "deleted");
  states.set(1, "deleted", [RECORD], -60_000);
  states.set(2, "mixed", [asViewed(RECORD), RECORD], -60_000);
  expect(states.size).toBe(4);
  memory.viewed.evict("storeless", 10, yes);
  expect([[...states.keysOf(1)], states.size]).toEqual([["changed later", "deleted"], 3]);
  states.clear();
  expect(memory.storelessBytes).toBe(0);
});

test("a handed-over state that is never used expires after idleMs, unless its shard is moving", () => {
  const { clock, memory } = setUpMemory();
  const [handed, closing] = [new HandoverStates(memory), new Set([2])];
  const host = {
    cluster: { core: { clock } },
    definition: { idleMs: 100 },
    closer: { isClosing: (shard: number) => closing.has(shard) },
  };
  for (const shard of [1, 2]) handed.set(shard, "a", [RECORD], 0);
  new IdleSweeper(host as never, { size: 0, handed, activations: () => [], activationsIn: () => [] }).start();
  const sizes = [99, 320, 320].map((ms, step) => {
    if (step === 2) closing.clear();
    clock.advanceBy(ms);
    return handed.size;
  });
  expect([sizes, clock.pending]).toEqual([[2, 1, 0], 0]);
});
