import { expect, test } from "vitest";
import { defineObject, memoryObjects } from "../../../../../src/index.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

/** Room for 43 objects. */
const LIMIT = 500_000;

interface Workload {
  /** Sessions that are opened one by one, before the burst. */
  readonly idle?: number;
  readonly burst: number;
  readonly timeoutMs?: number;
  readonly callMs?: number;
  readonly stopMs?: number;
  /** If true, `onStop` spends its time in a call to a process. */
  readonly callsProcess?: boolean;
  /** What calls a session's archive, and how long that call takes. */
  readonly archive?: readonly [from: "onStop" | "timer", ms: number];
}

async function openSessions({
  archive,
  burst,
  callMs = 0,
  callsProcess = false,
  idle = 0,
  stopMs = 0,
  timeoutMs = 5_000,
}: Workload) {
  const shells = new Shells("eviction throughput");
  const node = await shells.start("a", { limits: { objectBytes: LIMIT } });
  const seen = { peak: 0, outcomes: new Set<string>() };
  const record = (call: Promise<unknown>): Promise<void> =>
    call.then(() => "answered", String).then((outcome) => void seen.outcomes.add(outcome));
  const state = (): string => "x".repeat(10_000);
  const writer = node.spawn(() => pause(shells.clock, stopMs), { concurrency: 1_000 });
  const Archive = defineObject("archive", {
    state,
    calls: {
      async add(): Promise<void> {
        seen.peak = Math.max(seen.peak, node.stats().objects.bytes / LIMIT);
        await pause(shells.clock, archive?.[1] ?? 0);
      },
    },
  });
  const Session = defineObject("session", {
    state,
    onStart(self): void {
      if (archive?.[0] === "timer")
        shells.clock.after(300, () => record(self.object(Archive, self.key).add()));
    },
    calls: { open: () => pause(shells.clock, callMs) },
    async onStop(self, why): Promise<void> {
      if (why !== "idle") return;
      if (archive?.[0] === "onStop") await record(self.object(Archive, self.key).add());
      await (callsProcess ? node.call(writer.pid, self.key) : pause(shells.clock, stopMs));
    },
  });
  const store = memoryObjects();
  node.host(Archive, { store });
  node.host(Session, { store });
  for (let index = 0; index < idle; index += 1)
    await shells.until(node.object(Session, `idle ${index}`).open());
  const open = (index: number) => record(node.object(Session, `new ${index}`, { timeoutMs }).open());
  await shells.until(Promise.all(Array.from({ length: burst }, (_, index) => open(index))));
  await shells.run(6_000);
  return structuredClone(seen);
}

test.each<[string, Workload]>([
  ["slow stop hooks", { burst: 150, stopMs: 1_000 }],
  ["quick stop hooks and a short timeout", { idle: 40, burst: 30, stopMs: 100, timeoutMs: 200 }],
  ["having time for only one eviction round", { idle: 37, burst: 25, stopMs: 1_000, timeoutMs: 1_500 }],
  [
    "a tight timeout and process calls from onStop",
    { idle: 37, burst: 25, stopMs: 1_000, timeoutMs: 1_500, callsProcess: true },
  ],
  ["slow calls whose objects just fit in memory", { burst: 43, callMs: 1_000, timeoutMs: 1_200 }],
  ["slow stop hooks that call an object", { burst: 87, stopMs: 3_000, archive: ["onStop", 0] }],
  [
    "slow stop hooks that call a slow object",
    { burst: 80, stopMs: 2_000, archive: ["onStop", 1_000], timeoutMs: 30_000 },
  ],
])("a full node answers a whole burst of calls to new objects despite %s", async (_what, workload) => {
  expect((await openSessions(workload)).outcomes).toEqual(new Set(["answered"]));
});

test("memory stays under 125% of the limit when timers make slow object calls", async () => {
  const { outcomes, peak } = await openSessions({ burst: 36, stopMs: 2_000, archive: ["timer", 1_000] });
  expect(outcomes).toEqual(new Set(["answered"]));
  expect(peak).toBeLessThan(1.25);
});

test.each([
  [LIMIT, 120_000, 12],
  [20_000_000, 400_000, 120],
])(
  "a burst of large objects exceeds a %i-byte memory limit by less than one object",
  async (limit, size, count) => {
    const shells = new Shells("first burst");
    const node = await shells.start("a", { limits: { objectBytes: limit } });
    const Large = defineObject("large", {
      state: () => "x".repeat(size),
      calls: { usedBytes: () => node.stats().objects.bytes },
    });
    node.host(Large, { store: memoryObjects() });
    const calls = Array.from({ length: count }, (_, index) => node.object(Large, `key ${index}`).usedBytes());
    expect(Math.max(...(await shells.until(Promise.all(calls))))).toBeLessThan(limit + size);
  },
);
