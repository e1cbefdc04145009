import { AsyncLocalStorage } from "node:async_hooks";
import {
  getRandomValues,
  pbkdf2,
  pbkdf2Sync,
  randomBytes,
  randomFill,
  randomFillSync,
  randomInt,
  randomUUID,
} from "node:crypto";
import { lookup } from "node:dns/promises";
import { getEventListeners } from "node:events";
import { mkdtemp, readFile, rm } from "node:fs/promises";
import { Server } from "node:net";
import { tmpdir } from "node:os";
import { setTimeout as namedTimeout } from "node:timers";
import {
  setTimeout as delay,
  setInterval as every,
  setImmediate as nextTurn,
  scheduler,
} from "node:timers/promises";
import { promisify } from "node:util";
import { runInThisContext } from "node:vm";
import { gzip } from "node:zlib";
import { describe, expect, test, vi } from "vitest";
import {
  type ClusterNode,
  createPubSub,
  defineObject,
  defineService,
  fileObjects,
  startNode,
} from "../../../src/index.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";

const DAY_MS = 86_400_000;
/** References from before any simulation. */
const early = { sleep: promisify(setTimeout), setTimeout, setInterval, clearTimeout, date: new Date(0) };
const year = (): number => new Date().getUTCFullYear();
const aborted = (signal: AbortSignal) => new Promise((done) => signal.addEventListener("abort", done));

async function inSimulation(
  work: (sim: Simulation, node: ClusterNode) => unknown,
  seed = "1",
): Promise<void> {
  await simulate({ seed, nodes: 1, workload: async (sim) => void (await work(sim, sim.pick(sim.nodes))) });
}

