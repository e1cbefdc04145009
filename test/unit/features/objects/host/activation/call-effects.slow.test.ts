import { expect, test } from "vitest";
import { z } from "zod";
import { defineObject, objectNamed } from "../../../../../../src/features/objects/define.ts";
import { shardOf } from "../../../../../../src/features/objects/shards.ts";
import type { AnyDefinition, ObjectType, Reads, Self } from "../../../../../../src/features/objects/types.ts";
import { type Clock, pause } from "../../../../../../src/kernel/time/clock.ts";
import { deferred } from "../../../../../../src/runtime/waiting/waits.ts";
import { failureOf, startCluster } from "../../cluster.ts";

type Step = (self: Self<unknown>) => unknown;

/** Sets up one stored object whose calls run functions supplied by the test. */
async function setUp(seed: string, parts: Partial<AnyDefinition> = {}) {
  const { shells, store } = await startCluster(seed);
  const wall = { offsetMs: 0 };
  const clock: Clock = {
    after: (delayMs, run) => shells.clock.after(delayMs, run),
    endOfTurn: (run) => shells.clock.endOfTurn(run),
    now: () => ({ ...shells.clock.now(), wallMs: shells.clock.now().wallMs + wall.offsetMs }),
  };
  const a = await shells.start("a", {}, clock);
  const steps: Step[] = [];
  const define = (own: Partial<AnyDefinition>) =>
    defineObject("box", {
      state: (): unknown => "new",
      ...own,
      calls: { run: (self: Self<unknown>, step: number) => steps[step]?.(self) },
      reads: { look: (state: unknown) => state },
    });
  const Box = define(parts);
  let host = a.host(Box, { store });
  const box = a.object(Box, "x", { timeoutMs: 60_000 });
  const begin = (step: Step) => failureOf(box.run(steps.push(step) - 1));
  const id = { type: "box", key: "x", shard: shardOf("box", "x") };
  return {
    ...{ a, begin, box, id, shells, store, wall },
    run: (step: Step) => shells.until(begin(step)),
    look: () => shells.until(failureOf(box.look())),
    stored: () => shells.until(store.read(id)),
    async redeploy(own: Partial<AnyDefinition>) {
      await shells.until(host.close());
      host = a.host(define(own), { store });
    },
  };
}

const set =
  (state: unknown): Step =>
  (self) =>
    (self.state = state);
const thenThrow =
  (step: Step): Step =>
  async (self) => {
    await step(self);
    throw new Error("failed");
  };

test("a call that throws leaves the object's alarm unchanged", async () => {
  let rings = 0;
  const { run, shells } = await setUp("rollback", { onAlarm: () => (rings += 1) });
  await run(thenThrow((self) => self.alarm(100)));
  await shells.run(1_000);
  await run((self) => self.alarm(1_000));
  await run(thenThrow((self) => self.alarm(100)));
  await run(thenThrow((self) => self.alarm(undefined)));
  await shells.run(900);
  expect(rings).toBe(0);
  await shells.run(200);
  expect([rings, await run((self) => self.alarmMs)]).toEqual([1, { resolved: undefined }]);
});

test("the alarm backoff doubles after each failed onAlarm, and resets on success", async () => {
  const times: number[] = [];
  const { run, shells } = await setUp("backoff", {
    onAlarm(self) {
      if (times.push(self.nowMs) !== 3) throw new Error("failed");
      self.alarm(1_000);
    },
  });
  await run((self) => self.alarm(0));
  await shells.run(10_000);
  expect(times.slice(1).map((atMs, index) => Math.round(atMs - (times[index] ?? 0)))).toEqual([
    2_000, 4_000, 1_000, 2_000,
  ]);
});

test("an alarm follows the wall clock when the clock is set back", async () => {
  let rings = 0;
  const { run, shells, wall } = await setUp("set back", { onAlarm: () => (rings += 1) });
  await run((self) => self.alarm(1_000));
  wall.offsetMs = -2_000;
  await shells.run(2_900);
  expect(rings).toBe(0);
  await shells.run(200);
  expect(rings).toBe(1);
});

