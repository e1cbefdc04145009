import { expect, test } from "vitest";
import type { Cluster } from "../../../../../../src/features/objects/cluster.ts";
import { AlarmStarts } from "../../../../../../src/features/objects/host/alarms/alarm-starts.ts";
import type { PendingRequest } from "../../../../../../src/features/objects/host/starts/starting-object.ts";
import { NOT_STARTED } from "../../../../../../src/features/objects/messages.ts";
import { VirtualClock } from "../../../../../../src/testing/virtual-clock.ts";

const idOf = (key: string, shard = 1) => ({ type: "t", key, shard });

function setUp() {
  const clock = new VirtualClock();
  const memory = { used: 0, add: (bytes: number) => (memory.used += bytes) };
  const started: unknown[] = [];
  const requests: PendingRequest[] = [];
  const starts = new AlarmStarts(
    { core: { clock }, memory, log: { warn: () => undefined } } as unknown as Cluster,
    {
      mayStart: (shard) => shard !== 0,
      has: () => false,
      deliver({ key }, request) {
        started.push(key);
        requests.push(request);
      },
    },
  );
  const refuseLast = () => requests.at(-1)?.refuse([NOT_STARTED, "why"]);
  return { clock, memory, refuseLast, started, starts };
}

test("at most 256 objects are loaded at once to run their alarms", () => {
  const { refuseLast, started, starts } = setUp();
  starts.start(idOf("of another host", 0));
  for (let key = 0; key < 260; key += 1) starts.start(idOf(`${key}`));
  starts.loaded("for a call");
  expect(started).toHaveLength(256);
  starts.forget(idOf("256"));
  starts.loaded("0");
  refuseLast();
  expect(started.slice(256)).toEqual(["257", "258"]);
});

test("starting an object to run its alarm is retried with exponential backoff", () => {
  const { clock, refuseLast, started, starts } = setUp();
  starts.start(idOf("x"));
  for (const [tries, ms] of [500, 1_000, 2_000].entries()) {
    refuseLast();
    refuseLast();
    clock.advanceBy(ms - 1);
    expect(started).toHaveLength(tries + 1);
    clock.advanceBy(1);
    expect(started).toHaveLength(tries + 2);
  }
  refuseLast();
  starts.close();
  expect(clock.pending).toBe(0);
});

test("an evicted object is restarted a second before its alarm is due", () => {
  const { clock, memory, started, starts } = setUp();
  const alarmMs = clock.now().wallMs + 5_000;
  for (const id of [idOf("x"), idOf("deleted"), idOf("moved", 2)]) starts.startBefore(id, alarmMs);
  starts.start(idOf("x"));
  starts.forget(idOf("deleted"));
  expect(starts.cancelTimers(2)).toEqual([idOf("moved", 2)]);
  clock.advanceBy(3_999);
  expect([started, memory.used > 0]).toEqual([[], true]);
  clock.advanceBy(1);
  expect([started, memory.used]).toEqual([["x"], 0]);
  starts.startBefore(idOf("y"), alarmMs);
  starts.close();
  expect([memory.used, clock.pending]).toEqual([0, 0]);
});
