import { describe, expect, expectTypeOf, test } from "vitest";
import { groupOf } from "../../../../src/features/singleton/singleton-group.ts";
import {
  type ClusterNode,
  defineNames,
  type SingletonOptions,
  type SingletonRole,
  type Started,
} from "../../../../src/index.ts";
import { jobStatsOf } from "../../../../src/kernel/telemetry/job-stats.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../../src/testing.ts";

type Start = (role: SingletonRole<string>) => Started<string>;
type Workload = (sim: Simulation, nodes: [ClusterNode, ClusterNode], warnings: string[]) => Promise<void>;

async function run(workload: Workload, options: Partial<SimulateOptions> = {}) {
  const warnings: string[] = [];
  const warn = (_details: object, message: string) => void warnings.push(message);
  await simulate({
    seed: "1",
    nodes: 1,
    options: { logger: { debug() {}, info() {}, warn, error: warn } },
    ...options,
    workload: (sim) => workload(sim, [...sim.nodes] as [ClusterNode, ClusterNode], warnings),
  });
}

const sleep = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms));

function refuse(): never {
  throw new Error("refused");
}

/** A job whose first run fails with the state "first", and whose second run is `second`. */
function restarting(second: Start) {
  const handed: (string | undefined)[] = [];
  const start: Start = (role) => {
    if (handed.push(role.handed) > 2) return undefined;
    role.fail("closed");
    return handed.length === 1 ? { stop: () => "first" } : second(role);
  };
  return { handed, start };
}

describe.each([false, true])("with strict: %s", (strict) => {
  test.each([
    ["awaited", 9_000, "second"],
    ["abandoned", 15_000, "first"],
  ])("J9: after fail(), start is %s if it takes %i ms", (outcome, ms, state) =>
    run(async (sim, [node], warnings) => {
      let stops = 0;
      const { handed, start } = restarting(async () => {
        await sleep(ms);
        return {
          stop: () => {
            stops += 1;
            return "second";
          },
        };
      });
      node.singleton("job", start, strict ? { strict, abandonStartMs: 10_000 } : {});
      await sim.eventually(() => handed.length === 2);
      expect(warnings.filter((text) => text.includes("has called fail()"))).toHaveLength(2);
      await sim.sleep(16_000);
      expect([handed, stops]).toEqual([[undefined, "first", state], 1]);
      expect(warnings.some((text) => text.includes("abandoned"))).toBe(outcome === "abandoned");
    }),
  );

  test("J9: limits.singletonMs gives a failed start more time", () =>
    run(
      async (sim, [node]) => {
        const { handed, start } = restarting(() => sleep(15_000).then(() => ({ stop: () => "second" })));
        node.singleton("job", start, { strict });
        await sim.sleep(20_000);
        expect(handed).toEqual([undefined, "first", "second"]);
      },
      { options: { limits: { singletonMs: 20_000 } } },
    ));

  test("S3: a drain hands over to a node in a long backoff", () =>
    run(
      async (sim, [a, b]) => {
        const handed: unknown[] = [];
        b.singleton("job", (role) => (handed.push(role.handed) <= 6 ? refuse() : undefined), { strict });
        await sim.eventually(() => handed.length === 6);
        await a.singleton("job", () => ({ stop: () => "state" }), { strict }).ready();
        await a.drain();
        await sim.eventually(() => handed.length === 7);
        expect(handed[6]).toBe("state");
      },
      { nodes: 2 },
    ));

  test("a job that fails slowly leaves its node", () =>
    run(
      async (sim, [a, b]) => {
        await a.singleton("job", ({ fail }) => void setTimeout(fail, 11_000), { strict }).ready();
        const healthy = b.singleton("job", () => {}, { strict });
        await sim.sleep(15_000);
        expect(healthy.runsHere).toBe(true);
      },
      { nodes: 2 },
    ));

  test("states survive failed starts on a slow network", () =>
    run(
      async (sim, nodes) => {
        const keys = [..."abcdefgh"];
        const roles: SingletonRole<string>[] = [];
        let isUp = true;
        let starts = 0;
        const start: Start = async (role) => {
          await sleep((++starts * 370) % 1_000);
          if (!isUp) refuse();
          roles.push(role);
          return { stop: () => "state" };
        };
        for (const node of nodes) for (const key of keys) node.singleton(key, start, { strict });
        await sim.sleep(15_000);
        isUp = false;
        for (const { fail } of roles.splice(0)) fail("closed");
        await sim.sleep(12_000);
        isUp = true;
        await sim.eventually(() => roles.length === keys.length);
        expect(roles.map(({ handed }) => handed)).toEqual(keys.map(() => "state"));
      },
      { nodes: 2, delayMs: [100, 300] },
    ));
});

