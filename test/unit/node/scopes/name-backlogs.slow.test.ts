import { describe, expect, test } from "vitest";
import type { ClusterNode, Pid, RollcallError } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const PATIENT = { timeoutMs: 600_000 };
const WAIT = { ...PATIENT, wait: true };
const times = <T>(length: number, make: (index: number) => T) =>
  Array.from({ length }, (_, index) => make(index));
const codeOf = (promise: Promise<unknown>) =>
  promise.then(
    () => "OK",
    (error: RollcallError) => error.code,
  );
const increment = (meta: unknown) => (meta as number) + 1;
const bytesSent = ({ nodes }: Simulation) =>
  nodes.reduce((sum, node) => sum + node.stats().frames.bytesSent, 0);

/** Runs with the name "n" held on the first node. */
async function withHeldName(
  run: (sim: Simulation, a: ClusterNode, b: ClusterNode, c: ClusterNode) => Promise<void>,
) {
  await simulate({
    seeds: 1,
    async workload(sim) {
      const [a, b, c] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
      await a.names.register("n", a.spawn(), { meta: 0 });
      await a.settled();
      await run(sim, a, b, c);
    },
  });
}

describe("many waiters for one name", () => {
  test("a turn costs no more traffic with ten times the waiters", () =>
    withHeldName(async (sim, a, b, c) => {
      await a.names.unregister("n");
      async function takeTurn(node: ClusterNode) {
        const process = node.spawn();
        await node.names.register("n", process, WAIT);
        await sim.sleep(200);
        process.exit();
      }
      async function bytesPerTurn(waiters: number) {
        const before = bytesSent(sim);
        await Promise.all(times(waiters, (index) => takeTurn(index % 2 === 0 ? b : c)));
        return (bytesSent(sim) - before) / waiters;
      }
      const few = await bytesPerTurn(6);
      expect(await bytesPerTurn(60)).toBeLessThan(1.3 * few);
    }));

  test.each([
    [3, "exit"],
    [1, "exit"],
    [1, "unregister"],
  ])("every node gets turns with a busy name, with %i callers each that release by %s", (callers, release) =>
    withHeldName(async (sim, a) => {
      await a.names.unregister("n");
      const holders: ClusterNode[] = [];
      async function takeTurns(node: ClusterNode) {
        while (holders.length < 100) {
          const process = node.spawn();
          await node.names.register("n", process, WAIT);
          holders.push(node);
          await sim.sleep(200);
          if (release === "exit") process.exit();
          else await node.names.unregister("n");
        }
      }
      await Promise.all(sim.nodes.flatMap((node) => times(callers, () => takeTurns(node))));
      for (const node of sim.nodes)
        expect(holders.filter((holder) => holder === node).length).toBeGreaterThan(10);
    }),
  );

  test.each([
    ["has been free for a while", 5, 100],
    ["it takes back only twice", 3, 0],
  ])("a caller does not pause for a name that %s", (_, turns, freeMs) =>
    withHeldName(async (sim, a, b) => {
      await a.names.unregister("n");
      await a.settled();
      for (let turn = 0; turn < turns; turn += 1) {
        const process = b.spawn();
        const registered = b.names.register("n", process, WAIT);
        expect(b.stats().awaitingNames).toBe(0);
        await registered;
        await sim.sleep(2_000);
        process.exit();
        if (freeMs > 0) await sim.sleep(freeMs);
      }
    }),
  );

  test.each<[string, (node: ClusterNode, pid: Pid) => Promise<unknown>]>([
    ["register", (node) => node.names.register("n", node.spawn())],
    ["waiting register", (node, pid) => node.names.register("n", pid, { ...WAIT, meta: 5 })],
    ["reregister", (node, pid) => node.names.reregister("n", pid, { meta: 5 })],
    ["unregister", (node, pid) => node.names.unregister("n", { pid })],
    ["transfer", (node) => node.names.transfer("n", node.spawn())],
    ["update", (node) => node.names.update("n", increment)],
  ])("a later %s has the same result whether or not a register loop pauses", (_, command) =>
    withHeldName(async (sim, _a, b) => {
      async function resultAfter(turns: number) {
        await b.names.unregister("n");
        await sim.sleep(2_000);
        const { pid } = b.spawn();
        for (let turn = 0; turn < turns; turn += 1) {
          await b.names.register("n", pid, WAIT);
          await sim.sleep(2_000);
          await b.names.unregister("n");
        }
        const first = b.names.register("n", pid, { wait: true, meta: 1 });
        expect(b.stats().awaitingNames).toBe(turns === 0 ? 0 : 1);
        const codes = await Promise.all([first, command(b, pid)].map(codeOf));
        const found = b.names.whereis("n");
        return { codes, meta: found?.meta, isHolder: found?.pid === pid };
      }
      const withoutPause = await resultAfter(0);
      expect(await resultAfter(3)).toEqual(withoutPause);
    }),
  );

  test("waiters add no traffic while the name stays held", () =>
    withHeldName(async (sim, _, b) => {
      async function bytesInTenSeconds() {
        await sim.sleep(1_000);
        const before = bytesSent(sim);
        await sim.sleep(10_000);
        return bytesSent(sim) - before;
      }
      const idle = await bytesInTenSeconds();
      const waiting = times(20, () =>
        codeOf(b.names.register("n", b.spawn(), { wait: true, timeoutMs: 12_000 })),
      );
      expect(await bytesInTenSeconds()).toBeLessThan(1.1 * idle);
      expect(b.stats().awaitingNames).toBe(20);
      expect(new Set(await Promise.all(waiting))).toEqual(new Set(["TIMEOUT"]));
      expect(b.stats().awaitingNames).toBe(0);
    }));

  test("a waiter behind others resolves as soon as it is given the name, or the others give up", () =>
    withHeldName(async (sim, a, b) => {
      const [first, second, third] = [b.spawn(), b.spawn(), b.spawn()];
      const [ended, next, given] = [first, second, third].map((pid) =>
        codeOf(b.names.register("n", pid, WAIT)),
      );
      await sim.sleep(100);
      await a.names.transfer("n", third);
      expect(await Promise.race([given, sim.sleep(200)])).toBe("OK");
      expect(b.names.whereis("n")?.meta).toBe(0);
      third.exit();
      first.exit();
      expect(await ended).toBe("NO_SUCH_PROCESS");
      expect(await Promise.race([next, sim.sleep(200)])).toBe("OK");
    }));
});

