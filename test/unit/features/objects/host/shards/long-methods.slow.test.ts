import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../../../src/testing.ts";

const sleep = (ms: number) => new Promise<void>((resolve) => setTimeout(resolve, ms));

interface Kind {
  readonly strict?: boolean;
  readonly isStored?: boolean;
  readonly hasOnStop?: boolean;
}

/** All objects share one shard. It is on `old`, and belongs to `next` once that has joined. */
async function setUp(sim: Simulation, { hasOnStop, isStored, strict = false }: Kind) {
  const [old, next, web] = sim.nodes as readonly [ClusterNode, ClusterNode, ClusterNode];
  const events: string[] = [];
  const work = async (name: string, signal: AbortSignal, ms: number): Promise<void> => {
    await new Promise<void>((resolve) => {
      const end = (): void => resolve(signal.removeEventListener("abort", end));
      signal.addEventListener("abort", end);
      setTimeout(end, ms);
    });
    events.push(`${name} ${signal.aborted ? "aborted" : "done"}`);
  };
  const define = (host: string) =>
    defineObject("job", {
      strict,
      state: () => 0,
      together: () => "all",
      calls: {
        run: (self, ms: number) => work("run", self.signal, ms).then(() => ++self.state),
        plan: (self, ms: number) => self.alarm(ms),
        where: () => host,
      },
      onStart: (self) => (self.key === "slow start" ? work("start", self.signal, 20_000) : undefined),
      async onAlarm(self) {
        await work(`alarm on ${host}`, self.signal, self.key === "loop" ? 20_000 : 0);
        if (self.key === "loop") self.alarm(0);
      },
      ...(hasOnStop && { onStop: () => sleep(3_000).then(() => void events.push("stopped")) }),
    });
  const Job = define("old");
  const store = isStored ? sim.objects : undefined;
  const oldHost = old.host(Job, { store });
  await web.object(Job, "other").where();
  return {
    ...{ events, old, oldHost, web },
    job: (key: string) => web.object(Job, key, { timeoutMs: 600_000 }),
    join: () => next.host(define("next"), { store, deployment: 1 }),
    /** Calls running and new objects from each node for `ms`, with the default timeout. Returns the hosts that answered. */
    async callOthers(ms: number, nodes = [old, next, web]): Promise<string[]> {
      const hosts = new Set<string>();
      for (const endMs = sim.nowMs + ms; sim.nowMs < endMs; await sleep(1_300)) {
        const keys = ["other", `new ${sim.nowMs}`];
        const calls = nodes.flatMap((node) => keys.map((key) => node.object(Job, key).where()));
        for (const host of await Promise.all(calls)) hosts.add(host);
      }
      return [...hosts];
    },
  };
}

async function run(kind: Kind, check: (parts: Awaited<ReturnType<typeof setUp>>) => Promise<void>) {
  await simulate({ seeds: 1, workload: async (sim) => check(await setUp(sim, kind)) });
}

test.for<Kind>([{}, { isStored: true }, { strict: true }, { strict: true, isStored: true }])(
  "a move for balance waits for overlapping methods, and serves the shard meanwhile: %o",
  (kind) =>
    run(kind, async ({ callOthers, events, job, join }) => {
      await job("timer").plan(25_000);
      const runs = [job("a").run(20_000), sleep(15_000).then(() => job("b").run(20_000))];
      join();
      expect(await callOthers(30_000)).toEqual(["old"]);
      expect(await Promise.all(runs)).toEqual([1, 1]);
      expect(events).toEqual(["run done", "alarm on old done", "run done"]);
      await sleep(500);
      expect([await job("a").where(), await job("a").run(0)]).toEqual(["next", 2]);
    }),
);

test.for([2_100, 7_000])("methods of %i ms that always overlap block no other object", (ms) =>
  run({ isStored: true }, async ({ callOthers, events, job, join }) => {
    let isRunning = true;
    const loops = [0, 1, 2, 3].map(async (index) => {
      await sleep((index * ms) / 4);
      while (isRunning) await job(`${index}`).run(ms);
    });
    join();
    await callOthers(60_000);
    isRunning = false;
    await Promise.all(loops);
    expect(new Set(events)).toEqual(new Set(["run done"]));
  }),
);

test.for([
  { objects: 2, offsetMs: 100 },
  { objects: 3, offsetMs: 3_000 },
])("a move for balance holds no calls while long methods overlap: %o", ({ objects, offsetMs }) =>
  run({ isStored: true }, async ({ job, join }) => {
    let methodMs = 9_000;
    const loops = Array.from({ length: objects }, async (_, index) => {
      await sleep(index * offsetMs);
      while (methodMs > 0) await job(`${index}`).run(methodMs);
    });
    join();
    // The first attempt does not know yet that the methods are long.
    await sleep(6_000);
    for (let calls = 0; calls < 150; calls += 1)
      expect(await Promise.race([job("other").where(), sleep(200)])).toBe(await sleep(200).then(() => "old"));
    methodMs = 600;
    await sleep(20_000);
    expect(await job("other").where()).toBe("next");
    methodMs = 0;
    await Promise.all(loops);
  }),
);