describe.each(["singleton", "singletons"])("with node.%s", (method) => {
  const open = (node: ClusterNode, start: Start, options: SingletonOptions) =>
    method === "singleton"
      ? node.singleton("job", start, options)
      : node.singletons("job", start, { ...options, keys: ["a"] });

  test.each([{ strict: true }, { abandonStartMs: Number.POSITIVE_INFINITY }])(
    "J9: with %o, a slow start after fail() keeps the job, and warns",
    (options) =>
      run(
        async (sim, nodes, warnings) => {
          const { handed, start } = restarting(() => sleep(40_000).then(() => ({ stop: () => "second" })));
          for (const node of nodes) open(node, start, options);
          await sim.eventually(() => handed.length === 2);
          await sim.sleep(39_000);
          expect(handed).toHaveLength(2);
          expect(warnings.filter((text) => text.includes("or set abandonStartMs"))).toHaveLength(1);
          await sim.eventually(() => handed.length === 3);
          expect(handed[2]).toBe("second");
        },
        { nodes: 2 },
      ),
  );

  test("J9: abandonStartMs restarts a strict job whose start hangs after fail()", () =>
    run(async (sim, [node]) => {
      const { handed, start } = restarting(() => new Promise(() => {}));
      open(node, start, { strict: true, abandonStartMs: 500 });
      await sim.eventually(() => handed.length === 2);
      await sim.sleep(3_000);
      expect(handed).toEqual([undefined, "first", "first"]);
    }));

  test("abandonStartMs also applies to a fail() that follows the abort", () =>
    run(
      async (sim, [a, b]) => {
        const options = { strict: true, abandonStartMs: 500 };
        let starts = 0;
        // The abort closes a connection, whose listener calls `fail`, and for which `start` still waits.
        const start: Start = ({ fail, signal }) => {
          starts += 1;
          return starts > 1 ? undefined : new Promise(() => signal.addEventListener("abort", fail));
        };
        const first = open(a, start, options);
        await sim.eventually(() => starts === 1);
        open(b, start, options);
        void first.leave();
        await sim.sleep(15_000);
        expect(starts).toBe(2);
      },
      { nodes: 2 },
    ));

  describe.each<[string, Start]>([
    ["throws", refuse],
    ["calls fail()", ({ fail }) => fail("expired")],
    [
      "calls fail(), and returns it",
      ({ fail }) => {
        fail("expired");
        return () => "old";
      },
    ],
    ["hangs after fail()", ({ fail }) => new Promise(() => fail("expired"))],
  ])("if start %s whenever it gets a state", (_how, withState) =>
    test.each([
      [1, false],
      [2, false],
      [2, true],
    ])("the job stays down until the advised deploy (nodes: %i, strict: %s)", (count, strict) =>
      run(
        async (sim, nodes, warnings) => {
          const options = { strict, abandonStartMs: 10_000 };
          const handed: unknown[] = [];
          const start: Start = (role) => {
            if (handed.push(role.handed) > 1) return role.handed === undefined ? undefined : withState(role);
            role.fail("closed");
            return () => "old";
          };
          for (const node of nodes) open(node, start, options);
          await sim.sleep(300_000);
          expect([...new Set(handed.slice(1))]).toEqual(["old"]);
          expect(handed.length).toBeGreaterThan(8);
          const failures = warnings.filter((text) => /could not start|has called fail/.test(text));
          const hasAdvice = failures.map((text) =>
            text.includes("deploy a start that converts or ignores it"),
          );
          expect([hasAdvice[0], ...new Set(hasAdvice.slice(1))]).toEqual([false, true]);

          const converted: unknown[] = [];
          const convert: Start = (role) => {
            converted.push(role.handed);
            return () => "new";
          };
          for (const old of nodes) {
            open(await sim.start(`new-${old.name}`), convert, options);
            await sim.settle();
            await old.drain();
          }
          await sim.sleep(65_000);
          expect(converted[0]).toBe("old");
          expect(converted.slice(1).filter((state) => state !== "new")).toEqual([]);
        },
        { nodes: count },
      ),
    ),
  );

  test("each failed start counts as a restart", () =>
    run(async (sim, [node]) => {
      let starts = 0;
      const start: Start = ({ fail, handed }) => {
        if (++starts === 1) fail("closed");
        return handed === undefined ? () => "old" : refuse();
      };
      open(node, start, {});
      await sim.sleep(200_000);
      expect([...jobStatsOf(node).values()].map(({ restarts }) => restarts)).toEqual([starts]);
    }));

  describe.each<[string, Start]>([
    ["throws", refuse],
    ["calls fail()", ({ fail }) => fail("down")],
    [
      "calls fail(), and returns what it got",
      ({ fail, handed = "initial" }) => {
        fail("down");
        return () => handed;
      },
    ],
  ])("in an outage in which start %s", (_how, inOutage) =>
    test.each([
      [1, false],
      [3, false],
      [2, true],
    ])("the handed state is kept, and the job backs off (nodes: %i, strict: %s)", (count, strict) =>
      run(
        async (sim, nodes) => {
          const failed: unknown[] = [];
          const roles: SingletonRole<string>[] = [];
          let isUp = true;
          const start: Start = (role) => {
            (isUp ? roles : failed).push(isUp ? role : role.handed);
            return isUp ? () => "old" : inOutage(role);
          };
          for (const node of nodes) open(node, start, { strict });
          await sim.eventually(() => roles.length === 1);
          isUp = false;
          roles[0]?.fail("down");
          await sim.sleep(200_000);
          isUp = true;
          await sim.sleep(65_000);
          expect(roles.map(({ handed }) => handed)).toEqual([undefined, "old"]);
          expect([...new Set(failed)]).toEqual(["old"]);
          expect(failed.length).toBeLessThan(20 * count);
        },
        { nodes: count },
      ),
    ),
  );

  test.each([
    [100, 0, "open open close close open"],
    [100, 3_000, "open close open close open"],
    [Number.POSITIVE_INFINITY, 0, "open close open"],
  ])(
    "a late stop leaves a shared client open (abandonStartMs: %d, start: %i ms)",
    (abandonStartMs, startMs, expected) =>
      run(async (sim, [node]) => {
        const events: string[] = [];
        let starts = 0;
        const start: Start = async ({ fail }) => {
          const isFirst = ++starts === 1;
          if (isFirst) fail("closed");
          if (isFirst && startMs === 0) events.push("open");
          await sleep(isFirst ? 3_000 : startMs);
          if (!isFirst || startMs > 0) events.push("open");
          return () => String(events.push("close"));
        };
        open(node, start, { abandonStartMs });
        await sim.sleep(30_000);
        expect(events.join(" ")).toBe(expected);
      }),
  );

  test.each([
    ["drain", false, "left"],
    ["fail", false, "failed"],
    ["unregister", false, "lost"],
    ["pause", true, "lost"],
    ["stop", false, "stopped"],
    ["stop", true, "stopped"],
  ] as const)("after %s with strict: %s, stop runs once with %s", (how, strict, expected) =>
    run(async (sim, [node]) => {
      const roles: SingletonRole<string>[] = [];
      const reasons: string[] = [];
      const start: Start = (role) => {
        roles.push(role);
        return { handle: () => new Promise(() => {}), stop: (why) => String(reasons.push(why)) };
      };
      open(node, start, { strict });
      await sim.eventually(() => roles.length === 1);
      const name = method === "singleton" ? "job" : "job:a";
      if (how === "stop") node.send(strict ? { strictName: name } : { name }, "hang");
      await sim.sleep(100);
      if (how === "fail") roles[0]?.fail();
      else if (how === "unregister") await node.names.unregister(name);
      else if (how === "pause") {
        sim.pause(node);
        await sim.sleep(20_000);
        sim.resume(node);
      } else {
        await node[how]();
        expect(reasons).toEqual([expected]);
      }
      await sim.sleep(20_000);
      expect(reasons).toEqual([expected]);
      if (expected === "lost") expect(roles.map(({ handed }) => handed)).toEqual([undefined, undefined]);
    }),
  );

  test("a healthy job that moves during start logs no warning", () =>
    run(async (sim, [node], warnings) => {
      const handed: unknown[] = [];
      const start: Start = async (role) => {
        if (handed.push(role.handed) === 1) return () => "state";
        await sleep(2_000);
        return undefined;
      };
      for (const runs of [1, 2, 3]) {
        open(node, start, { replace: true });
        await sim.eventually(() => handed.length === runs);
      }
      expect([handed, warnings]).toEqual([[undefined, "state", "state"], []]);
    }));

  test.each([-1, Number.NaN, "10"])("abandonStartMs: %o is refused", (abandonStartMs) =>
    run(async (_, [node]) => {
      expect(() => open(node, refuse, { abandonStartMs } as SingletonOptions)).toThrow("abandonStartMs is");
    }),
  );
});

