import { expect, test } from "vitest";
import { defineObject, objectNamed } from "../../../../../src/features/objects/define.ts";
import { shardOf } from "../../../../../src/features/objects/shards.ts";
import type { AnyObjectType } from "../../../../../src/features/objects/types.ts";
import { CallFailedError } from "../../../../../src/kernel/errors/errors.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { failureOf, startCluster } from "../cluster.ts";

interface SlowType extends AnyObjectType {
  readonly definition: { readonly calls: { ask(self: never, others: readonly string[]): Promise<string> } };
}

test("a drain completes while one object is calling another that is deactivating", async () => {
  const { nodes, shells, store } = await startCluster("ending", "a", "b");
  const [a, b] = nodes;
  const ending = new Set<string>();
  const Slow = defineObject("slow", {
    state: () => 0,
    idleMs: 1_000,
    calls: {
      async ask(self, others: readonly string[]): Promise<string> {
        const [next, ...rest] = others;
        return next === undefined ? "answered" : self.object(objectNamed<SlowType>("slow"), next).ask(rest);
      },
    },
    async onStop(self) {
      ending.add(String(self.key));
      await pause(shells.clock, 2_000);
    },
  });
  a.host(Slow, { store });
  await shells.until(a.object(Slow, "x").ask([]));
  await shells.eventually(() => ending.has("x"));
  const answer = a.object(Slow, "y").ask(["x"]);
  await shells.run(100);
  b.host(Slow, { store });
  await shells.run(500);
  const left = a.drain();
  expect(await shells.until(answer)).toBe("answered");
  await shells.until(left);
});

test("an object reloads its state after another node's takeover makes its save fail", async () => {
  const { nodes, shells, store } = await startCluster("taken over", "a");
  const [a] = nodes;
  const Log = defineObject("log", {
    state: () => [] as string[],
    calls: {
      add: (self, line: string) => void self.state.push(line),
      set: (self, afterMs: number) => self.alarm(afterMs),
      stop: (self) => self.end(),
    },
    reads: { lines: (state) => state },
    onAlarm: (self) => void self.state.push("rings"),
  });
  const takeOver = () =>
    shells.until(store.claim({ type: "log", key: "x", shard: shardOf("log", "x") }, undefined));
  a.host(Log, { store });
  const log = a.object(Log, "x");
  await shells.until(log.add("one"));
  await takeOver();
  expect(await shells.until(failureOf(log.add("two")))).toMatchObject({ outcome: "unsaved" });
  const beganMs = shells.clock.now().monotonicMs;
  await shells.until(log.add("three"));
  expect(shells.clock.now().monotonicMs - beganMs).toBeLessThan(100);
  await shells.until(log.set(5_000));
  await takeOver();
  await shells.run(6_000);
  expect(await shells.until(log.lines())).toEqual(["one", "three", "rings"]);
  await shells.until(log.set(5_000));
  await shells.until(log.stop());
  await shells.run(6_000);
  expect(await shells.until(log.lines())).toEqual(["one", "three", "rings", "rings"]);
});

test("a call that failed after saving is not rerun with the same idempotency id", async () => {
  const { nodes, shells, store } = await startCluster("saved by hand", "a", "b");
  const [a, b] = nodes;
  const Purse = defineObject("purse", {
    state: () => 0,
    calls: {
      async pay(self, workMs: number, fails = false) {
        self.state += 1;
        await self.save();
        await pause(shells.clock, workMs);
        if (fails) throw new Error("as planned");
        return self.state;
      },
    },
    reads: { paid: (state) => state },
  });
  a.host(Purse, { store });
  const named = (id: string) => b.object(Purse, "x", { id, timeoutMs: 60_000 });
  expect(await shells.until(named("one").pay(0))).toBe(1);
  expect(await shells.until(named("one").pay(0))).toBe(1);
  expect(await shells.until(failureOf(named("two").pay(0, true)))).toBeInstanceOf(CallFailedError);
  expect(await shells.until(failureOf(named("two").pay(0, true)))).toMatchObject({ outcome: "unknown" });
  const third = failureOf(named("three").pay(30_000));
  await shells.run(1_000);
  b.host(Purse, { store });
  await shells.run(1_000);
  shells.network.kill("a");
  expect(await shells.until(third)).toMatchObject({ outcome: "unknown" });
  expect(await shells.until(b.object(Purse, "x").paid())).toBe(3);
});