test("an alarm that repeats at once moves between two runs", () =>
  run({ strict: true, isStored: true }, async ({ events, job, join }) => {
    await job("loop").plan(0);
    join();
    await sleep(45_000);
    expect(events).toEqual(["alarm on old done", "alarm on next done"]);
  }));

test("an object with a backlog of long calls moves between two of them", () =>
  run({}, async ({ job, join }) => {
    const calls = [job("a").run(20_000), job("a").run(20_000)];
    const host = job("a").where();
    join();
    expect([await Promise.all(calls), await host]).toEqual([[1, 2], "next"]);
  }));

test("a stopped object without a store keeps its alarm while the move waits", () =>
  run({ hasOnStop: true }, async ({ events, job, join }) => {
    await job("timer").plan(60_000);
    join();
    // The objects stop after 5 s, and their slow `onStop` reopens the shard.
    await sleep(6_500);
    await job("a").run(90_000);
    expect(events).toContain("alarm on old done");
  }));

test("a drain serves the shard while it waits for overlapping long methods", () =>
  run({}, async ({ callOthers, events, job, join, old, web }) => {
    const runs = [job("a").run(40_000), sleep(35_000).then(() => job("b").run(30_000))];
    join();
    await sleep(1_000);
    await Promise.all([old.drain({ deadlineMs: 120_000 }), callOthers(70_000, [web]), ...runs]);
    expect(events).toEqual(["run done", "run done"]);
  }));

test("a move for balance waits for onStart", () =>
  run({}, async ({ events, job, join }) => {
    const started = job("slow start").where();
    await sleep(100);
    join();
    await started;
    expect([events[0], await sleep(1_000).then(() => job("other").where())]).toEqual(["start done", "next"]);
  }));

test("objects stay if the new host leaves while their move waits", () =>
  run({}, async ({ events, job, join }) => {
    const running = job("a").run(30_000);
    const host = join();
    await sleep(10_000);
    await host.close();
    await running;
    await sleep(10_000);
    expect([events, await job("a").where(), await job("a").run(0)]).toEqual([
      ["run done", "run done"],
      "old",
      2,
    ]);
  }));

test.for([
  { deadlineMs: 30_000, leftMs: 27_000, first: "run done" },
  { deadlineMs: 30_000, leftMs: 29_000, first: "run aborted" },
  { deadlineMs: 60_000, leftMs: 39_000, first: "run done", hasOnStop: true },
  { deadlineMs: 60_000, leftMs: 42_000, first: "run aborted", hasOnStop: true },
])("a drain's deadline limits the wait for a method: %o", ({ deadlineMs, first, leftMs, ...kind }) =>
  run(kind, async ({ events, job, join, old }) => {
    const running = job("a").run(10_000 + leftMs);
    join();
    await sleep(10_000);
    await old.drain({ deadlineMs });
    expect(events).toEqual([first, ...(kind.hasOnStop ? ["stopped", "stopped"] : [])]);
    expect([await running, await job("a").run(0)]).toEqual([1, 2]);
  }),
);

test("close() without a drain gives a waiting move's method 10 s", () =>
  run({}, async ({ events, job, join, oldHost }) => {
    const running = job("a").run(32_000);
    join();
    await sleep(20_000);
    await Promise.all([oldHost.close(), running]);
    expect(events).toEqual(["run aborted"]);
  }));

test.for([
  { merge: undefined, atHeal: "ac", atEnd: "acd" },
  { merge: (mine: string, theirs: string) => mine + theirs, atHeal: "acb", atEnd: "acbd" },
])("a split that heals while a move waits is settled at once: $atHeal", async ({ atEnd, atHeal, merge }) => {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const [old, next, web] = sim.nodes as readonly [ClusterNode, ClusterNode, ClusterNode];
      const Note = defineObject("note", {
        state: () => "",
        together: () => "all",
        calls: { run: () => sleep(60_000), add: (self, text: string) => (self.state += text) },
        ...(merge && { merge }),
      });
      const add = (node: ClusterNode, text: string) => node.object(Note, "note").add(text);
      old.host(Note);
      await add(old, "a");
      const running = old.object(Note, "slow", { timeoutMs: 600_000 }).run();
      next.host(Note, { deployment: 1 });
      await sleep(10_000);
      sim.partition([old], [next, web]);
      await sleep(20_000);
      expect([await add(web, "b"), await add(old, "c")]).toEqual(["b", "ac"]);
      sim.heal();
      await sleep(10_000);
      const healed = await add(web, "");
      await add(web, "d");
      await running;
      await sleep(5_000);
      expect([healed, await add(web, "")]).toEqual([atHeal, atEnd]);
    },
  });
});