test("an object's context rejects invalid arguments, and any change after the call has ended", async () => {
  const { run } = await setUp("self", { onAlarm: () => undefined });
  for (const afterMs of [-1, Number.NaN, Number.POSITIVE_INFINITY, "1"])
    expect(await run((self) => self.alarm(afterMs as number))).toMatchObject({ cause: { path: "afterMs" } });
  expect(await run((self) => self.after(1 as never))).toMatchObject({ cause: { path: "effect" } });
  const kept: Self<unknown>[] = [];
  await run(thenThrow((self) => kept.push(self)));
  await run((self) => kept.push(self));
  expect(kept).toHaveLength(2);
  for (const self of kept) {
    for (const use of [() => self.state, () => set(1)(self), () => self.alarm(1), () => self.end()])
      expect(use).toThrow("after the call had ended");
    expect(() => self.after(() => undefined)).toThrow("after the call had ended");
    await expect(self.save()).rejects.toThrow("after the call had ended");
  }
});

test("an object's stop hook cannot save a new state after the object has deleted its state", async () => {
  const reasons: string[] = [];
  const { run, shells, stored } = await setUp("forget", {
    onStop(self, why) {
      reasons.push(why);
      self.state = "from onStop";
    },
  });
  await run(set("saved"));
  await run((self) => {
    self.end({ forget: true });
    self.end();
  });
  await shells.run(100);
  expect([await stored(), reasons]).toEqual([undefined, ["ended"]]);
});

test("state changes in an object's stop hook are saved, and an error in that hook is logged", async () => {
  const { look, redeploy, run, shells } = await setUp("onStop", { onStop: set("stopped") });
  await run(set("running"));
  await redeploy({ onStop: thenThrow(set("lost")) });
  expect(await look()).toEqual({ resolved: "stopped" });
  await redeploy({});
  expect(await look()).toEqual({ resolved: "stopped" });
  expect(shells.log.map(({ message }) => message)).toContain("onStop of an object threw an error.");
});

test("an after-save callback that throws is logged, and the next one still runs", async () => {
  const { a, run, shells } = await setUp("effects");
  const seen: unknown[] = [];
  await run(set("one"));
  const { bytes } = a.stats().objects;
  await run((self) => {
    self.state = "two";
    self.after(() => Promise.reject(new Error("effect failed")));
    self.after((state) => seen.push(state));
  });
  await shells.run(10);
  expect([seen, a.stats().objects.bytes]).toEqual([["two"], bytes]);
  expect(shells.log.at(-1)?.details).toMatchObject({ key: "x", error: "effect failed" });
});

test("a call fails with a not-saved error when another node has taken over its object", async () => {
  const { a, id, look, run, shells, store } = await setUp("superseded");
  await run(set("one"));
  await shells.until(store.claim(id, undefined));
  const effects: unknown[] = [];
  const failure = await run((self) => {
    self.state = "two";
    self.after((state) => effects.push(state));
  });
  expect(failure).toMatchObject({ code: "OBJECT_MOVED", outcome: "unsaved" });
  expect([await look(), effects]).toEqual([{ resolved: "one" }, []]);
  const { byType, failedSaves, saves } = a.stats().objects;
  expect([saves, failedSaves, byType["box"]?.saveLatency.count]).toEqual([1, 1, 1]);
  expect(byType["box"]?.methods["run"]).toMatchObject({ calls: 2, failures: { OBJECT_MOVED: 1 } });
});

test("when an object's explicit save fails, the error has its caller's stack trace", async () => {
  const { id, run, shells, store } = await setUp("save stack");
  await run(set("one"));
  await shells.until(store.claim(id, undefined));
  let stack: string | undefined;
  await run(async function usersCall(self) {
    self.state = "two";
    await self.save().catch((error: Error) => {
      stack = error.stack;
    });
  });
  expect(stack).toContain("usersCall");
});

test("a call has an unknown outcome if the object store rejects the retry of its save", async () => {
  const { a, begin, id, look, run, shells, store } = await setUp("refused retry");
  await run(set("one"));
  store.loseAnswers();
  const sent = begin(set("two"));
  await shells.eventually(() => a.stats().objects.failedSaves === 1);
  const behind = [begin(set("three")), begin(thenThrow(() => undefined))];
  store.heal();
  await shells.until(store.claim(id, undefined));
  expect(await shells.until(Promise.all([sent, ...behind]))).toMatchObject(
    ["unknown", "unsaved", "unsaved"].map((outcome) => ({ code: "OBJECT_MOVED", outcome })),
  );
  expect(await look()).toEqual({ resolved: "two" });
});