test("a call fails with an unknown outcome if the store never answers the save that it requested", async () => {
  const { nodes, shells, store } = await startCluster("save by hand", "a");
  const [a] = nodes;
  const Purse = defineObject("purse", {
    state: () => 0,
    calls: {
      async pay(self) {
        self.state += 1;
        await self.save();
      },
    },
    reads: { paid: (state) => state },
  });
  a.host(Purse, { store });
  await shells.until(a.object(Purse, "x").pay());
  store.loseAnswers();
  const paid = failureOf(a.object(Purse, "x").pay());
  await shells.run(100);
  const id = { type: "purse", key: "x", shard: shardOf("purse", "x") };
  await shells.until(failureOf(store.claim(id, undefined)));
  store.heal();
  expect(await shells.until(paid)).toMatchObject({ code: "OBJECT_MOVED", outcome: "unknown" });
  expect(await shells.until(a.object(Purse, "x").paid())).toBe(2);
});

test("a deleted state is gone from the store by the time the caller gets the reply", async () => {
  const { nodes, shells, store } = await startCluster("forgotten", "a", "b");
  const [a, b] = nodes;
  const Account = defineObject("account", {
    state: () => ({ email: "" }),
    calls: {
      set(self, email: string) {
        self.state.email = email;
      },
      delete: (self) => self.end({ forget: true }),
    },
    reads: { email: ({ email }) => email },
    async onStop(self) {
      self.state.email = "written too late";
      await self.save();
      await pause(shells.clock, 5_000);
    },
  });
  a.host(Account, { store });
  const account = b.object(Account, "ann", { timeoutMs: 60_000 });
  await shells.until(account.set("ann@example.org"));
  store.stall();
  let isTold = false;
  const deleted = account.delete().then(() => {
    isTold = true;
  });
  await shells.run(1_000);
  expect(isTold).toBe(false);
  store.heal();
  await shells.until(deleted);
  await shells.run(1_000);
  shells.network.kill("a");
  await shells.run(5_000);
  b.host(Account, { store });
  expect(await shells.until(account.email())).toBe("");
});

test("a call's request to delete its object's state takes effect unless the call throws", async () => {
  const { nodes, shells, store } = await startCluster("not forgotten", "a");
  const [a] = nodes;
  const stops: string[] = [];
  const Account = defineObject("account", {
    state: () => 0,
    calls: {
      add(self) {
        self.state += 1;
      },
      async forget(self, fails: boolean) {
        self.end({ forget: true });
        await self.save();
        if (fails) throw new Error("as planned");
      },
    },
    reads: { sum: (state) => state },
    onStop: (_self, why) => void stops.push(why),
  });
  a.host(Account, { store });
  const account = a.object(Account, "x");
  await shells.until(account.add());
  await shells.until(failureOf(account.forget(true)));
  await shells.run(1_000);
  expect(stops).toEqual([]);
  expect(await shells.until(account.sum())).toBe(1);
  await shells.until(account.forget(false));
  expect(await shells.until(account.sum())).toBe(0);
});

