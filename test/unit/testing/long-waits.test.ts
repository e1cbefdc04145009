import { describe, expect, test } from "vitest";
import {
  type ClusterNode,
  defineObject,
  defineService,
  memoryObjects,
  type ObjectStore,
} from "../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../src/testing.ts";

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

/** Three idle nodes take about as many events in half an hour without skips. */
const MAX_EVENTS = 150_000;

type Nodes = readonly [ClusterNode, ClusterNode, ClusterNode];

/** Runs one seed, checks that time was skipped, and returns the warnings. */
async function run(
  workload: (sim: Simulation, nodes: Nodes) => Promise<void>,
  more: Partial<SimulateOptions> = {},
): Promise<string[]> {
  const warnings: string[] = [];
  const warn = (_: object, message: string): void => void warnings.push(message);
  const logger = { debug() {}, info() {}, warn, error: warn };
  const { events } = await simulate({
    seeds: 1,
    ...more,
    options: { ...more.options, logger },
    workload: (sim) => workload(sim, sim.nodes as Nodes),
  });
  expect(events).toBeLessThan(MAX_EVENTS);
  return warnings;
}

/** Hosts a type whose alarm rings `times` times. `lateMs` gets the delay of each ring. */
function hostReminder(sim: Simulation, store: ObjectStore | undefined, strict = false) {
  const lateMs: number[] = [];
  const Reminder = defineObject("reminder", {
    strict,
    state: () => ({ dueMs: 0, everyMs: 0, times: 0 }),
    calls: {
      begin(self, everyMs: number, times: number) {
        Object.assign(self.state, { dueMs: sim.nowMs + everyMs, everyMs, times });
        self.alarm(everyMs);
      },
    },
    onAlarm(self) {
      lateMs.push(Math.trunc(Math.abs(sim.nowMs - self.state.dueMs)));
      self.state.dueMs = sim.nowMs + self.state.everyMs;
      self.state.times -= 1;
      if (self.state.times > 0) self.alarm(self.state.everyMs);
    },
  });
  for (const node of sim.nodes) node.host(Reminder, store === undefined ? {} : { store });
  return { lateMs, reminder: (sim.nodes as Nodes)[0].object(Reminder, "one") };
}

function minimalStore(): ObjectStore {
  const store = memoryObjects();
  return { claim: store.claim.bind(store), save: store.save.bind(store), due: store.due.bind(store) };
}

describe("alarms in skipped time", () => {
  test.each([
    ["five strict hosts", (sim: Simulation) => hostReminder(sim, sim.objects, true), { nodes: 5 }],
    ["a user's store", (sim: Simulation) => hostReminder(sim, minimalStore()), { nodes: 1 }],
    ["a slow network", (sim: Simulation) => hostReminder(sim, sim.objects), { delayMs: [200, 300] as const }],
  ])("a daily alarm rings on time with %s", async (_, host, options) => {
    const warnings = await run(async (sim) => {
      const { lateMs, reminder } = host(sim);
      await reminder.begin(DAY, 10);
      await sim.sleep(365 * DAY);
      expect(lateMs).toEqual(Array(10).fill(0));
      for (const node of sim.nodes) expect(node.stats().worstStallMs).toBeLessThan(1);
    }, options);
    expect(warnings).toEqual([]);
  });

  test("eventually() waits a month for an object without a store", () =>
    run(async (sim) => {
      const { lateMs, reminder } = hostReminder(sim, undefined);
      await reminder.begin(30 * DAY, 1);
      await sim.eventually(() => lateMs.length > 0, { withinMs: 40 * DAY });
      expect(lateMs).toEqual([0]);
      expect(sim.nowMs).toBeLessThan(30.31 * DAY);
    }));

  test("an alarm survives a partition and the crash of every host but one", () =>
    run(async (sim, [a, b, c]) => {
      const { lateMs, reminder } = hostReminder(sim, sim.objects, true);
      await reminder.begin(10 * DAY, 3);
      for (const fault of [() => sim.partition([a], [b, c]), () => sim.kill(a), () => sim.kill(b)]) {
        fault();
        await sim.sleep(11 * DAY);
      }
      expect(lateMs).toEqual([0, 0, 0]);
    }));

  test("a stored alarm follows the wall clocks", () =>
    run(async (sim) => {
      const { lateMs, reminder } = hostReminder(sim, sim.objects);
      await reminder.begin(10 * DAY, 1);
      await sim.sleep(DAY);
      for (const node of sim.nodes) sim.skew(node, -DAY);
      await sim.sleep(20 * DAY);
      expect(lateMs).toEqual([expect.closeTo(DAY, -1)]);
    }));

  test("an alarm from an earlier simulation rings on time", async () => {
    const store = memoryObjects();
    await run((sim) => hostReminder(sim, store).reminder.begin(DAY, 1));
    await run(async (sim) => {
      const { lateMs } = hostReminder(sim, store);
      await sim.sleep(2 * DAY);
      expect(lateMs).toEqual([0]);
    });
  });
});

