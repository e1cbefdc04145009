import { expect, test } from "vitest";
import { defineObject, memoryObjects, type Self } from "../../../../../src/index.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const LIMIT = 500_000;

interface Workload {
  /** How `onStop` reaches the first object of its chain. The timers are older than the hook. */
  readonly via: "self" | "node" | "own timer" | "shared timer";
  readonly isOwnType: boolean;
  readonly depth: number;
  readonly calleeBytes: number;
}

/** Opens twice as many sessions as fit. The first character of a key is the object's depth in a chain of calls. */
async function evictSessions({ calleeBytes, depth, isOwnType, via }: Workload) {
  const shells = new Shells("eviction chains");
  const node = await shells.start("a", { limits: { objectBytes: LIMIT } });
  const seen = { peak: 0, stops: 0, outcomes: new Set<string>() };
  const flushes = new Map<unknown, Promise<void>>();
  const jobs: (() => void)[] = [];
  const levelOf = (key: unknown): number => Number(`${key}`[0]);
  const record = (call: Promise<unknown>): Promise<void> =>
    call.then(() => "answered", String).then((outcome) => void seen.outcomes.add(outcome));
  const callNext = (self: Self<unknown>): Promise<void> => {
    const [Next, key] = [isOwnType ? Session : Archive, `${levelOf(self.key) + 1}${self.key}`];
    return (via === "self" || via === "own timer" ? self.object(Next, key) : node.object(Next, key)).work();
  };
  const define = (name: string) =>
    defineObject(name, {
      state: (key) => "x".repeat(levelOf(key) === 0 ? 10_000 : calleeBytes),
      onStart(self): void {
        seen.peak = Math.max(seen.peak, node.stats().objects.bytes / LIMIT);
        if (via !== "own timer" || levelOf(self.key) > 0) return;
        flushes.set(self.key, record(pause(shells.clock, 300).then(() => callNext(self))));
      },
      calls: {
        async work(self): Promise<void> {
          if (levelOf(self.key) > 0 && levelOf(self.key) < depth) await callNext(self);
        },
      },
      async onStop(self): Promise<void> {
        if (levelOf(self.key) > 0) return;
        if (via === "own timer") await flushes.get(self.key);
        else if (via !== "shared timer") await record(callNext(self));
        else await record(new Promise((resolve) => jobs.push(() => resolve(callNext(self)))));
        seen.stops += 1;
      },
    });
  const [Session, Archive] = [define("session"), define("archive")];
  const store = memoryObjects();
  for (const type of [Session, Archive]) node.host(type, { store });
  const opened = Array.from({ length: 80 }, (_, index) => record(node.object(Session, `0 ${index}`).work()));
  for (let tick = 0; tick < 300; tick += 1) {
    await shells.run(20);
    for (const job of jobs.splice(0)) job();
  }
  await shells.until(Promise.all(opened));
  return structuredClone(seen);
}

function randomWorkload(seed: number): [string, Workload] {
  const random = new SeededRandom(`chains ${seed}`);
  const workload = {
    via: (["self", "node", "own timer"] as const)[random.u32() % 3] ?? "self",
    isOwnType: random.u32() % 2 === 0,
    depth: 1 + (random.u32() % 3),
    calleeBytes: random.u32() % 10_000,
  };
  return [`a random call chain (seed ${seed})`, workload];
}

test.each<[string, Workload]>([
  ["a chain of three nested calls", { via: "node", isOwnType: false, depth: 3, calleeBytes: 10_000 }],
  ["a call from an earlier timer", { via: "own timer", isOwnType: true, depth: 1, calleeBytes: 10_000 }],
  [
    "nested calls from a shared timer",
    { via: "shared timer", isOwnType: true, depth: 2, calleeBytes: 10_000 },
  ],
  ...[1, 2, 3, 4].map(randomWorkload),
])(
  "an evicted object can make calls from its stop hook near the memory limit: %s",
  async (_what, workload) => {
    const { outcomes, peak, stops } = await evictSessions(workload);
    expect(outcomes).toEqual(new Set(["answered"]));
    expect(stops).toBeGreaterThan(35);
    expect(peak).toBeLessThan(1.3);
  },
);
