import { describe, expect, test } from "vitest";
import { keepTheNewest, mergeCarts } from "../../../examples/resolver-under-test/carts.ts";
import { shopThroughPartitions } from "../../../examples/resolver-under-test/simulation.ts";
import type { ClusterNode, Lease } from "../../../src/index.ts";
import { type Simulation, SimulationFailedError, simulate } from "../../../src/testing.ts";

/** Returns the error of a simulation that is expected to fail. */
async function failureOf(run: Promise<unknown>): Promise<SimulationFailedError> {
  const error: unknown = await run.then(
    () => undefined,
    (thrown: unknown) => thrown,
  );
  if (!(error instanceof SimulationFailedError)) throw new Error(`it did not fail so: ${String(error)}`);
  return error;
}

describe("the example that tests a clash resolver", () => {
  test("the simulator catches an example clash resolver that loses shopping cart items", async () => {
    const failure = await failureOf(shopThroughPartitions(keepTheNewest, 20));
    expect(failure.message).toMatch(/got lost: n\d has/);
    expect(failure.message).toContain(`{ seed: "${failure.seed}" }`);
    expect(failure.log.some(({ what }) => what.startsWith("partition"))).toBe(true);
    // The log must show the contenders and the resolver's verdict, or a user could not find the bug.
    const asked = failure.log.find(({ what }) => what.startsWith("asks the resolver about"));
    expect(asked?.what).toMatch(/items/);
    expect(failure.log.some(({ what }) => /^the verdict on .*"losers"/.test(what))).toBe(true);
  });

  test("the example clash resolver that merges shopping carts passes the simulation", async () => {
    await expect(shopThroughPartitions(mergeCarts, 10)).resolves.toMatchObject({ seeds: 10 });
  });
});