describe("time in a simulation", () => {
  test.each<[string, (ms: number) => unknown]>([
    ["setTimeout", (ms) => new Promise((done) => setTimeout(done, ms))],
    ["setInterval", (ms) => new Promise((done) => setInterval(done, ms))],
    ["node:timers", (ms) => new Promise((done) => namedTimeout(done, ms))],
    ["node:timers/promises", (ms) => delay(ms)],
    ["an interval iterator", (ms) => every(ms)[Symbol.asyncIterator]().next()],
    ["scheduler.wait", (ms) => scheduler.wait(ms)],
    ["promisify", (ms) => promisify(setTimeout)(ms)],
    ["promisify before the simulation", (ms) => early.sleep(ms)],
    ["AbortSignal.timeout", (ms) => aborted(AbortSignal.timeout(ms))],
    [
      "a package",
      runInThisContext("(ms) => new Promise((done) => setTimeout(done, ms))", "/node_modules/a.js"),
    ],
  ])("all clocks advance by exactly the delay: %s", (_, wait) =>
    inSimulation(async () => {
      const read = () => [Date.now(), new Date().setUTCFullYear(2023), performance.now()];
      const [before, time, ns, seconds] = [
        read(),
        process.hrtime(),
        process.hrtime.bigint(),
        process.uptime(),
      ];
      await wait(2_500);
      expect(read()).toEqual(before.map((ms) => ms + 2_500));
      expect([process.hrtime(time), process.hrtime.bigint() - ns]).toEqual([[2, 5e8], 2_500_000_000n]);
      expect(process.uptime() - seconds).toBeCloseTo(2.5);
    }),
  );

  test("dates are ordinary dates, in 2023", () =>
    inSimulation(() => {
      class Stamp extends Date {}
      const format = new Intl.DateTimeFormat("en", { year: "numeric", timeZone: "UTC" });
      for (const text of [Date(), String(new Stamp()), format.format(), format.formatToParts()[0]?.value])
        expect(text).toContain("2023");
      expect(format.format(0)).toBe("1970");
      expect(new Stamp()).toBeInstanceOf(Stamp);
      expect(early.date).toBeInstanceOf(Date);
      expect(early.date.constructor).toBe(Date);
      expect(structuredClone(new Date(0))).toStrictEqual(early.date);
      expect(Math.floor(performance.timeOrigin + performance.now())).toBe(Date.now());
    }));

  test.each([
    ["current", globalThis],
    ["earlier", early],
  ])("timers can be refreshed and cleared, through %s references", (_, timers) =>
    inSimulation(async () => {
      const [seen, startMs] = [[] as string[], Date.now()];
      const note = (what: string) => seen.push(`${what} ${Date.now() - startMs}`);
      const refreshed = timers.setTimeout(note, 10, "refreshed").unref();
      const interval: NodeJS.Timeout = timers.setInterval(
        () => note("tick") > 3 && clearInterval(interval),
        3,
      );
      timers.setTimeout(note, 0, "soon");
      setImmediate(note, "immediate");
      clearTimeout(Number(timers.setTimeout(note, 1, "by number")));
      timers.clearTimeout(setTimeout(note, 1, "by object"));
      clearImmediate(setImmediate(note, "cleared"));
      clearTimeout(undefined);
      await delay(5);
      expect(refreshed.refresh().hasRef()).toBe(false);
      await delay(20);
      refreshed.refresh();
      await delay(20);
      expect(seen).toEqual(["immediate 0", "soon 1", "tick 3", "tick 6", "refreshed 15", "refreshed 35"]);
    }),
  );

  test("signals abort waits, and keep no listener", () =>
    inSimulation(async () => {
      const signal = AbortSignal.timeout(35);
      const error = { name: "AbortError", code: "ABORT_ERR", cause: { name: "TimeoutError" } };
      const seen = [await delay(1, "a", { signal }), await nextTurn("b", { signal })];
      expect(getEventListeners(signal, "abort")).toEqual([]);
      const iterate = async () => {
        for await (const value of every(10, "c", { signal })) seen.push(value);
      };
      await Promise.all(
        [delay(99, 0, { signal }), iterate()].map((wait) => expect(wait).rejects.toMatchObject(error)),
      );
      await expect(delay(1, 0, { signal })).rejects.toMatchObject(error);
      expect(seen.join("")).toBe("abccc");
    }));

  test("timers keep the async context, and handlers get none", async () => {
    const storage = new AsyncLocalStorage<string>();
    const read = () => new Promise((done) => setTimeout(() => setImmediate(() => done(storage.getStore()))));
    await inSimulation(async (_, node) => {
      const reads = [read, read, () => node.call(node.spawn(read), 0)].map((each, index) =>
        storage.run(`s${index}`, each),
      );
      expect(await Promise.all(reads)).toEqual(["s0", "s1", undefined]);
    }).finally(() => storage.disable());
  });

  test("a loop that polls with immediates lets time pass", () =>
    inSimulation(async () => {
      for (const signal = AbortSignal.timeout(50); !signal.aborted; ) await scheduler.yield();
    }));

  test("a loop that spins on the clock fails the seed", async () => {
    const spin = () => {
      for (const startMs = Date.now(); Date.now() === startMs; );
    };
    await expect(inSimulation(spin)).rejects.toThrow("await a timer in the loop");
  });

  test("files, imports and cryptography take no virtual time", () =>
    inSimulation(async (sim) => {
      const { nowMs } = sim;
      await readFile("package.json");
      await import("../../../examples/resolver-under-test/carts.ts");
      pbkdf2Sync("a", "b", 1, 8, "sha256");
      await promisify(pbkdf2)("a", "b", 1_000, 8, "sha256");
      await crypto.subtle.digest("SHA-256", new Uint8Array(1));
      expect(sim.nowMs).toBe(nowMs);
    }));
});

describe("randomness in a simulation", () => {
  test("every source depends only on the seed", async () => {
    const draw = async (seed: string): Promise<string[]> => {
      const drawn: unknown[] = [];
      await inSimulation(async (_, node) => {
        drawn.push(
          randomUUID(),
          crypto.randomUUID(),
          await node.call(
            node.spawn(() => randomUUID()),
            0,
          ),
        );
        for (const id of drawn)
          expect(id).toMatch(/^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/);
        drawn.push(
          Reflect.get(Math, "random")(),
          randomInt(2 ** 40),
          randomBytes(8),
          await promisify(randomBytes)(8),
        );
        drawn.push(crypto.getRandomValues(new Uint32Array(2)), getRandomValues(new Uint32Array(2)));
        drawn.push(await promisify(randomFill)(Buffer.alloc(8)));
      }, seed);
      return drawn.map((value) => JSON.stringify(value));
    };
    const first = await draw("a");
    expect(await draw("a")).toEqual(first);
    expect(new Set([...first, ...(await draw("b"))]).size).toBe(20);
  });

  test("ranges and errors are those of Node.js", () =>
    inSimulation(() => {
      expect(new Set(Array.from({ length: 50 }, () => randomInt(-1, 2)))).toEqual(new Set([-1, 0, 1]));
      expect([...randomFillSync(new Uint32Array(3), 1, 1)].map(Boolean)).toEqual([false, true, false]);
      for (const call of [() => randomInt(0), () => randomBytes(-1), () => AbortSignal.timeout(-1)])
        expect(call).toThrow(/out of range/);
    }));
});

