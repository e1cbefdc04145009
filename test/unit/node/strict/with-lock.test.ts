import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { expect, expectTypeOf, onTestFinished, test } from "vitest";
import { defineObject, defineService, type Lock } from "../../../../src/index.ts";
import { cutOff, run } from "./with-lock-fixture.ts";

const never = (): never => expect.unreachable("The callback must not run.");
const untilLost = ({ signal }: Pick<Lock, "signal">) => once(signal, "abort");
const codeOf = (result: Promise<unknown>) =>
  result.then(
    () => "ok",
    ({ code }) => code,
  );

test("K1, K2: a lock is a strict name, held while the callback runs in the caller's context", () =>
  run(async (_, a, b) => {
    const context = new AsyncLocalStorage<string>();
    onTestFinished(() => context.disable());
    const callback = async (lock: Lock) => {
      expect([context.getStore(), lock.isHeld(), lock.tokenOf("x")]).toEqual(["caller", true, lock.token]);
      expect(await b.strictNames.lookup("x")).toMatchObject({ token: lock.token, meta: 7, node: a.id });
      expect(await codeOf(b.strictNames.register("x", b.spawn()))).toBe("NAME_TAKEN");
      return lock;
    };
    const lock = await context.run("caller", () => a.strictNames.withLock("x", callback, { meta: 7 }));
    expect([lock.signal.aborted, lock.isHeld(), await b.strictNames.lookup("x")]).toEqual([
      true,
      false,
      undefined,
    ]);
  }));

test("K3: ifAvailable skips only a lock that is taken", () =>
  run(async (sim, a, b) => {
    const options = { ifAvailable: true };
    await b.strictNames.register("y", b.spawn());
    expect(await a.strictNames.withLock(["x", "y"], never, options)).toBeUndefined();
    expectTypeOf(await a.strictNames.withLock("x", () => 1, options)).toEqualTypeOf<number | undefined>();
    expectTypeOf(await a.strictNames.withLock(["x"], async (lock) => lock)).not.toHaveProperty("token");
    const register = () => a.strictNames.register("y", a.spawn());
    expect(await codeOf(a.strictNames.withLock("x", register, options))).toBe("NAME_TAKEN");
    cutOff(sim, a);
    expect(await codeOf(a.strictNames.withLock("x", never, options))).toBe("NO_QUORUM");
  }));

test("K3: ifAvailable skips a lock whose holders change quickly", () =>
  run(async (sim, a, b) => {
    await a.strictNames.lookup("x");
    const queue = Array.from({ length: 60 }, () => b.strictNames.withLock("x", () => {}));
    await queue[0];
    for (let tries = 0; tries < 5; tries += 1, await sim.sleep(3))
      expect(await a.strictNames.withLock("x", never, { ifAvailable: true, timeoutMs: 50 })).toBeUndefined();
    await Promise.all(queue);
  }));

test("K4: locks on the same names in opposite orders run one after the other", () =>
  run(async (sim, a, b) => {
    const steps: string[] = [];
    const work = async () => {
      steps.push("begin");
      await sim.sleep(50);
      steps.push("end");
    };
    await Promise.all([
      a.strictNames.withLock(["x", "y", "x"], work),
      b.strictNames.withLock(["y", "x"], work),
    ]);
    expect(steps).toEqual(["begin", "end", "begin", "end"]);
  }));

test("K5, K7: timeoutMs and signal limit the wait for all names, and not the callback", () =>
  run(async (sim, a, b) => {
    const controller = new AbortController();
    const outer = async ({ signal }: Lock) => {
      controller.abort();
      const first = await b.strictNames.register("x", b.spawn());
      void sim.sleep(700).then(() => first.release());
      const beganAtMs = sim.nowMs;
      const nested = a.strictNames.withLock(["x", "y"], never, { timeoutMs: 1_000 });
      await expect(nested).rejects.toMatchObject({ code: "TIMEOUT", timeoutMs: 1_000 });
      expect(sim.nowMs - beganAtMs).toBeLessThan(1_200);
      return signal.aborted;
    };
    expect(await a.strictNames.withLock("y", outer, { timeoutMs: 500, signal: controller.signal })).toBe(
      false,
    );
  }));

test("K6: a lost lock aborts its signal and rejects, and the next one works", () =>
  run(async (sim, a) => {
    const lost = a.strictNames.withLock(["x", "y"], (lock) => {
      cutOff(sim, a);
      return untilLost(lock);
    });
    expect(await codeOf(lost)).toBe("LEASE_LOST");
    sim.heal();
    expect(await a.strictNames.withLock("x", () => 1)).toBe(1);
  }));

