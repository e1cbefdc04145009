import { once } from "node:events";
import { createServer } from "node:http";
import { Server } from "socket.io";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { WebSocket } from "ws";
import { createChannels } from "../../../src/channels.ts";
import { connect } from "../../../src/channels-client.ts";
import {
  type ClusterNode,
  defineObject,
  defineService,
  memoryObjects,
  type ObjectStore,
} from "../../../src/index.ts";
import { createAdapter } from "../../../src/socket-io.ts";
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
  return { lateMs, Reminder, reminder: (sim.nodes as Nodes)[0].object(Reminder, "one") };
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

  test("an alarm that came due while no host ran rings once when a host starts", () =>
    run(async (sim, nodes) => {
      const { lateMs, reminder, Reminder } = hostReminder(sim, sim.objects);
      await reminder.begin(DAY, 1);
      for (const node of nodes) sim.kill(node);
      await sim.sleep(3 * DAY);
      expect(lateMs).toEqual([]);
      (await sim.restart(nodes[0])).host(Reminder, { store: sim.objects });
      await sim.sleep(DAY);
      expect(lateMs.map((ms) => Math.round(ms / MINUTE))).toEqual([(2 * DAY) / MINUTE]);
    }));

  test("an onAlarm that keeps throwing is still retried once an hour after days", () =>
    run(async (sim, [a]) => {
      const times: number[] = [];
      const Failing = defineObject("failing", {
        state: () => 0,
        calls: { begin: (self) => self.alarm(0) },
        onAlarm() {
          times.push(sim.nowMs);
          throw new Error("failed");
        },
      });
      a.host(Failing, { store: sim.objects });
      await a.object(Failing, "one").begin();
      await sim.sleep(2 * DAY);
      const before = times.length;
      await sim.sleep(DAY);
      expect(times.length - before).toBe(24);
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

  test.each([
    ["sim.objects", (sim: Simulation) => sim.objects],
    ["a user's store", minimalStore],
  ])("an alarm that is written directly into %s rings on time", async (_, storeOf) => {
    const backup = minimalStore();
    const save = vi.spyOn(backup, "save");
    await run((sim) => hostReminder(sim, backup).reminder.begin(10 * DAY, 1));
    const [id, , , record] = save.mock.lastCall ?? expect.unreachable();
    await run(async (sim) => {
      const store: ObjectStore = storeOf(sim);
      const { lateMs } = hostReminder(sim, store);
      await sim.sleep(DAY);
      const claimed = await store.claim(id, undefined);
      if (claimed !== "superseded") await store.save(id, claimed.turn, 1, record);
      await sim.sleep(30 * DAY);
      expect(lateMs).toEqual([0]);
    });
  });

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
    expect(warnings).toEqual(Array(2).fill(expect.stringContaining("A node was lost")));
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

describe("listeners in skipped time", () => {
  const Counter = defineObject("counter", {
    state: () => ({ count: 0 }),
    calls: { add: (self) => ++self.state.count, addIn: (self, ms: number) => self.alarm(ms) },
    reads: { count: ({ count }) => count },
    onAlarm: (self) => void ++self.state.count,
  });

  function serveChannels(sim: Simulation, node: ClusterNode) {
    node.host(Counter, { store: sim.objects });
    return createChannels(node, { connect: () => ({ id: "ann" }) })
      .live("counter:*", Counter, { join: () => true, read: "count" })
      .channel("room:*", { join: () => true, history: true, presence: true })
      .attach(createServer().listen(3000));
  }

  test.each([true, false])("watches stay live for months (store: %s)", async (hasStore) => {
    const warnings = await run(async (sim, [a, b]) => {
      a.host(Counter, hasStore ? { store: sim.objects } : {});
      await a.object(Counter, "one").addIn(30 * DAY);
      const sinceMs = sim.nowMs;
      const watches = [a, b].map(async (node) => {
        const seen = [];
        for await (const { status, value } of node.watch(Counter, "one", "count"))
          if (seen.push(`${status} ${value} ${Math.round((sim.nowMs - sinceMs) / 1_000) / 86_400}`) === 3)
            break;
        return seen;
      });
      await sim.sleep(60 * DAY);
      await a.object(Counter, "one").add();
      for (const seen of watches) expect(await seen).toEqual(["live 0 0", "live 1 30", "live 2 60"]);
    });
    expect(warnings).toEqual([]);
  });

  test("a stream waits a month for its writer, and for its reader", async () => {
    const warnings = await run(async (sim, [a, b]) => {
      const Slow = defineService("slow", {
        streams: {
          async *months() {
            for (const month of [1, 2, 3]) yield await sim.sleep(30 * DAY).then(() => month);
          },
        },
      });
      a.serve(Slow);
      for (const node of [a, b]) {
        const months = [];
        for await (const month of node.service(Slow).months())
          if (months.push(month) === 1) await sim.sleep(90 * DAY);
        expect(months).toEqual([1, 2, 3]);
      }
      expect(sim.nowMs / DAY).toBeCloseTo(240, 3);
    });
    expect(warnings).toEqual([]);
  });

  test.each([
    ["a WebSocket", WebSocket],
    ["long polling", undefined],
  ])("a channel client stays connected for a month with %s", async (_, transport) => {
    vi.stubGlobal("WebSocket", transport);
    onTestFinished(() => void vi.unstubAllGlobals());
    const warnings = await run(async (sim, [a]) => {
      const app = serveChannels(sim, a);
      const token = vi.fn(() => "ann");
      const client = connect<typeof app>("http://localhost:3000/socket", { token });
      const seen: unknown[] = [];
      client.channel("room:1").subscribe(() => {});
      client
        .live("counter:one")
        .subscribe(({ status, value }) => seen.push([status, value, Math.floor(sim.nowMs / HOUR)]));
      await a.object(Counter, "one").addIn(30 * DAY);
      for (let day = 0; day < 40; day += 1) await sim.sleep(DAY);
      expect(seen.slice(-2)).toEqual([
        ["live", 0, 0],
        ["live", 1, 720],
      ]);
      expect(token).toHaveBeenCalledOnce();
      client.close();
    });
    expect(warnings).toEqual([]);
  });

  test("a WebSocket without heartbeats is still closed on time", () =>
    run(async (sim, [a]) => {
      serveChannels(sim, a);
      await sim.sleep(DAY);
      const socket = new WebSocket("ws://localhost:3000/socket/websocket?vsn=2.0.0");
      await Promise.race([once(socket, "close"), sim.sleep(DAY)]);
      expect(Math.round((sim.nowMs - DAY) / MINUTE)).toBe(1);
    }));
});

test("a month with Socket.IO servers is skipped, and a lost emit is still resent at once", () =>
  run(async (sim, [a, b]) => {
    const serverOf = (node: ClusterNode) =>
      new Server({ adapter: createAdapter(node), connectionStateRecovery: {} });
    const [sender, receiver] = [serverOf(a), serverOf(b)];
    const heardAtMs: number[] = [];
    receiver.on("news", () => heardAtMs.push(sim.nowMs));
    sender.emit("hello");
    await sim.sleep(30 * DAY);
    const sentAtMs = sim.nowMs;
    // A fault of the simulation would itself delay the next skip.
    vi.spyOn(a, "send").mockImplementationOnce(() => undefined);
    sender.serverSideEmit("news");
    await sim.sleep(DAY);
    expect(heardAtMs.map((atMs) => atMs - sentAtMs < 1_000)).toEqual([true]);
  }));
