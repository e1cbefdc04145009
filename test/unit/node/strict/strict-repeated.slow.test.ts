// Each test repeats a lifecycle on one node, or ends one of two users, to find state that is not reset or is wrongly shared.
import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { onThreeNodes } from "../three-nodes.ts";

const ROUNDS = [1, 2, 3];

const outcome = (promise: Promise<unknown>): Promise<string> =>
  promise.then(
    () => "resolved",
    (error: Error) => error.name,
  );

function watchLock(node: ClusterNode) {
  const controller = new AbortController();
  const changes: string[] = [];
  const read = async (): Promise<void> => {
    for await (const { kind } of node.strictNames.watch("lock", { signal: controller.signal }))
      if (kind !== "state") changes.push(kind);
  };
  void outcome(read());
  return { changes, close: () => controller.abort() };
}

test("every loss of the quorum ends the leases of that time, and reports each once", () =>
  onThreeNodes(async ([a], sim) => {
    const notices: unknown[] = [];
    const survivor = a.spawn(() => {}, { onNotice: (notice) => void notices.push(notice) });
    for (const round of ROUNDS) {
      const process = a.spawn();
      const leases = [
        await a.strictNames.register("exit", process, { wait: true }),
        await a.strictNames.register("notify", survivor, { wait: true, onLost: "notify" }),
      ];
      for (const server of sim.leases.servers) sim.leases.cut(server, a.id);
      await sim.sleep(11_000);
      expect(leases.map(({ signal }) => signal.reason?.name)).toEqual(["LeaseLostError", "LeaseLostError"]);
      expect(await process.exited).toMatchObject({ kind: "leaseLost", name: "exit" });
      expect(notices.splice(0)).toMatchObject([{ kind: "leaseLost", name: "notify" }]);
      expect(a.strictNames.whereis("notify")).toBeUndefined();
      expect(await outcome(a.strictNames.lookup("exit"))).toBe("NoQuorumError");
      expect(a.stats().leases).toMatchObject({ held: 0, lookups: 0, lost: 2 * round, noQuorum: round });
      sim.heal();
    }
  }));

test("a process that releases one of two leases keeps the other, and its exit spares the next holder", () =>
  onThreeNodes(
    async ([a, b], sim) => {
      for (const round of ROUNDS) {
        const process = a.spawn();
        const released = await a.strictNames.register("one", process);
        const kept = await a.strictNames.register("two", process);
        expect(await outcome(a.strictNames.register("three", process))).toBe("LimitExceededError");
        await released.release();
        expect(kept.isHeld()).toBe(true);
        const next = await a.strictNames.register("one", a.spawn());
        await released.release();
        process.exit();
        await sim.sleep(100);
        expect([kept.signal.aborted, next.isHeld()]).toEqual([true, true]);
        expect([...(await b.strictNames.list()).holders.keys()]).toEqual(["one"]);
        await next.release();
        expect(a.stats().leases).toMatchObject({ held: 0, granted: 3 * round, released: 3 * round });
      }
    },
    { limits: { leases: 2 } },
  ));

test("an exit cancels a process's waiting registration after its other one was granted", () =>
  onThreeNodes(async ([a, b]) => {
    await b.strictNames.register("taken", b.spawn());
    for (const round of ROUNDS) {
      const process = a.spawn();
      const waiting = outcome(a.strictNames.register("taken", process, { wait: true }));
      await a.strictNames.register(`free${round}`, process);
      process.exit();
      expect(await waiting).toBe("NoSuchProcessError");
    }
  }));

test("queued strict registrations start after an earlier queue was cancelled", () =>
  onThreeNodes(async ([a]) => {
    for (const expected of ["NoSuchProcessError", "resolved"]) {
      const process = a.spawn();
      // Only 512 registrations are in flight at a time.
      const all = Array.from({ length: 514 }, (_, n) => outcome(a.strictNames.register(`${n}`, process)));
      if (expected !== "resolved") process.exit();
      expect(new Set(await Promise.all(all))).toEqual(new Set([expected]));
    }
  }));