test("each reply waits for the save that contains its call's change", async () => {
  const { begin, look, run, shells, store } = await setUp("two saves");
  await run(set("one"));
  store.stall();
  const first = begin(set("two"));
  await shells.run(20);
  const answers: unknown[] = [];
  void begin(set("three")).then((answer) => answers.push(answer));
  await shells.run(20);
  store.heal();
  store.stall();
  await shells.until(first);
  expect([await look(), answers]).toEqual([{ resolved: "two" }, []]);
  store.heal();
  await shells.run(20);
  expect(answers).toEqual([{ resolved: "three" }]);
});

test("an object saves its changes before it calls another object", async () => {
  const { a, begin, run, shells, store } = await setUp("call out");
  let calls = 0;
  const Other = defineObject("other", { state: () => 0, calls: { ping: () => (calls += 1) } });
  a.host(Other);
  await run(set("one"));
  store.stall();
  void begin(set("two"));
  const called = begin((self) => self.object(Other, "y").ping());
  await shells.run(1_000);
  expect(calls).toBe(0);
  store.heal();
  expect(await shells.until(called)).toEqual({ resolved: 1 });
});

test("a call that leaves the state unchanged causes no save", async () => {
  const { a, run } = await setUp("unchanged");
  for (const step of [set({ n: 1 }), set({ n: 1 }), (self: Self<unknown>) => self.state]) await run(step);
  expect(a.stats().objects.saves).toBe(1);
});

test("object statistics include lifecycle hooks and the arguments of queued calls", async () => {
  const onStart = () => undefined;
  const { a, begin, run, shells } = await setUp("stats", { onStart, onAlarm: thenThrow(() => undefined) });
  const stats = () => a.stats().objects.byType["box"];
  await run((self) => self.alarm(0));
  const calls = [begin(() => pause(shells.clock, 1_000)), begin(set(1))];
  await shells.run(500);
  expect(stats()?.mailboxBytes).toBeGreaterThan(0);
  await shells.until(Promise.all(calls));
  expect(stats()).toMatchObject({
    mailboxBytes: 0,
    queueWait: { count: 3 },
    methods: { onStart: { calls: 1, failures: {} }, run: { calls: 3, latency: { count: 3 } } },
  });
  expect(Object.values(stats()?.methods["onAlarm"]?.failures ?? {})).toEqual([1]);
});

test("an object's start and alarm hooks wait until its invalid state is repaired", async () => {
  const hooks: unknown[] = [];
  const onAlarm: Step = (self) => hooks.push(`onAlarm ${self.state}`);
  const { look, redeploy, run, shells } = await setUp("repair", { onAlarm });
  await run((self) => {
    self.state = "text";
    self.alarm(500);
  });
  await redeploy({ schema: z.number(), onAlarm, onStart: (self) => hooks.push(`onStart ${self.state}`) });
  expect(await look()).toMatchObject({ cause: { path: "state" } });
  await shells.run(1_000);
  expect(hooks).toEqual([]);
  await run(set(1));
  await shells.run(3_000);
  expect([hooks, await look()]).toEqual([["onStart 1", "onAlarm 1"], { resolved: 1 }]);
});

test("an object's repaired state is kept even if its start hook then throws", async () => {
  const { a, look, redeploy, run, shells } = await setUp("repair fails");
  await run(set("text"));
  await redeploy({ schema: z.number(), onStart: thenThrow(() => undefined) });
  await run(set(1));
  await shells.run(100);
  expect([a.stats().objects.active, shells.log.at(-1)?.message]).toEqual([
    0,
    "onStart of an object threw an error.",
  ]);
  await redeploy({});
  expect(await look()).toEqual({ resolved: 1 });
});

test("a call fails if its object's state is outdated and has no upgrade function", async () => {
  const { look, redeploy, run, stored } = await setUp("no upgrade");
  await run(set("one"));
  await redeploy({ version: 2 });
  expect(await look()).toMatchObject({ outcome: "none", message: expect.stringContaining("no `upgrade`") });
  expect((await stored())?.version).toBe(1);
});