test("a retried call reports an unknown outcome if an earlier attempt may have run", async () => {
  const { nodes, shells, store } = await startCluster("made before", "a", "b");
  const [a, b] = nodes;
  let isBroken = false;
  const Purse = defineObject("purse", {
    state: () => 0,
    calls: {
      pay(self) {
        self.state += 1;
      },
    },
    onStart() {
      if (isBroken) throw new Error("as planned");
    },
  });
  a.host(Purse, { store });
  await shells.until(b.object(Purse, "x").pay());
  // The store applies the save, but its reply is lost.
  store.loseAnswers();
  const paid = failureOf(b.object(Purse, "x", { id: "order 7", timeoutMs: 60_000 }).pay());
  await shells.run(100);
  shells.network.kill("a");
  store.heal();
  isBroken = true;
  b.host(Purse, { store });
  expect(await shells.until(paid)).toMatchObject({ cause: { message: "as planned" }, outcome: "unknown" });
});

test("a draining node yields to the event loop between shards, even if no shard has to wait", async () => {
  const { nodes, shells } = await startCluster("in waves", "a");
  const [a] = nodes;
  const stoppedInTurn: number[] = [];
  let stopped = 0;
  const Quick = defineObject("quick", {
    state: () => 0,
    calls: { touch: () => undefined },
    onStop() {
      stopped += 1;
      if (stopped > 1) return;
      shells.clock.endOfTurn(() => {
        stoppedInTurn.push(stopped);
        stopped = 0;
      });
    },
  });
  a.host(Quick);
  await shells.until(Promise.all(Array.from({ length: 200 }, (_, key) => a.object(Quick, `${key}`).touch())));
  await shells.until(a.drain());
  expect(stoppedInTurn.reduce((sum, count) => sum + count)).toBe(200);
  expect(Math.max(...stoppedInTurn)).toBeLessThan(50);
});

test("a cancelled call that is then redirected does not block later calls to its shard", async () => {
  const { nodes, shells } = await startCluster("given up", "a", "b");
  const [a, b] = nodes;
  const Near = defineObject("near", {
    state: () => 0,
    together: () => "one",
    async onStart(self) {
      if (self.key !== "ending") return;
      await pause(shells.clock, 1_000);
      self.end();
    },
    calls: { long: () => pause(shells.clock, 25_000), quick: () => "done" },
  });
  a.host(Near);
  await shells.until(b.object(Near, "idle").quick());
  const long = b.object(Near, "busy", { timeoutMs: 60_000 }).long();
  const enough = new AbortController();
  shells.clock.after(100, () => enough.abort());
  await shells.until(failureOf(b.object(Near, "ending", { signal: enough.signal }).quick()));
  await shells.run(2_000);
  expect(await shells.until(b.object(Near, "idle").quick())).toBe("done");
  await shells.until(long);
});

test.each([["a"], ["b"], ["a and b"]])(
  "object states are merged after a partition even while nodes drain (draining: %s)",
  async (leaving) => {
    const { nodes, shells } = await startCluster("merged late", "a", "b", "c");
    const [a, b, c] = nodes;
    const Log = defineObject("log", {
      state: () => [] as string[],
      calls: { add: (self, line: string) => void self.state.push(line) },
      reads: { lines: (state) => state.toSorted().join() },
      merge: (mine, theirs) => [...mine, ...theirs],
    });
    const keys = Array.from({ length: 30 }, (_, index) => `k${index}`);
    for (const node of nodes) node.host(Log, { deployment: node === c ? 0 : 1 });
    await shells.run(6_000);
    shells.network.partition([["a"], ["b", "c"]]);
    await shells.run(20_000);
    for (const key of keys)
      for (const node of [a, b]) await shells.until(node.object(Log, key).add(node.name));
    shells.network.heal();
    await shells.eventually(() => [a, b].every((node) => node.groups.count("objects:log") === 3));
    const leavers = nodes.filter(({ name }) => leaving.split(" ").includes(name));
    await shells.until(Promise.all(leavers.map((node) => node.drain())));
    await shells.run(20_000);
    const lines = await shells.until(Promise.all(keys.map((key) => c.object(Log, key).lines())));
    expect(lines).toEqual(keys.map(() => "a,b"));
  },
);