describe("many registrations of a taken name", () => {
  test("all are refused without a round trip each", () =>
    withHeldName(async (_, __, b) => {
      const codes = times(300, () => codeOf(b.names.register("n", b.spawn(), { timeoutMs: 200 })));
      expect(new Set(await Promise.all(codes))).toEqual(new Set(["NAME_TAKEN"]));
    }));

  test("a takeover among them succeeds, and later ones see the new holder", () =>
    withHeldName(async (_, __, b) => {
      const successor = b.spawn();
      const results = await Promise.allSettled([
        ...times(3, () => b.names.register("n", b.spawn())),
        b.names.reregister("n", successor),
        b.names.register("n", b.spawn()),
      ]);
      expect(results.slice(3)).toMatchObject([
        { status: "fulfilled" },
        { reason: { holder: successor.pid } },
      ]);
    }));
});

describe("many updates of one name", () => {
  test.each([[[1]], [[0, 1, 2]]])(
    "an update from the nodes %j runs at most once per node on average",
    (callers) =>
      withHeldName(async (sim, a) => {
        let runs = 0;
        const change = (meta: unknown) => {
          runs += 1;
          return increment(meta);
        };
        const updates = callers.flatMap((index) =>
          times(50, () => sim.nodes[index]?.names.update("n", change, PATIENT)),
        );
        await Promise.all(updates);
        expect(a.names.whereis("n")?.meta).toBe(updates.length);
        expect(runs).toBeLessThanOrEqual(callers.length * updates.length);
      }),
  );

  test("updates that have no time for a round trip each share writes, and each gets its own result", () =>
    withHeldName(async (_, a, b, c) => {
      const update = (index: number) =>
        (index % 2 === 0 ? b : c).names
          .update("n", index % 5 === 4 ? () => JSON.parse("") : increment, { timeoutMs: 300 })
          .then(
            ({ meta }) => meta,
            (error: Error) => error.name,
          );
      const results = await Promise.all(times(500, update));
      expect(new Set(results)).toEqual(new Set([...times(400, increment), "SyntaxError"]));
      expect(a.names.whereis("n")?.meta).toBe(400);
    }));

  test("a holder's constant updates apply at once, and another node's timeout says why it lost", () =>
    withHeldName(async (sim, a, b) => {
      const remote = b.names.update("n", increment, { timeoutMs: 500 }).catch((error: Error) => error);
      let count = 0;
      do {
        void a.names.update("n", increment);
        count += 1;
        expect(a.names.whereis("n")?.meta).toBe(count);
      } while ((await Promise.race([remote, sim.sleep(1)])) === undefined);
      expect(await remote).toMatchObject({
        code: "TIMEOUT",
        message: expect.stringMatching(/^update\("n"\) timed out after 500 ms. It conflicted \d+ times/),
      });
    }));

  test("updates that change nothing do not take a round trip each", () =>
    withHeldName(async (sim, _, b) => {
      const updates = Promise.all(times(100, () => b.names.update("n", () => 1, PATIENT)));
      expect(await Promise.race([codeOf(updates), sim.sleep(200)])).toBe("OK");
    }));

  test("an update that changes nothing lets no later command overtake the next update", () =>
    withHeldName(async (_, __, b) => {
      const results = await Promise.all([
        codeOf(b.names.update("n", () => 0)),
        codeOf(b.names.update("n", () => 1)),
        b.names.unregister("n"),
      ]);
      expect(results).toEqual(["OK", "OK", true]);
    }));

  test("an update that seemed to change nothing stays ahead of the next one after a clash", () =>
    withHeldName(async (_, a, b) => {
      await Promise.all([
        a.names.update("n", () => 7),
        ...[0, 0, 1].map((meta) => b.names.update("n", () => meta)),
      ]);
      expect(a.names.whereis("n")?.meta).toBe(1);
    }));

  test("a queued update that is aborted or throws changes nothing, and the next one runs", () =>
    withHeldName(async (_, __, b) => {
      const abort = new AbortController();
      const results = Promise.allSettled([
        b.names.update("n", increment),
        b.names.update("n", increment, { signal: abort.signal }),
        b.names.update("n", () => JSON.parse("")),
        b.names.update("n", increment),
      ]);
      abort.abort();
      const failed = { status: "rejected" };
      expect(await results).toMatchObject([{ value: { meta: 1 } }, failed, failed, { value: { meta: 2 } }]);
    }));

  test("all queued updates fail with NodeDownError if the holder's node crashes", () =>
    withHeldName(async (sim, a, b) => {
      sim.kill(a);
      const codes = await Promise.all(times(3, () => codeOf(b.names.update("n", increment, PATIENT))));
      expect(codes).toEqual(times(3, () => "NODE_DOWN"));
    }));
});

