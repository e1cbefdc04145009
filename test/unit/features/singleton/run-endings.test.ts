import { expect, test, vi } from "vitest";
import {
  BusClosedError,
  CallFailedError,
  InvalidArgumentError,
  type SingletonRole,
} from "../../../../src/index.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

test("a job handles one call at a time from any node, and survives a throw", () =>
  onThreeNodes(async ([a, b], sim) => {
    const steps: string[] = [];
    async function handle(message: unknown) {
      steps.push(`begin ${message}`);
      await sim.sleep(50);
      steps.push(`end ${message}`);
      if (message === "bad") throw new Error("bad");
    }
    const start = vi.fn(() => ({ handle }));
    await a.singleton("job", start).ready();
    await a.settled();
    const [bad, good] = ["bad", "good"].map((message) => b.call({ name: "job" }, message));
    await expect(bad).rejects.toThrow(CallFailedError);
    await good;
    expect([steps, start.mock.calls.length]).toEqual([["begin bad", "end bad", "begin good", "end good"], 1]);
  }));

test.each(["drain", "leave", "fail"])("after %s, a job's exit reason is normal", (how) =>
  onThreeNodes(async ([a, b, c], sim) => {
    const start = vi.fn((_role: SingletonRole<unknown>) => {});
    const job = a.singleton("job", start);
    await job.ready();
    b.singleton("job", start);
    await sim.sleep(100);
    const { down } = c.monitor({ name: "job" });
    await sim.sleep(50);
    if (how === "fail") start.mock.calls[0]?.[0].fail(new Error("closed"));
    else await (how === "drain" ? a.drain() : job.leave());
    expect((await down).reason).toEqual({ kind: "normal" });
  }),
);

test.each([
  ["kill", false, 0, 2_000],
  ["pause", false, 7_000, 9_500],
  ["kill", true, 6_000, 12_000],
] as const)("after a %s, with strict: %s, a takeover needs %i to %i ms", (fault, strict, minMs, maxMs) =>
  onThreeNodes(async ([a, b], sim) => {
    await a.singleton("job", () => {}, { strict }).ready();
    const standby = b.singleton("job", () => {}, { strict });
    await sim.sleep(500);
    sim[fault](a);
    await sim.sleep(minMs);
    expect(standby.runsHere).toBe(false);
    await sim.sleep(maxMs - minMs);
    expect(standby.runsHere).toBe(true);
  }),
);

test("node.stop() runs every stop, and awaits none", () =>
  onThreeNodes(async ([a], sim) => {
    const ran: string[] = [];
    let finishStart = () => {};
    const hang = () => new Promise(() => ran.push("cleanup"));
    a.singleton("cleanup", () => hang);
    a.singleton("running", () => ({ stop: () => ran.push("stop") }));
    a.singleton("starting", async () => {
      await new Promise<void>((resolve) => {
        finishStart = resolve;
      });
      return { stop: () => ran.push("late stop") };
    });
    await sim.sleep(1_000);
    expect(await Promise.race([a.stop().then(() => "stopped"), sim.sleep(500)])).toBe("stopped");
    finishStart();
    await sim.sleep(10);
    expect(ran).toEqual(["cleanup", "stop", "late stop"]);
  }));

test("a lost name aborts the job's signal, and then runs stop", () =>
  onThreeNodes(async ([a, b], sim) => {
    const ran: string[] = [];
    const job = a.singleton("job", ({ signal }) => {
      signal.addEventListener("abort", () => ran.push("abort"));
      return { stop: () => ran.push("stop") };
    });
    await job.ready();
    await b.names.reregister("job", b.spawn());
    await sim.sleep(100);
    expect(ran).toEqual(["abort", "stop"]);
  }));