test.each<[string, Start]>([
  ["nothing", () => undefined],
  ["a stop that throws", () => refuse],
])("a failed start that returns %s passes its state on", (_, second) =>
  run(async (sim, [node]) => {
    const { handed, start } = restarting(second);
    node.singleton("job", start);
    await sim.sleep(4_000);
    expect(handed).toEqual([undefined, "first", "first"]);
  }),
);

test("X3: stopping a node ends the wait for a successor", () =>
  run(async (sim, [node], warnings) => {
    const job = node.singleton("job", () => () => "state");
    await job.ready();
    // This looks like a candidate, but never asks for the name.
    node.groups.join(
      groupOf("job"),
      node.spawn(() => {}),
      { meta: { strict: false, runs: false, hands: false } },
    );
    const left = job.leave().then(() => "left");
    const outcome = () => Promise.race([left, sim.sleep(500).then(() => "waits")]);
    expect(await outcome()).toBe("waits");
    await node.stop();
    expect(await outcome()).toBe("left");
    expect(warnings).toEqual([]);
  }));

test("states that queue on a slow link all arrive", () =>
  run(
    async (sim, [a, b]) => {
      const names = [..."abcdefghijklmnopqrstuvwxyz"];
      const lengths: unknown[] = [];
      const jobs = names.map((name) => a.singleton(name, () => () => "x".repeat(20_000)));
      await sim.sleep(2_000);
      for (const name of names) b.singleton<string>(name, ({ handed }) => void lengths.push(handed?.length));
      await sim.sleep(2_000);
      await Promise.all(jobs.map((job) => job.leave()));
      await sim.eventually(() => lengths.length === names.length);
      expect(lengths).toEqual(names.map(() => 20_000));
    },
    { nodes: 2, delayMs: [1, 2], bytesPerSecond: 64_000 },
  ));