test.each(["names", "strictNames"] as const)(
  "%s.register with wait gets the name each time, after other waiters aborted, timed out or exited",
  (registry) =>
    onThreeNodes(
      async ([a, b], sim) => {
        for (const _round of ROUNDS) {
          const [holder, exiting, last] = [b.spawn(), a.spawn(), a.spawn()];
          await b[registry].register("lock", holder, { wait: true });
          const controller = new AbortController();
          const outcomes = [
            a[registry].register("lock", a.spawn(), { wait: true, signal: controller.signal }),
            a[registry].register("lock", a.spawn(), { wait: true, timeoutMs: 200 }),
            a[registry].register("lock", exiting, { wait: true }),
            a[registry].register("lock", last, { wait: true }),
          ].map(outcome);
          await sim.sleep(100);
          controller.abort();
          exiting.exit();
          await sim.sleep(400);
          holder.exit();
          expect(await Promise.all(outcomes)).toEqual([
            "AbortError",
            "TimeoutError",
            "NoSuchProcessError",
            "resolved",
          ]);
          expect(a[registry].whereis("lock")?.pid).toBe(last.pid);
          expect(a.stats()).toMatchObject({ awaitingNames: 0, leases: { registering: 0, waiting: 0 } });
          last.exit();
        }
      },
      { limits: { leaseWaiters: 4 } },
    ),
);

test.each(["names", "strictNames"] as const)("%s.register serves every waiter, one at a time", (registry) =>
  onThreeNodes(async ([a, b], sim) => {
    const steps: string[] = [];
    const takeTurns = async (node: ClusterNode): Promise<void> => {
      for (const _round of ROUNDS) {
        const process = node.spawn();
        await node[registry].register("lock", process, { wait: true });
        steps.push("(");
        await sim.sleep(50);
        steps.push(")");
        process.exit();
      }
    };
    await Promise.all([a, a, b].map(takeTurns));
    expect(steps.join("")).toBe("()".repeat(9));
  }),
);

test("names.waitFor finds each new holder, after other waits for the name have ended", () =>
  onThreeNodes(async ([a, b], sim) => {
    for (const _round of ROUNDS) {
      const controller = new AbortController();
      const aborted = outcome(a.names.waitFor("db", { signal: controller.signal }));
      const found = Promise.all([a.names.waitFor("db"), a.names.waitFor("db")]);
      expect(await outcome(a.names.waitFor("db", { timeoutMs: 50 }))).toBe("TimeoutError");
      controller.abort();
      expect(await aborted).toBe("AbortError");
      const { pid } = await b.names.register("db", b.spawn());
      expect(await found).toMatchObject([{ pid }, { pid }]);
      expect(a.stats().awaitingNames).toBe(0);
      await b.names.unregister("db");
      await sim.sleep(100);
    }
  }));

test("a strict name is polled until its last watch closes, and again for a new watch", () =>
  onThreeNodes(async ([a, b], sim) => {
    for (const _round of [1, 2]) {
      const lease = await b.strictNames.register("lock", b.spawn());
      await sim.sleep(4_000);
      expect(a.strictNames.whereis("lock")).toBeUndefined();
      const [first, second] = [watchLock(a), watchLock(a)];
      await sim.sleep(4_000);
      first.close();
      await lease.release();
      await sim.sleep(4_000);
      second.close();
      expect([first.changes, second.changes]).toEqual([["registered"], ["registered", "unregistered"]]);
    }
  }));

test("messages to a strict name reach each new holder once and in order", () =>
  onThreeNodes(
    async ([a, b, c], sim) => {
      // The queue has room for the messages of one round, but not for those of all rounds.
      const padding = "x".repeat(200_000);
      for (const node of [b, c, b]) {
        a.send({ strictName: "lock" }, [0]);
        await sim.sleep(100);
        const received: unknown[] = [];
        const process = node.spawn((message) => void received.push((message as unknown[])[0]));
        const lease = await node.strictNames.register("lock", process);
        for (const n of [1, 2]) a.send({ strictName: "lock" }, [n, padding]);
        await sim.sleep(200);
        expect(received).toEqual([1, 2]);
        await lease.release();
        expect(await a.strictNames.lookup("lock")).toBeUndefined();
      }
    },
    { limits: { outboundBytes: 1_048_576 } },
  ));

test("calls follow a strict name each time it moves", () =>
  onThreeNodes(async ([a, b, c]) => {
    for (const [turn, node] of [b, c, a, b, b].entries()) {
      const lease = await node.strictNames.register(
        "lock",
        node.spawn(() => turn),
        { wait: true },
      );
      expect(await a.call({ strictName: "lock" }, "who")).toBe(turn);
      expect(a.strictNames.whereis("lock")?.token).toBe(lease.token);
      await lease.release();
    }
  }));

test("each listing of several pages includes the names registered since the last", () =>
  onThreeNodes(
    async ([a, b]) => {
      for (const round of ROUNDS) {
        for (const n of [1, 2, 3])
          await b.strictNames.register(`${n}-${round}`, b.spawn(), { meta: "x".repeat(900) });
        expect((await a.strictNames.list()).holders.size).toBe(3 * round);
      }
    },
    { limits: { messageBytes: 4_096 } },
  ));
