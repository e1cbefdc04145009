import { expect, test } from "vitest";
import { Handover } from "../../../../../../src/features/objects/host/shards/handover.ts";
import type { HandoverRecords } from "../../../../../../src/features/objects/host/shards/handover-states.ts";
import { LimitExceededError } from "../../../../../../src/kernel/errors/errors.ts";
import type { Pid } from "../../../../../../src/kernel/ids.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";

const recordsOf = (...sizes: number[]): HandoverRecords =>
  sizes.map((size, key) => [`${key}`, { version: 1, state: new Uint8Array(size) }]);

function setUp(strict = false) {
  const clock = new VirtualClock();
  const world = { assigned: "next", other: undefined as unknown, error: undefined as unknown, canOwn: true };
  const sent: unknown[] = [];
  const events: unknown[] = [];
  const handover = new Handover({
    mayStay: () => false,
    cluster: {
      core: {
        clock,
        limits: { callMs: 300, drainMs: 0 },
        outbox: { room: { take() {} }, maxBodyBytes: 4_000 },
        drainDeadline: {},
        message: { bytes: 2_000 },
      },
      log: { warn: ({ objects }: { objects: number }) => events.push(`lost ${objects}`) },
      memory: { admitsHandover: (bytes: number) => bytes < 100 },
      call: async (to: string, [, , part]: [unknown, unknown, HandoverRecords]) => {
        sent.push(`${to}:${part.map(([key]) => key)}`);
        if (world.error !== undefined) throw world.error;
      },
    },
    settings: { type: "t", definition: { strict } },
    pid: "self",
    table: {
      receiveState: ({ key }: { key: string }) => events.push(`state ${key}`),
      wake: ({ key }: { key: string }) => events.push(`wake ${key}`),
    },
    ownership: {
      moveScale: 1,
      isClosing: () => true,
      acquire: (_: number, waiter: { notify(isOwned: boolean): void }) => {
        if (world.canOwn) waiter.notify(true);
        return world.canOwn;
      },
    },
    placement: {
      isHost: () => true,
      assignedTo: () => ({ pid: world.assigned }),
      otherOwnerOf: () => world.other,
    },
    membership: { announceTransit: () => () => undefined },
    shardOf: () => 1,
    onTaken: () => undefined,
  } as never);
  return { clock, events, handover, sent, world };
}

test("object states are handed over in batches of half the maximum message size", async () => {
  const { handover, sent } = setUp();
  await handover.handOver(1, recordsOf(1_500, 397, 397, 0), undefined);
  expect(sent).toEqual(["next:0", "next:1,2", "next:3"]);
});

test.each([
  ["shard notifies only nodes that owned it at the same time", false, ["other:", "winner:"]],
  ["leased shard notifies only the node that won the ownership clash", true, ["winner:"]],
])("handing over an empty %s", async (_label, strict, expected) => {
  const { handover, sent, world } = setUp(strict);
  await handover.handOver(1, [], undefined);
  world.other = "other";
  await handover.handOver(1, [], undefined);
  await handover.handOver(1, [], "winner" as Pid);
  expect(sent).toEqual(expected);
});

test.each([
  ...["mailbox", "mailboxBytes", "inboundBytes", "outboundBytes", "pendingCalls", "pendingBytes"].map(
    (limit) => [limit, 3] as const,
  ),
  ["messageBytes", 1] as const,
])("a shard handover that exceeds the %s limit is abandoned after attempt %i", async (limit, times) => {
  const { clock, events, handover, sent, world } = setUp();
  world.error = new LimitExceededError(limit, 1, "Full");
  void handover.handOver(1, recordsOf(1, 1), undefined);
  for (let step = 0; step < 6; step += 1) await new Promise(setImmediate).then(() => clock.advanceBy(100));
  expect([sent.length, events]).toEqual([times, ["lost 2"]]);
});

test("a shard that moves back to its previous node gets its object states back exactly once", async () => {
  const { events, handover, sent, world } = setUp();
  world.assigned = "self";
  await handover.handOver(1, recordsOf(1, 100), undefined);
  await handover.handOver(1, [["bell", { version: 1, alarmMs: 0, state: Uint8Array.of(1) }]], undefined);
  expect(events).toEqual([]);
  handover.released(1);
  handover.released(1);
  expect([sent, events]).toEqual([[], ["state 0", "lost 1", "state bell", "wake bell"]]);
});

test("a node that cannot own a shard forwards the object states that it receives for the shard", () => {
  const { events, handover, sent, world } = setUp();
  world.canOwn = false;
  void handover.accept({ shard: 1, records: recordsOf(1) });
  expect([sent, events]).toEqual([["next:0"], []]);
});