describe("simulate", () => {
  test("a lease never has two holders under simulated kills, pauses and partitions", async () => {
    let handedOn = 0;
    await simulate({
      seeds: 8,
      async workload(sim) {
        const leases: Lease[] = [];
        const acquire = async (node: ClusterNode): Promise<void> => {
          const lease = await node.strictNames.register("job", node.spawn(), {
            wait: true,
            timeoutMs: 60_000,
          });
          expect(leases.filter((each) => each.isHeld())).toEqual([]);
          for (const { token } of leases) expect(lease.token).toBeGreaterThan(token);
          leases.push(lease);
        };
        for (const node of sim.nodes) void acquire(node).catch(() => undefined);
        await sim.eventually(() => leases.length === 1);
        const holder = leases[0]?.pid.split("@")[0] ?? "";
        const [first = "", second = ""] = sim.leases.servers;
        const node = sim.nodes.find(({ name }) => name === holder);
        if (node === undefined) throw new Error("the holder is a node");
        const fault = sim.pick(["kill", "pause", "cut"]);
        if (fault === "kill") sim.kill(node);
        else if (fault === "pause") sim.pause(node);
        else for (const server of [first, second]) sim.leases.cut(server, node.id);
        await sim.eventually(() => leases.length === 2);
        handedOn += 1;
        sim.heal();
        await sim.sleep(1_000);
        expect(leases.filter((each) => each.isHeld())).toHaveLength(1);
      },
    });
    expect(handedOn).toBe(8);
  });

  test("a simulation repeats exactly with the same seed, and differs with another seed", async () => {
    const run = async (seed: string): Promise<string> => {
      const seen: string[] = [];
      await simulate({
        seed,
        workload: async (simulation) => {
          const [a, b] = simulation.nodes;
          if (a === undefined || b === undefined) throw new Error("there are three");
          const process = b.spawn(() => seen.push(`heard at ${simulation.nowMs}`));
          a.send(process.pid, "hello");
          await simulation.sleep(100);
          seen.push(a.id, String(simulation.random()));
        },
      });
      return seen.join();
    };
    const first = await run("a");
    expect(first).toContain("heard at");
    expect(await run("a")).toBe(first);
    expect(await run("b")).not.toBe(first);
  });

  test("a simulation can kill, restart, add and stop nodes", async () => {
    await simulate({
      seeds: 5,
      async workload(simulation) {
        const [a, b] = simulation.nodes;
        if (a === undefined || b === undefined) throw new Error("there are three");
        const process = b.spawn();
        await a.names.register("x", process);
        const { down } = a.monitor(process);
        simulation.kill(b);
        expect((await down).reason).toMatchObject({ kind: "nodeDown" });
        const again = await simulation.restart("n2");
        expect(again.id).not.toBe(b.id);
        await simulation.start("n4");
        await simulation.stop("n3");
        await simulation.settle();
        expect(simulation.nodes.map(({ name }) => name)).toEqual(["n1", "n2", "n4"]);
        expect(a.names.whereis("x")).toBe(undefined);
      },
    });
  });

  test("simulation.settle() resolves although standby nodes keep polling to take over a singleton", async () => {
    await simulate({
      seeds: 1,
      nodes: 5,
      delayMs: [100, 300],
      async workload(simulation) {
        for (const node of simulation.nodes) {
          node.singleton("report", () => ({}));
          await simulation.sleep(1_300);
        }
        await simulation.settle({ withinMs: 10_000 });
        expect(simulation.nodes.filter((node) => node.stats().singletons.running > 0)).toHaveLength(1);
      },
    });
  });

  test("simulation.settle() waits for a node's name registrations even if that node is also a singleton's standby", async () => {
    await simulate({
      seeds: 1,
      async workload(simulation) {
        const [first = expect.unreachable(), second = expect.unreachable()] = simulation.nodes;
        for (const node of [first, second]) node.singleton("report", () => ({}));
        const [taken, { pid }] = ["taken", second.spawn()];
        await first.names.register(taken, first.spawn());
        await simulation.settle();
        const settled = simulation.settle();
        await simulation.sleep(500);
        const busy = (async () => {
          for (const endsAtMs = simulation.nowMs + 6_000; simulation.nowMs < endsAtMs; )
            await second.names.register(taken, pid).catch(() => undefined);
          return "finished";
        })();
        expect(await Promise.race([settled, busy])).toBe("finished");
        await settled;
      },
    });
  });

  test.each(["drain", "stop"] as const)(
    "a simulation still becomes idle if the test shuts a node down directly with node.%s()",
    async (method) => {
      await simulate({
        seeds: 1,
        async workload(simulation) {
          const [leaver = expect.unreachable(), other] = simulation.nodes;
          await leaver[method]();
          await simulation.settle();
          expect(other?.nodes().map(({ name }) => name)).toEqual(["n2", "n3"]);
          await simulation.stop(leaver);
        },
      });
    },
  );

  test.each<[string, (simulation: Simulation) => void]>([
    ["a paused node", (simulation) => simulation.pause("n2")],
    ["a silently dropped connection", (simulation) => simulation.disconnect("n2", { noticeAfterMs: 500 })],
    ["one-way message loss", (simulation) => simulation.deafen("n2", "n1")],
    ["a clogged link", (simulation) => simulation.clog("n2", "n1", 12_000)],
  ])("peers notice a simulated fault and recover after heal(): %s", async (_what, bringAbout) => {
    await simulate({
      seeds: 3,
      async workload(simulation) {
        const [first] = simulation.nodes;
        bringAbout(simulation);
        await simulation.eventually(
          () => first?.nodes().every(({ name, state }) => name !== "n2" || state !== "up") === true,
        );
        simulation.heal();
        await simulation.settle();
        expect(first?.nodes()).toHaveLength(3);
      },
    });
  });

  test.each<[string, RegExp, (simulation: Simulation) => unknown]>([
    [
      "an exception in the workload",
      /by the workload/,
      () => {
        throw new Error("by the workload");
      },
    ],
    [
      "an exception in a timer",
      /failed: in a timer.*simulation: a timer's callback threw/s,
      (simulation) => {
        setTimeout(() => {
          throw new Error("in a timer");
        }, 1);
        return simulation.sleep(10);
      },
    ],
    [
      "an unhandled rejection",
      /nobody looks/,
      (simulation) => {
        void Promise.reject(new Error("nobody looks"));
        return simulation.sleep(10);
      },
    ],
    [
      "a wait for a killed node",
      /waiting for a killed node/,
      async (simulation) => {
        const [a, b] = simulation.nodes;
        const process = a?.spawn();
        simulation.kill("n2");
        if (process !== undefined) await b?.names.register("x", process);
      },
    ],
    [
      "a cluster that never settles",
      /did not settle within 5000 ms: n2 is paused/,
      (simulation) => {
        simulation.pause("n2");
        return simulation.settle({ withinMs: 5_000 });
      },
    ],
  ])("a simulation fails and reports the cause and the seed: %s", async (_what, message, run) => {
    const failure = await failureOf(
      simulate({ seeds: 2, withinMs: 60_000, workload: async (simulation) => void (await run(simulation)) }),
    );
    expect(failure.message).toMatch(message);
    expect(failure.seed).toBe("1");
  });

  test("real timers work again after a simulation fails", async () => {
    await failureOf(
      simulate({
        seeds: 1,
        workload: () => {
          throw new Error("over");
        },
      }),
    );
    await new Promise((resolve) => setTimeout(resolve, 1));
    expect(Date.now()).toBeGreaterThan(0);
  });

  test.each<[label: string, path: string, options: object]>([
    ["zero seeds", "seeds", { seeds: 0 }],
    ["zero nodes", "nodes", { nodes: 0 }],
    ["a fractional node count", "nodes", { nodes: 1.5 }],
    ["more than 100 nodes", "nodes", { nodes: 101 }],
    ["an empty seed", "seed", { seed: "" }],
    ["a numeric seed", "seed", { seed: 17 }],
    ["a time limit of 0", "withinMs", { withinMs: 0 }],
    ["a time limit of NaN", "withinMs", { withinMs: Number.NaN }],
    ["a negative network delay", "delayMs[0]", { delayMs: [-1, 5] }],
    ["a maximum delay below the minimum", "delayMs[1]", { delayMs: [5, 1] }],
    ["a bandwidth of 0", "bytesPerSecond", { bytesPerSecond: 0 }],
    ["a bandwidth of NaN", "bytesPerSecond", { bytesPerSecond: Number.NaN }],
    ["no workload", "workload", { workload: undefined }],
    ["an unknown option", "node", { node: 5 }],
    ["a node setup that is not a function", "setup", { setup: 5 }],
    ["an unknown clash resolver", "resolve", { options: { resolve: "mine" } }],
    ["an unknown limit", "limits.mail", { options: { limits: { mail: 5 } } }],
  ])("a simulation refuses to start with an invalid option: %s", async (_label, path, options) => {
    let began = 0;
    const begin = (): void => {
      began += 1;
    };
    await expect(simulate({ workload: begin, ...options })).rejects.toMatchObject({
      code: "INVALID_ARGUMENT",
      path,
    });
    expect(began).toBe(0);
  });

  test.each<[label: string, path: string, run: (simulation: Simulation) => unknown]>([
    ["sleeping for NaN ms", "ms", (simulation) => simulation.sleep(Number.NaN)],
    ["sleeping for a negative time", "ms", (simulation) => simulation.sleep(-1)],
    ["picking from an empty list", "list", (simulation) => simulation.pick([])],
    [
      "waiting for a condition with a NaN timeout",
      "withinMs",
      (simulation) => simulation.eventually(() => true, { withinMs: Number.NaN }),
    ],
    [
      "waiting for idleness with a negative timeout",
      "withinMs",
      (simulation) => simulation.settle({ withinMs: -1 }),
    ],
    ["an infinite link delay", "byMs", (simulation) => simulation.clog("n1", "n2", Number.POSITIVE_INFINITY)],
    [
      "a negative delay for detecting a disconnect",
      "noticeAfterMs",
      (simulation) => simulation.disconnect("n1", { noticeAfterMs: -5 }),
    ],
    ["congesting a link to an unknown node", "node", (simulation) => simulation.clog("n1", "n7", 5)],
    ["dropping messages of an unknown node", "node", (simulation) => simulation.deafen("n7", "n1")],
    ["disconnecting an unknown node", "node", (simulation) => simulation.disconnect("n7")],
    ["reconnecting an unknown node", "node", (simulation) => simulation.reconnect("n7")],
    ["a skew of NaN", "byMs", (simulation) => simulation.skew("n1", Number.NaN)],
    ["pausing an unknown node", "node", (simulation) => simulation.pause("n7")],
    ["resuming an unknown node", "node", (simulation) => simulation.resume("n7")],
    ["killing an unknown node", "node", (simulation) => simulation.kill("n7")],
    ["stopping an unknown node", "node", (simulation) => simulation.stop("n7")],
    ["starting a node that is already running", "name", (simulation) => simulation.start("n2")],
  ])("the simulation API rejects an invalid argument: %s", async (_label, path, run) => {
    await simulate({
      seeds: 1,
      async workload(simulation) {
        await expect((async () => run(simulation))()).rejects.toMatchObject({
          code: "INVALID_ARGUMENT",
          path,
        });
        expect(simulation.nodes).toHaveLength(3);
      },
    });
  });

  test("a node started during a simulated partition joins its assigned side", async () => {
    await simulate({
      seed: "newcomers",
      async workload(simulation) {
        simulation.partition(["n1", "late"], ["n2"]);
        const [late, other] = await Promise.all([simulation.start("late"), simulation.start("other")]);
        await simulation.sleep(12_000);
        const seenBy = (node: ClusterNode) => node.nodes().map(({ name }) => name);
        expect(seenBy(late)).toEqual(["late", "n1"]);
        expect(seenBy(other)).toEqual(["n3", "other"]);
        simulation.heal();
        await simulation.settle();
        expect(seenBy(late)).toEqual(["late", "n1", "n2", "n3", "other"]);
      },
    });
  });
});

test("a partition splits the lease servers that its sides list", () =>
  simulate({
    seeds: 2,
    nodes: 2,
    async workload(sim) {
      const reachesMajority = (node: ClusterNode) =>
        node.strictNames.register(`lock-${sim.random()}`, node.spawn()).then(
          () => `${node.name} `,
          () => "",
        );
      const withMajority = async () => (await Promise.all(sim.nodes.map(reachesMajority))).join("").trim();
      sim.partition(["n1", "memory-1"], ["n2"]);
      expect(await withMajority()).toBe("n1 n2");
      sim.partition(["n1", "memory-2"], ["n2"]);
      expect(await withMajority()).toBe("n1");
      for (const name of ["n1", "n2", "later"]) await sim.restart(name);
      expect(await withMajority()).toBe("n1");
      sim.heal();
      await sim.settle();
      expect(await withMajority()).toBe("n1 n2 later");
    },
  }));