describe("the code of a simulated node", () => {
  type Site = (node: ClusterNode, run: () => void, sim: Simulation) => unknown;
  const object =
    (hook: string): Site =>
    (node, run, sim) => {
      const Type = defineObject("o", {
        state: () => (hook === "state" && run()) ?? false,
        calls: { go: (self) => (hook === "call" ? run() : self.alarm(1)) },
        onStart: () => void (hook === "onStart" && run()),
        onAlarm: () => void (hook === "onAlarm" && run()),
      });
      node.host(Type, { store: sim.objects });
      return node.object(Type, "a").go();
    };
  const sites: Record<string, Site> = {
    setup() {},
    handler: (node, run) =>
      node.send(
        node.spawn(() => delay(1).then(run)),
        0,
      ),
    singleton: (node, run) =>
      node.singleton("s", () => {
        run();
        return {};
      }),
    service(node, run, sim) {
      const Type = defineService("s", { calls: { run } });
      node.serve(Type);
      return sim.pick(sim.nodes).service(Type).run();
    },
    stream(node, run) {
      const Type = defineService("s", {
        streams: {
          async *values() {
            yield 0;
            run();
          },
        },
      });
      node.serve(Type);
      return node.service(Type).values()[Symbol.asyncIterator]().next();
    },
    subscriber(node, run) {
      const topics = createPubSub(node);
      topics.subscribe("t", run);
      topics.broadcast("t", 0);
    },
    ...Object.fromEntries(
      ["state", "call", "onStart", "onAlarm"].map((hook) => [`object ${hook}`, object(hook)]),
    ),
  };

  test.each(Object.entries(sites))("timers follow a skew, a pause and a kill: %s", async (name, site) => {
    const ticks: number[] = [];
    const run = vi.fn().mockImplementationOnce(() => void setInterval(() => ticks.push(Date.now()), 100));
    const countDuring = async (fault: () => void): Promise<number> => {
      ticks.length = 0;
      fault();
      await delay(1_000);
      return ticks.length;
    };
    await simulate({
      seeds: 1,
      nodes: 2,
      setup: (node) => name === "setup" && node.name === "n1" && run(),
      async workload(sim) {
        const [node = expect.unreachable()] = sim.nodes;
        await site(node, run, sim);
        await sim.eventually(() => ticks.length > 0);
        await delay(15);
        expect(await countDuring(() => sim.skew(node, DAY_MS))).toBe(10);
        expect(Math.min(...ticks) - Date.now()).toBeGreaterThan(DAY_MS - 1_001);
        expect(await countDuring(() => sim.pause(node))).toBe(0);
        expect(await countDuring(() => sim.heal())).toBe(10);
        expect(ticks.at(-1)).toBeLessThan(Date.now());
        expect(await countDuring(() => sim.kill(node))).toBe(0);
      },
    });
  });

  test("promises run between the timers that a pause has delayed", () =>
    inSimulation(async (sim, node) => {
      const order: number[] = [];
      const start = (): void => {
        void delay(100).then(() => order.push(1));
        setTimeout(() => order.push(2), 200);
      };
      await node.call(node.spawn(start), 0);
      sim.pause(node);
      await delay(500);
      sim.resume(node);
      await delay(1);
      expect(order).toEqual([1, 2]);
    }));

  test("a restart runs setup again, and a stop ends its timers", async () => {
    const ids = new Set<string>();
    await simulate({
      seeds: 1,
      nodes: 2,
      setup: (node) => setInterval(() => ids.add(node.id), 100),
      async workload(sim) {
        const { id } = await sim.restart("n1");
        await sim.stop("n2");
        ids.clear();
        await delay(200);
        expect([...ids]).toEqual([id]);
      },
    });
  });

  test("startNode adds a simulated node", () =>
    inSimulation(async (sim, first) => {
      const options = { cluster: "shop", name: "web", secret: "a long secret" };
      const [web] = await Promise.all([startNode(options), startNode({ cluster: "shop" })]);
      await expect(startNode(options)).rejects.toMatchObject({ code: "DUPLICATE_NODE" });
      await web.stop();
      await startNode(options);
      await sim.settle();
      expect(first.nodes().map(({ name }) => name)).toEqual(["n1", "n2", "web"]);
    }));
});