test("K8: a drain waits for a lock that is requested during it, and serves its calls", () =>
  run(async (sim, a, b) => {
    const Bank = defineService("bank", { calls: { pay: () => "paid" } });
    const Log = defineObject("log", { state: () => 0, calls: { add: () => "logged" } });
    a.serve(Bank);
    a.host(Log);
    const other = await b.strictNames.register("x", b.spawn());
    const drained = a.drain({ acceptMs: 0 });
    const result = a.strictNames.withLock("x", async () => {
      await sim.sleep(2_000);
      return [await a.service(Bank).pay(), await a.object(Log, "k").add()];
    });
    await sim.sleep(2_000);
    await other.release();
    expect(await result).toEqual(["paid", "logged"]);
    await drained;
  }));

test.each(["stop", "drain"])("K8: the end of %s rejects running and waiting locks", (how) =>
  run(async (sim, a) => {
    const running = codeOf(a.strictNames.withLock("x", untilLost));
    await sim.eventually(() => a.stats().leases.held === 1);
    const waiting = codeOf(a.strictNames.withLock("x", never));
    await (how === "stop" ? a.stop() : a.drain({ deadlineMs: 500 }));
    expect([await running, await waiting]).toEqual(["LEASE_LOST", "BUS_CLOSED"]);
  }),
);

test("K9: invalid, failed and aborted requests leave nothing behind", () =>
  run(async (_, a, b) => {
    const { processes } = a.stats();
    const options = [{ ifAvailable: 1 }, { timeoutMs: 0 }, { wait: true }, { meta: never }, null];
    const names = ["", [], ["x", ""], ["x", ["y"]], 7];
    for (const args of [
      ["x"],
      ...names.map((name) => [name, never]),
      ...options.map((each) => ["x", never, each]),
    ])
      expect(await codeOf(Reflect.apply(a.strictNames.withLock, a.strictNames, args))).toBe(
        "INVALID_ARGUMENT",
      );
    expect(a.stats().leases.granted).toBe(0);
    expect(await codeOf(a.strictNames.withLock("x", ({ tokenOf }) => tokenOf("y")))).toBe("INVALID_ARGUMENT");
    await b.strictNames.register("y", b.spawn());
    const signal = AbortSignal.timeout(200);
    await expect(a.strictNames.withLock(["x", "y"], never, { signal })).rejects.toSatisfy(
      (error) => error === signal.reason,
    );
    expect(a.stats()).toMatchObject({ processes, leases: { held: 0, waiting: 0, registering: 0 } });
  }));

test("K8: a held lock keeps the node's singletons running in a drain with acceptMs", () =>
  run(async (sim, a) => {
    const events: string[] = [];
    await a.singleton("job", () => ({ stop: () => void events.push("job stopped") })).ready();
    const locked = a.strictNames.withLock("x", async () => {
      events.push("locked");
      await sim.sleep(2_000);
      events.push("work done");
    });
    await sim.eventually(() => events.includes("locked"));
    await Promise.all([a.drain({ acceptMs: 0 }), locked]);
    expect(events).toEqual(["locked", "work done", "job stopped"]);
  }));

function* rows() {
  yield never();
}

async function* pages() {
  yield never();
}

test.each<[string, () => unknown]>([
  ["is a generator", rows],
  ["is an async generator", pages],
  ["returns a generator", () => pages()],
  ["resolves with a generator", async () => rows()],
])("a callback that %s is refused, and frees the lock", (_, callback) =>
  run(async (_, a, b) => {
    const refusal = { code: "INVALID_ARGUMENT", message: expect.stringContaining("returned a generator") };
    for (const options of [{}, { ifAvailable: true }, { permits: 2 }, { permits: 2, take: "all" } as const])
      await expect(a.strictNames.withLock("x", callback, options)).rejects.toMatchObject(refusal);
    await expect(a.strictNames.withLock(["x", "y"], callback)).rejects.toMatchObject(refusal);
    expect(await b.strictNames.withLock("x", () => "free", { permits: 2, take: "all" })).toBe("free");
    expect(await b.strictNames.lookup("y")).toBeUndefined();
  }),
);

test("a callback may return an iterator over finished work", () =>
  run(async (_, a) => {
    expect([...(await a.strictNames.withLock("x", () => [1, 2].values()))]).toEqual([1, 2]);
  }));