describe("a cluster in skipped time", () => {
  test("users' timers and dates count skipped time", () =>
    run(async (sim, [a]) => {
      const sinceMs = Date.now();
      const hours: number[] = [];
      const note = (): void => void hours.push(Math.round((Date.now() - sinceMs) / HOUR));
      await a.call(
        a.spawn(() => void setInterval(note, DAY)),
        "start",
      );
      await new Promise((resolve) => setTimeout(resolve, 3.5 * DAY));
      sim.kill(a);
      await sim.sleep(30 * DAY);
      expect(hours).toEqual([24, 48, 72]);
    }));

  test("an idle object stops after idleMs", () =>
    run(async (sim, [a]) => {
      const stops: number[] = [];
      const Idle = defineObject("idle", {
        idleMs: DAY,
        state: () => 0,
        calls: { use() {} },
        onStop: () => void stops.push(Math.floor(sim.nowMs / HOUR)),
      });
      a.host(Idle, { store: sim.objects });
      await a.object(Idle, "one").use();
      await sim.sleep(30 * DAY);
      expect(stops).toEqual([24]);
    }));

  test.each([false, true])("a singleton moves only after a crash (strict: %s)", async (strict) => {
    const warnings = await run(async (sim) => {
      const starts: { name: string; minute: number }[] = [];
      for (const node of sim.nodes)
        node.singleton(
          "job",
          () => void starts.push({ name: node.name, minute: Math.floor(sim.nowMs / MINUTE) }),
          { strict },
        );
      await sim.sleep(60 * DAY);
      sim.kill(starts[0]?.name ?? "");
      await sim.sleep(DAY);
      expect(starts.map(({ minute }) => minute * MINUTE)).toEqual([0, 60 * DAY]);
    });
    expect(warnings).toEqual([]);
  });

  test("a strict name is held until its servers are cut off", () =>
    run(async (sim, [a, b]) => {
      const lease = await a.strictNames.register("lock", a.spawn());
      b.strictNames.watch("lock");
      const sinceMs = sim.nowMs;
      const waiting = b.strictNames.register("lock", b.spawn(), { wait: true, timeoutMs: 20 * DAY });
      await expect(waiting).rejects.toMatchObject({ code: "TIMEOUT" });
      expect(sim.nowMs - sinceMs).toBeCloseTo(20 * DAY, -1);
      expect(lease.isHeld()).toBe(true);
      for (const server of sim.leases.servers) sim.leases.cut(server, a.id);
      await sim.sleep(DAY);
      expect(lease.isHeld()).toBe(false);
    }));

  test("failure detection gets its configured time", () =>
    run(
      async (sim, [a, b]) => {
        await sim.sleep(DAY);
        sim.pause(b);
        await sim.sleep(DAY);
        expect(a.nodes()).toHaveLength(2);
        sim.resume(b);
        await sim.sleep(DAY);
        expect(a.nodes().map(({ state }) => state)).toEqual(["up", "up", "up"]);
      },
      { options: { failureDetection: { deadAfterMs: 2 * MINUTE } } },
    ));

  test.each(["process", "object", "service"] as const)(
    "long calls to a hanging %s time out on time",
    async (kind) => {
      await run(async (sim, [a, b]) => {
        const hang = (): Promise<void> => new Promise(() => {});
        const Type = defineObject("hangs", { state: () => 0, calls: { hang } });
        const Service = defineService("hangs", { calls: { hang } });
        b.host(Type, { store: sim.objects });
        b.serve(Service);
        const { pid } = b.spawn(hang);
        await sim.settle();
        const options = { timeoutMs: 20 * DAY };
        const call = {
          process: () => a.call(pid, "", options),
          object: () => a.object(Type, "one", options).hang(),
          service: () => a.service(Service, options).hang(),
        }[kind];
        const sinceMs = sim.nowMs;
        await Promise.all([
          expect(call()).rejects.toThrow("timed out"),
          expect(call()).rejects.toThrow("still running"),
        ]);
        expect(sim.nowMs - sinceMs).toBeCloseTo(20 * DAY);
      });
    },
  );

  test("a call that arrives too late after a skip is not started", () =>
    run(async (sim, [a, b]) => {
      const started: unknown[] = [];
      const { pid } = b.spawn((message) => void started.push(message));
      await sim.sleep(DAY);
      sim.clog(a, b, 2_000);
      await expect(a.call(pid, "late", { timeoutMs: 1_000 })).rejects.toMatchObject({ code: "TIMEOUT" });
      await a.call(pid, "in time");
      expect(started).toEqual(["in time"]);
    }));

  test("a run of under ten minutes plays every heartbeat", () =>
    run(
      async (sim, [a]) => {
        await sim.sleep(9 * MINUTE);
        expect(a.stats().cluster["membership.beats"]).toBeGreaterThan(500);
      },
      { nodes: 1 },
    ));
});