test("a state over 16 MiB fails the call, and the previous state is kept", async () => {
  const { look, run } = await setUp("large");
  await run(set("one"));
  const failure = await run((self) => void set(new Uint8Array(16 * 2 ** 20))(self));
  expect(failure).toMatchObject({
    name: "CallFailedError",
    outcome: "unsaved",
    cause: { limit: "stateBytes" },
  });
  expect(await look()).toEqual({ resolved: "one" });
});

test("an after-save callback may call its own object", async () => {
  const { a, look, run, shells } = await setUp("detached");
  const seen: unknown[] = [];
  const Own =
    objectNamed<ObjectType<unknown, { run(self: unknown, step: number): unknown }, Reads<unknown>>>("box");
  await run(set("from the effect"));
  await run((self) => {
    self.state = "from the call";
    self.after(async () => seen.push(await failureOf(self.object(Own, "x").run(0))));
  });
  await shells.run(100);
  expect([seen, await look()]).toEqual([[{ resolved: "from the effect" }], { resolved: "from the effect" }]);
  expect(a.stats().objects.starts).toBe(1);
});

test("a read never returns an object's initial state after another node has stored a newer one", async () => {
  const loaded = deferred<void>();
  let starts = 0;
  const state = () => loaded.promise.then(() => `start ${++starts}`);
  const { box, id, shells, store } = await setUp("read superseded", { state });
  const answer = box.look();
  await shells.run(100);
  await shells.until(store.claim(id, undefined));
  loaded.resolve();
  expect(await shells.until(answer)).toBe(`start ${starts}`);
  expect(starts).toBeGreaterThan(1);
});

test("an object eventually stops retrying a save that its store never confirms", async () => {
  const { a, begin, redeploy, run, shells, store } = await setUp("give up");
  await run(set("one"));
  store.refuse();
  const failure = begin(set("two"));
  await shells.run(100);
  expect(shells.log.at(-1)?.message).toBe("An object could not be saved. The save will be retried.");
  await redeploy({});
  expect(await failure).toMatchObject({ code: "OBJECT_MOVED", outcome: "unknown" });
  store.heal();
  await shells.run(10_000);
  expect(a.stats().objects).toMatchObject({ saves: 1, bytes: 0 });
});

test("a default value that the schema adds to an object's state is saved before a read returns it", async () => {
  const { a, look, redeploy, run } = await setUp("defaults");
  await run(set(new Map([["k", {}]])));
  await redeploy({ schema: z.map(z.string(), z.object({ n: z.number().default(1) })) });
  expect([await look(), a.stats().objects.saves]).toEqual([{ resolved: new Map([["k", { n: 1 }]]) }, 2]);
});

test("an object's abort signal is already aborted if it is first accessed after the object stops", async () => {
  const { run, shells } = await setUp("signal");
  const kept: Self<unknown>[] = [];
  await run((self) => {
    kept.push(self);
    self.end();
  });
  await shells.run(100);
  expect(kept.map(({ signal }) => signal.aborted)).toEqual([true]);
});

test("no call runs when the store denies the node ownership of the object", async () => {
  const { begin, shells, store } = await setUp("claim refused");
  const claim = store.claim.bind(store);
  store.claim = async () => "superseded";
  let runs = 0;
  const answer = begin(() => (runs += 1));
  await shells.run(500);
  expect(runs).toBe(0);
  store.claim = claim;
  expect(await shells.until(answer)).toEqual({ resolved: 1 });
});

test("a call that arrives while an object is stopping is served after the object restarts", async () => {
  const events: string[] = [];
  const stop = deferred<void>();
  const { begin, run, shells } = await setUp("during onStop", {
    idleMs: 1_000,
    onStart: () => events.push("start"),
    onStop: () => events.push("stop") && stop.promise,
  });
  await run(set("one"));
  await shells.run(3_000);
  const call = begin(() => events.push("call"));
  await shells.run(100);
  stop.resolve();
  await shells.until(call);
  expect(events).toEqual(["start", "stop", "start", "call"]);
});