test.each([
  ["is missing", {}],
  ["throws", { stop: () => Promise.reject(new Error("broken")) }],
  ["returns a function", { stop: () => () => {} }],
  ["hangs", { stop: () => new Promise(() => {}) }],
])("a drain hands over undefined if stop %s", (_how, started) =>
  onThreeNodes(async ([a, b, c], sim) => {
    const handed: unknown[] = [];
    await a.singleton("job", () => ({ stop: () => "first" })).ready();
    for (const [from, to] of [
      [a, b],
      [b, c],
    ] as const) {
      const job = to.singleton<unknown>("job", (role) => {
        handed.push(role.handed);
        return started;
      });
      await to.settled();
      await from.drain({ deadlineMs: 2_000 });
      await sim.eventually(() => job.runsHere);
    }
    expect(handed).toEqual(["first", undefined]);
  }),
);

test("a draining node refuses singletons and families", () =>
  onThreeNodes(async ([a]) => {
    const drained = a.drain();
    expect(() => a.singleton("job", () => {})).toThrow(BusClosedError);
    expect(() => a.singletons("feed", () => {}, { keys: [] })).toThrow(BusClosedError);
    await drained;
  }));

test("a family's name may have 256 bytes, and 501 with a key", () =>
  onThreeNodes(async ([a]) => {
    expect(() => a.singletons("n".repeat(257), () => {}, { keys: [] })).toThrow(InvalidArgumentError);
    const keys = ["k".repeat(245)];
    const family = a.singletons("n".repeat(256), () => {}, { keys: () => keys });
    await family.refresh();
    expect([...family.localKeys]).toEqual(keys);
    keys.push("k".repeat(246));
    await expect(family.refresh()).rejects.toThrow("keys[1]");
  }));

test.each(["kill", "pause"] as const)("after a %s, a strict job waits for its lease to expire", (fault) =>
  onThreeNodes(
    async ([a, b], sim) => {
      await a.singleton("job", () => ({}), { strict: true }).ready();
      const start = vi.fn(() => ({}));
      await b.singleton("job", start, { strict: true }).ready();
      sim[fault](a);
      await sim.eventually(() => b.nodes().every(({ id }) => id !== a.id));
      await sim.sleep(1_000);
      expect(start).not.toHaveBeenCalled();
      await sim.eventually(() => start.mock.calls.length === 1);
    },
    { failureDetection: { heartbeatMs: 500, suspectAfterMs: 1_500, deadAfterMs: 3_000 } },
  ),
);

test.each([
  { strict: false, isAwaited: true, expected: ["work ends", "next run"] },
  { strict: true, isAwaited: true, expected: ["work ends", "next run"] },
  { strict: false, isAwaited: false, expected: ["next run", "work ends"] },
  { strict: true, isAwaited: false, expected: ["next run", "work ends"] },
])("the next run waits only for work that cleanup awaits (strict: $strict, awaited: $isAwaited)", (given) =>
  onThreeNodes(async ([a, b], sim) => {
    const { strict, isAwaited, expected } = given;
    const steps: string[] = [];
    async function work(signal: AbortSignal) {
      await sim.eventually(() => signal.aborted);
      await sim.sleep(3_000);
      steps.push("work ends");
    }
    function start({ signal }: SingletonRole<unknown>) {
      const loop = work(signal);
      return () => (isAwaited ? loop : undefined);
    }
    const job = a.singleton("job", start, { strict });
    await job.ready();
    b.singleton("job", () => void steps.push("next run"), { strict });
    await b.settled();
    await job.leave();
    await sim.eventually(() => steps.length === 2);
    expect(steps).toEqual(expected);
  }),
);

test("a singleton with node.name in its name restarts on its own node", () =>
  onThreeNodes(async (nodes, sim) => {
    const starts: string[] = [];
    const roles = new Map<string, SingletonRole<unknown>>();
    for (const node of nodes)
      node.singleton(`worker:${node.name}`, (role) => {
        starts.push(node.name);
        roles.set(node.name, role);
      });
    await sim.settle();
    expect(starts.splice(0).sort()).toEqual(["n1", "n2", "n3"]);
    for (let failures = 1; failures <= 3; failures++) {
      roles.get("n2")?.fail(new Error("crashed"));
      await sim.eventually(() => starts.length === failures);
    }
    expect(starts).toEqual(["n2", "n2", "n2"]);
  }));