test("jobs that fail together retry at different times within the backoff", () =>
  run(async (sim, [node]) => {
    const delays: number[] = [];
    for (const name of "abcdefgh") {
      let failedAtMs: number | undefined;
      node.singleton(name, () => {
        if (failedAtMs !== undefined) return void delays.push(Date.now() - failedAtMs);
        failedAtMs = Date.now();
        return refuse();
      });
    }
    await sim.sleep(2_000);
    expect(delays.filter((ms) => ms >= 750 && ms <= 1_010)).toHaveLength(8);
    expect(Math.max(...delays) - Math.min(...delays)).toBeGreaterThan(50);
  }));

test("a named function that returns nothing compiles as start", () =>
  run(async (_sim, [node], warnings) => {
    async function start() {}
    function startAtOnce() {}
    await node.singleton("a", start).ready();
    node.singleton<number>("b", startAtOnce);
    node.singletons("c", start, { keys: [] });
    node.singletons(defineNames("d"), start, { keys: [] });
    const stateOf = <T>(_start: Parameters<typeof node.singleton<T>>[1]): T[] => [];
    expectTypeOf(stateOf(async () => ({ stop: async () => 1 }))).toEqualTypeOf<number[]>();
    expectTypeOf(stateOf(() => () => "state")).toEqualTypeOf<string[]>();
    expect(warnings).toEqual([]);
  }));