describe("code outside a simulation", () => {
  test("concurrent code stays on real time", async () => {
    let begin = (): void => {};
    let outside: number | undefined;
    void new Promise<void>((resolve) => (begin = resolve))
      .then(() => delay(1))
      .then(() => (outside = year()));
    await inSimulation(async () => {
      begin();
      while (outside === undefined) await readFile("package.json");
      expect(year()).toBe(2023);
    });
    expect(outside).toBeGreaterThan(2023);
  });

  test("everything is restored, also after a failure", async () => {
    const owners = [
      Date,
      Date.prototype,
      Math,
      performance,
      crypto,
      AbortSignal,
      scheduler,
      Server.prototype,
    ];
    const snapshot = () => [
      owners.map((owner) => Object.entries(Object.getOwnPropertyDescriptors(owner))),
      [
        Date,
        setTimeout,
        clearTimeout,
        delay,
        randomUUID,
        process.hrtime,
        fetch,
        process.listeners("SIGTERM"),
      ],
    ];
    const before = snapshot();
    await expect(
      inSimulation(() => process.once("SIGTERM", () => {}) && expect.unreachable()),
    ).rejects.toThrow();
    expect(snapshot()).toEqual(before);
  });

  test("functions and timers that a run leaves behind work later", async () => {
    let onFire = (_year: number): void => {};
    let fire = async (): Promise<number> => 0;
    await inSimulation(() => {
      const Kept = Date;
      const timer = setTimeout(() => onFire(new Kept().getUTCFullYear()), 1);
      fire = () =>
        new Promise((resolve) => {
          onFire = resolve;
          timer.refresh();
        });
    });
    await inSimulation(async () => expect(await fire()).toBe(2023));
    expect(await fire()).toBeGreaterThan(2023);
  });

  test("fake timers around a simulation keep their own time", async ({ onTestFinished }) => {
    vi.useFakeTimers({ now: 5 });
    onTestFinished(() => void vi.useRealTimers());
    await inSimulation(async () =>
      expect(await new Promise((done) => setTimeout(() => done(year()), 9))).toBe(2023),
    );
    expect(Date.now()).toBe(5);
  });
});

describe("real work in a simulation", () => {
  const earlyTurn = promisify(setImmediate);

  test.each<[string, () => Promise<unknown>]>([
    ["compression", () => promisify(gzip)(Buffer.alloc(500_000))],
    ["a name lookup", () => lookup("localhost")],
    ["an earlier reference to setImmediate", () => earlyTurn()],
  ])("%s takes no virtual time", (_, work) =>
    inSimulation(async (sim) => {
      const sinceMs = sim.nowMs;
      for (let round = 0; round < 5; round += 1) await work();
      expect(sim.nowMs).toBe(sinceMs);
    }),
  );

  test("a workload's own file store keeps its states", async ({ onTestFinished }) => {
    const folder = await mkdtemp(`${tmpdir()}/rollcall-`);
    onTestFinished(() => rm(folder, { recursive: true }));
    const Counter = defineObject("counter", {
      state: () => ({ n: 0 }),
      calls: { add: (self) => ++self.state.n },
    });
    for (const count of [1, 2])
      await inSimulation(async (_, node) => {
        node.host(Counter, { store: fileObjects(folder) });
        expect(await node.object(Counter, "one").add()).toBe(count);
      });
  });

  test("a loop of real immediates lets time pass", () =>
    inSimulation(async (sim) => {
      for (const untilMs = sim.nowMs + 1_000; sim.nowMs < untilMs; ) await earlyTurn();
    }));
});