describe("updates of a name that moves (guarantee N5)", () => {
  const append = (item: number) => (meta: unknown) => [...(Array.isArray(meta) ? meta : []), item];

  test.each([
    ["transfer", 600_000],
    ["transfer", 100],
    ["reregister", 600_000],
  ] as const)("keep their order across a %s between any nodes, with %i ms to wait", (move, timeoutMs) =>
    withHeldName(async (sim, a, b) => {
      for (const updater of [a, b])
        for (const to of sim.nodes)
          for (const mover of sim.nodes) {
            await a.names.reregister("n", a.spawn(), { meta: [] });
            await a.settled();
            const updates: Promise<unknown>[] = [];
            const update = () =>
              updates.push(updater.names.update("n", append(updates.length), { timeoutMs }));
            times(30, update);
            const moved = mover.names[move]("n", to.spawn().pid).then(update);
            for (; updates.length < 50; await sim.sleep(1)) update();
            await moved;
            await Promise.all(updates);
            const meta = updater.names.whereis<number[]>("n")?.meta ?? [];
            expect(meta).toEqual([...updates.keys()].slice(move === "transfer" ? 0 : meta[0]));
          }
    }),
  );

  test("keep their order in a long backlog while the name moves back and forth", () =>
    withHeldName(async (sim, a, b, c) => {
      const updates: Promise<unknown>[] = [];
      const moves: Promise<unknown>[] = [];
      for (let index = 0; index < 300; index += 1, await sim.sleep(3)) {
        updates.push(b.names.update("n", increment, { timeoutMs: 500 }).then(({ meta }) => meta));
        if (index % 30 === 0) moves.push(a.names.transfer("n", (index % 60 === 0 ? c : a).spawn().pid));
      }
      await Promise.all(moves);
      expect(await Promise.all(updates)).toEqual(times(300, increment));
    }));

  /** Moves the name to a process on `b`, while `a` hangs with the first of these updates unanswered. */
  async function takeFromHungHolder(
    sim: Simulation,
    a: ClusterNode,
    b: ClusterNode,
    ...changes: ((meta: unknown) => unknown)[]
  ) {
    sim.pause(a);
    const older = Promise.all(changes.map((change) => codeOf(b.names.update("n", change, PATIENT))));
    const holder = b.spawn();
    const moved = codeOf(b.names.reregister("n", holder, { ...PATIENT, meta: [] }));
    while (b.names.whereis("n")?.pid !== holder.pid) await sim.sleep(10);
    return { holder, moved, older };
  }

  test.each(["resume", "kill"] as const)("go on in order while a former holder hangs, until its %s", (end) =>
    withHeldName(async (sim, a, b) => {
      const { moved, older } = await takeFromHungHolder(sim, a, b, append(0), append(1));
      if (end === "kill") await moved;
      const update = b.names.update("n", append(2), end === "kill" ? PATIENT : { timeoutMs: 100 });
      expect(await Promise.race([update, sim.sleep(100)])).toMatchObject({ meta: [1, 2] });
      sim[end](a);
      expect(await older).toEqual([end === "kill" ? "NODE_DOWN" : "OK", "OK"]);
      expect(b.names.whereis("n")?.meta).toEqual([1, 2]);
    }),
  );

  test.each(["exit", "unregister", "register", "reregister"] as const)(
    "a new holder's %s does not overtake its own updates",
    (command) =>
      withHeldName(async (sim, a, b) => {
        const { holder, older } = await takeFromHungHolder(sim, a, b, append(0));
        const own = Promise.all([1, 2].map((item) => b.names.update("n", append(item))));
        if (command === "exit") holder.exit();
        else if (command === "unregister") await b.names.unregister("n");
        else await b.names[command]("n", holder, { ...PATIENT, meta: [9] });
        expect(await own).toMatchObject([{ meta: [1] }, { meta: [1, 2] }]);
        sim.resume(a);
        await older;
      }),
  );
});
