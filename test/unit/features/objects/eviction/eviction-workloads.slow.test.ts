import { expect, test } from "vitest";
import { defineObject, memoryObjects } from "../../../../../src/index.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const LIMIT = 500_000;

interface Workload {
  readonly sessions: number;
  /** The time between new sessions. With 0, they come in one burst. */
  readonly gapMs: number;
  readonly sessionBytes: number;
  readonly archiveBytes: number;
  /** How many chains of archives an `onStop` calls at once, and how long each chain is. */
  readonly chains: number;
  readonly depth: number;
  readonly archiveMs: number;
  /** How long an `onStop` goes on after its calls. */
  readonly stopMs: number;
}

/** Opens sessions, whose callers wait 30 s, on a node where one idle object is in a group. */
async function openSessions(workload: Workload) {
  const shells = new Shells("eviction workloads");
  const node = await shells.start("a", { limits: { objectBytes: LIMIT } });
  const seen = { peak: 0, stops: 0, outcomes: new Set<string>() };
  const record = (call: Promise<unknown>): Promise<void> =>
    call.then(() => "answered", String).then((outcome) => void seen.outcomes.add(outcome));
  const Archive = defineObject("archive", {
    state: () => "x".repeat(workload.archiveBytes),
    calls: {
      async add(self, level: number): Promise<void> {
        seen.peak = Math.max(seen.peak, node.stats().objects.bytes / LIMIT);
        await pause(shells.clock, workload.archiveMs);
        if (level < workload.depth) await self.object(Archive, `after ${self.key}`).add(level + 1);
      },
    },
  });
  const Session = defineObject("session", {
    state: () => "x".repeat(workload.sessionBytes),
    calls: { open: () => undefined },
    async onStop(self, why): Promise<void> {
      if (why !== "idle") return;
      const add = (chain: number) => record(self.object(Archive, `${chain} ${self.key}`).add(1));
      await Promise.all(Array.from({ length: workload.chains }, (_, chain) => add(chain)));
      await pause(shells.clock, workload.stopMs);
      seen.stops += 1;
    },
  });
  const Room = defineObject("room", {
    state: () => 0,
    calls: { open: async (self) => void (await node.groups.join("rooms", self.pid)) },
  });
  const store = memoryObjects();
  node.host(Archive, { store });
  node.host(Session, { store });
  node.host(Room, { store });
  await shells.until(node.object(Room, "lobby").open());
  const opened: Promise<void>[] = [];
  for (let index = 0; index < workload.sessions; index += 1) {
    opened.push(record(node.object(Session, `${index}`, { timeoutMs: 30_000 }).open()));
    if (workload.gapMs > 0) await shells.run(workload.gapMs);
  }
  await shells.until(Promise.all(opened));
  await shells.run(11_000);
  const members = node.groups.members("rooms").length;
  return { ...structuredClone(seen), members, endBytes: node.stats().objects.bytes };
}

function randomWorkload(seed: number): Workload {
  const random = new SeededRandom(`workloads ${seed}`);
  const pick = (...values: number[]): number => values[random.u32() % values.length] ?? 0;
  const sessionBytes = pick(10_000, 25_000);
  return {
    sessions: Math.round((pick(1, 2) * LIMIT) / sessionBytes),
    gapMs: pick(0, 0, 5, 50),
    sessionBytes,
    archiveBytes: pick(100, sessionBytes),
    chains: pick(1, 2),
    depth: pick(1, 2),
    archiveMs: pick(0, 20, 200),
    stopMs: pick(0, 100, 1_000),
  };
}

test.each([1, 2, 3, 4, 5, 6])(
  "under a random workload, a node at its memory limit answers all calls and ends within the limit (seed %i)",
  async (seed) => {
    const { endBytes, members, outcomes, peak, stops } = await openSessions(randomWorkload(seed));
    expect(outcomes).toEqual(new Set(["answered"]));
    expect(stops).toBeGreaterThan(0);
    expect(peak).toBeLessThan(2);
    expect(members).toBe(1);
    expect(endBytes).toBeLessThan(LIMIT);
  },
);

const SLOW_ARCHIVES = { gapMs: 0, sessionBytes: 10_000, archiveBytes: 10_000, archiveMs: 1_000, stopMs: 0 };

test("slow, nested calls from onStop hooks all succeed when a burst of new objects forces evictions", async () => {
  const { outcomes } = await openSessions({ ...SLOW_ARCHIVES, sessions: 60, chains: 2, depth: 2 });
  expect(outcomes).toEqual(new Set(["answered"]));
});

test("stop hooks that call slow objects keep memory under 140% of the limit", async () => {
  const { outcomes, peak } = await openSessions({ ...SLOW_ARCHIVES, sessions: 130, chains: 2, depth: 1 });
  expect(outcomes).toEqual(new Set(["answered"]));
  expect(peak).toBeLessThan(1.4);
});
