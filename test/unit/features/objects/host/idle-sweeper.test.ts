import { expect, test } from "vitest";
import { IdleSweeper } from "../../../../../src/features/objects/host/idle-sweeper.ts";
import { SHARDS } from "../../../../../src/features/objects/shards.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";

const alarm = (isNear: boolean) => ({ hasOnAlarm: true, alarm: { atMs: 1, isNear } });

test.each<[string, object, boolean, boolean]>([
  ["unloads an unused object", {}, false, true],
  ["keeps a busy object", { isIdle: false }, true, false],
  ["keeps an object whose alarm is due soon", alarm(true), true, false],
  ["unloads a persistent object whose alarm is not due soon", alarm(false), true, true],
  ["keeps an in-memory object whose alarm is not due soon", alarm(false), false, false],
  [
    "unloads an object that has an alarm but no alarm handler",
    { ...alarm(true), hasOnAlarm: false },
    true,
    true,
  ],
])("the cleanup of objects idle for a minute %s", (_, parts, isStored, isStopped) => {
  const clock = new VirtualClock();
  const usedAtMs = clock.now().monotonicMs;
  const objects = new Set([{ usedAtMs, isIdle: true, hasOnAlarm: true, alarm: {}, state: {}, ...parts }]);
  const host = {
    cluster: { core: { clock } },
    definition: {},
    store: isStored ? {} : undefined,
    deactivate: () => objects.clear(),
  };
  const table = {
    get size() {
      return objects.size;
    },
    handed: { isEmpty: true, entriesOf: () => [] },
    activationsIn: (shard: number) => (shard === SHARDS - 1 ? [...objects] : []),
  };
  const sweeper = new IdleSweeper(host as never, table as never);
  sweeper.start();
  sweeper.start();
  clock.advanceBy(59_999);
  expect(objects.size).toBe(1);
  clock.advanceBy(1);
  expect([objects.size, clock.pending]).toEqual(isStopped ? [0, 0] : [1, 1]);
  sweeper.stop();
  expect(clock.pending).toBe(0);
});
