import { AsyncLocalStorage } from "node:async_hooks";
import { inspect } from "node:util";
import { pino } from "pino";
import { describe, expect, onTestFinished, test } from "vitest";
import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { defineObject, objectNamed } from "../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../src/features/objects/store.ts";
import type { AnyDefinition } from "../../../src/features/objects/types.ts";
import { createPresence, createPubSub, keepBy } from "../../../src/index.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { Shells } from "../../support/clusters/shells.ts";
import { allowLeftovers } from "../../support/memory/leaks.ts";
import { failureOf, startCluster } from "../features/objects/cluster.ts";

/** Replaces a user callback. `proper` is the value that a correct callback would return. */
type Probe = (proper: unknown, argument?: unknown) => never;

interface Fixture {
  readonly shells: Shells;
  readonly store: ObjectStore;
  readonly a: ClusterNode;
  readonly b: ClusterNode;
}

interface Callback {
  /** The fields by which a warning identifies the callback. */
  readonly logged: object;
  /** Makes node `a` run the callback. Resolves with the caller's result, if there is a caller. */
  run(fixture: Fixture, probe: Probe): Promise<unknown>;
}

const never = (): Promise<never> => new Promise(() => undefined);

function host({ a, store }: Fixture, parts: Partial<AnyDefinition>) {
  const type = defineObject("box", { state: () => ({ list: [1] }), calls: { go: () => "done" }, ...parts });
  return { type, host: a.host(type, { store }) };
}

function call({ b, shells }: Fixture, name = "go", ...args: unknown[]): Promise<unknown> {
  return shells.until(failureOf(b.call({ object: "box", key: ["k"] }, { call: name, args })));
}

function ofBox(name: string, parts: (probe: Probe) => Partial<AnyDefinition>): Callback {
  return {
    logged: { callback: `box.${name}`, object: "box", key: ["k"] },
    run(fixture, probe) {
      host(fixture, parts(probe));
      return call(fixture, name === "look" ? name : "go", { list: [1] });
    },
  };
}

async function splitAndHeal({ shells }: Fixture, meanwhile: () => Promise<unknown>): Promise<void> {
  shells.network.partition([["a"], ["b"]]);
  await shells.run(12_000);
  await shells.until(meanwhile());
  shells.network.heal();
}

const CALLBACKS: Record<string, Callback> = {
  handler: {
    logged: { callback: "handler", label: expect.stringMatching(/./), pid: expect.stringMatching(/^a@/) },
    run: ({ a, b, shells }, probe) =>
      shells.until(
        failureOf(
          b.call(
            a.spawn((message) => probe(1, message)),
            { list: [1] },
          ),
        ),
      ),
  },
  listener: {
    logged: { callback: "listener", topic: "news" },
    async run({ a }, probe) {
      createPubSub(a).subscribe("news", (message) => probe(undefined, message));
      createPubSub(a).broadcast("news", { list: [1] });
    },
  },
  onNotice: {
    logged: { callback: "onNotice", pid: expect.stringMatching(/^a@/) },
    async run({ a, shells }, probe) {
      await shells.until(
        a.names.register("n", a.spawn(undefined, { onNotice: (notice) => probe(undefined, notice) })),
      );
      await shells.until(a.names.reregister("n", a.spawn()));
    },
  },
  resolver: {
    logged: { callback: "resolver", name: "n" },
    async run(fixture, probe) {
      const { a, b, shells } = fixture;
      const first = a.spawn();
      await splitAndHeal(fixture, async () => {
        await a.names.register("n", first, {
          resolve: (clash) => probe({ keep: first.pid, losers: "exit" }, clash),
        });
        await pause(shells.clock, 100);
        await b.names.register("n", b.spawn());
      });
      await shells.run(10_000);
      expect([a, b].map((node) => node.names.whereis("n")?.pid)).toEqual([first.pid, first.pid]);
    },
  },
  call: ofBox("go", (probe) => ({ calls: { go: (_self, input) => probe(1, input) } })),
  read: ofBox("look", (probe) => ({ reads: { look: (state) => probe(1, state) } })),
  after: ofBox("after", (probe) => ({
    calls: { go: (self) => self.after((state) => probe(undefined, state)) },
  })),
  onStart: ofBox("onStart", (probe) => ({ onStart: (self) => probe(undefined, self.key) })),
  onStop: ofBox("onStop", (probe) => ({
    calls: { go: (self) => self.end() },
    onStop: (self) => probe(undefined, self.key),
  })),
  onAlarm: ofBox("onAlarm", (probe) => ({
    calls: { go: (self) => self.alarm(10) },
    onAlarm: (self) => probe(undefined, self.key),
  })),
  state: ofBox("state", (probe) => ({ state: (key) => probe({}, key) })),
  upgrade: {
    logged: { callback: "box.upgrade", key: ["k"] },
    async run(fixture, probe) {
      const old = host(fixture, { calls: { go: (self) => self.state } });
      await call(fixture);
      await fixture.shells.until(old.host.close());
      await fixture.shells.run(100);
      host(fixture, { version: 2, upgrade: (state) => probe({}, state) });
      return call(fixture);
    },
  },
  merge: {
    logged: { callback: "box.merge", key: "k" },
    async run(fixture, probe) {
      const { a, b, shells } = fixture;
      const calls = { go: (self: { state: unknown }) => self.state };
      const type = defineObject("box", {
        state: () => ({ list: [1] }),
        calls,
        merge: (mine, theirs) => probe(mine, theirs),
      });
      for (const node of [a, b]) node.host(type);
      await splitAndHeal(fixture, () => Promise.all([a, b].map((node) => node.object(type, "k").go())));
      await shells.run(3_000);
    },
  },
  "start of a singleton": {
    logged: { callback: "start", singleton: "job" },
    run: async ({ a }, probe) => void a.singleton("job", (role) => probe({}, role)),
  },
  "stop of a singleton": {
    logged: { callback: "stop", singleton: "job" },
    async run({ a, shells }, probe) {
      const job = a.singleton("job", () => ({ stop: () => probe(1) }));
      await shells.eventually(() => job.runsHere);
      void job.leave();
    },
  },
  "handle of a singleton": {
    logged: { callback: "handle", singleton: "job" },
    async run({ a, b, shells }, probe) {
      a.singleton("job", () => ({ handle: (message) => probe(1, message) }));
      await shells.run(500);
      return shells.until(failureOf(b.call({ name: "job" }, { list: [1] })));
    },
  },
};

/** Describes the callbacks in test titles. */
const LABELS: Record<string, string> = {
  handler: "a process's message handler",
  listener: "a topic listener",
  onNotice: "a process's onNotice hook",
  resolver: "a clash resolver",
  call: "an object's method",
  read: "an object's read-only method",
  after: "an object's after-save callback",
  onStart: "an object's onStart hook",
  onStop: "an object's onStop hook",
  onAlarm: "an object's onAlarm hook",
  state: "an object's state initializer",
  upgrade: "an object's state migration",
  merge: "an object's state merge after a partition",
  "start of a singleton": "a singleton's start function",
  "stop of a singleton": "a singleton's stop function",
  "handle of a singleton": "a singleton's message handler",
};

/** Overwrites every mutable part of a value. */
function mutateDeeply(value: unknown, depth = 0): void {
  if (typeof value !== "object" || value === null || value instanceof AbortSignal || depth > 3) return;
  for (const [key, part] of Object.entries(value)) {
    mutateDeeply(part, depth + 1);
    Reflect.set(value, key, "changed");
  }
  if (Array.isArray(value)) Reflect.set(value, "length", 0);
}

const BEHAVIOURS: Record<string, (proper: unknown, argument: unknown) => unknown> = {
  throws: () => {
    throw new Error("boom");
  },
  rejects: () => Promise.reject(new Error("boom")),
  "throws a value that cannot be printed": () => {
    throw Object.create(null);
  },
  hangs: never,
  "returns an invalid value": () => Symbol("nonsense"),
  "changes its argument": (proper, argument) => {
    mutateDeeply(argument);
    return proper;
  },
};

function collectRejections(): readonly unknown[] {
  const unhandled: unknown[] = [];
  const listener = (reason: unknown): void => void unhandled.push(reason);
  process.on("unhandledRejection", listener);
  onTestFinished(() => void process.off("unhandledRejection", listener));
  return unhandled;
}

async function setUp(seed: string, slowCallbackMs = 1_000): Promise<Fixture> {
  const { shells, store } = await startCluster(seed);
  const options = { limits: { slowCallbackMs } };
  return { shells, store, a: await shells.start("a", options), b: await shells.start("b", options) };
}

function storage(): AsyncLocalStorage<string> {
  const request = new AsyncLocalStorage<string>();
  onTestFinished(() => request.disable());
  return request;
}

describe.each(
  Object.entries(CALLBACKS).map(([name, callback]) => [LABELS[name] ?? name, name, callback] as const),
)("user callback: %s", (_label, name, callback) => {
  test.each(Object.keys(BEHAVIOURS))("a node keeps working when the callback %s", async (behaviour) => {
    if (name === "upgrade" && behaviour === "hangs") allowLeftovers("objectBytes");
    const unhandled = collectRejections();
    const request = storage();
    const contexts: unknown[] = [];
    const probe = ((proper, argument) => {
      contexts.push(request.getStore());
      return BEHAVIOURS[behaviour]?.(proper, argument);
    }) as Probe;
    // The whole test, including the start of the nodes, runs inside an AsyncLocalStorage context.
    await request.run("ann", async () => {
      const fixture = await setUp(name);
      const { a, b, shells } = fixture;
      const result = await callback.run(fixture, probe);
      await shells.run(1_500);

      expect(new Set(contexts)).toEqual(new Set([undefined]));
      expect(unhandled).toEqual([]);
      expect(a.stats().bugs + b.stats().bugs).toBe(0);
      const reported = inspect([result, shells.log], { depth: 5 });
      if (behaviour === "throws" || behaviour === "rejects") expect(reported).toContain("boom");
      if (behaviour === "changes its argument") expect(reported).not.toMatch(/Error|changed/);
      const slow = shells.log.filter(({ details }) => "ageMs" in details).map(({ details }) => details);
      expect(slow).toMatchObject(
        behaviour === "hangs" ? [{ ...callback.logged, ageMs: expect.any(Number) }] : [],
      );
      const echo = a.spawn((message) => message);
      expect(await shells.until(b.call(echo, "alive"))).toBe("alive");
    });
  });
});

describe("async context", () => {
  test("AsyncLocalStorage.enterWith in one handler does not leak into the next", async () => {
    const request = storage();
    const { a, b, shells } = await setUp("enterWith");
    const process = a.spawn((user: string) => {
      const before = request.getStore();
      request.enterWith(user);
      return before;
    });
    const calls = [a, b].flatMap((node) => ["ann", "bob"].map((user) => node.call(process, user)));
    expect(await shells.until(Promise.all(calls))).toEqual([undefined, undefined, undefined, undefined]);
  });

  test("a thenable returned by a handler does not see the caller's async context", async () => {
    const request = storage();
    const { a, shells } = await setUp("thenable");
    const query = new Proxy(
      {},
      { get: () => (resolve: (value: unknown) => void) => resolve(request.getStore()) },
    );
    const process = a.spawn(() => query);
    expect(await request.run("ann", () => shells.until(a.call(process, 1)))).toBeUndefined();
  });

  test("a caller's AsyncLocalStorage context does not leak into stores, loggers or abort listeners", async () => {
    const request = storage();
    const seen = new Map<string, Set<unknown>>();
    const note = (where: string): void =>
      void seen.set(where, (seen.get(where) ?? new Set()).add(request.getStore()));
    const { shells, store } = await startCluster("others");
    const log = (): void => note("logger");
    const node = await shells.start("a", { logger: { debug() {}, info() {}, warn: log, error: log } });
    const noting: ObjectStore = {
      claim: (...given) => store.claim(...given).finally(() => note("claim")),
      save: (...given) => store.save(...given).finally(() => note("save")),
      due: (...given) => store.due(...given),
    };
    const Box = defineObject("box", {
      state: () => 0,
      calls: {
        go(self) {
          request.enterWith("set by the call");
          self.state += 1;
          return self.save();
        },
      },
    });
    node.host(Box, { store: noting });
    await request.run("ann", async () => {
      await shells.until(node.object(Box, "k").go());
      note("caller");
      const process = node.spawn(() => Promise.reject(new Error("logged")));
      process.signal.addEventListener("abort", () => note("abort"));
      node.send(process, 1);
      await shells.run(10);
      process.exit();
    });
    const none = new Set([undefined]);
    expect(Object.fromEntries(seen)).toEqual({
      claim: none,
      save: none,
      logger: none,
      abort: none,
      caller: new Set(["ann"]),
    });
  });
});

describe.each([
  ["local", "a"],
  ["remote", "b"],
] as const)("%s calls blocked by a slow callback", (_label, from) => {
  test.each([5_000, 60])(
    "a timeout error names the handler that blocked the call (timeout: %i ms)",
    async (timeoutMs) => {
      const fixture = await setUp("behind a handler");
      const process = fixture.a.spawn(never);
      fixture.a.send(process, 1);
      await fixture.shells.run(300);
      const error = await fixture.shells.until(failureOf(fixture[from].call(process, 2, { timeoutMs })));
      const blockedBy = expect.stringContaining(`handler (process ${process.pid}) is still running`);
      expect(error).toMatchObject({ code: "TIMEOUT", message: blockedBy, blockedBy });
    },
  );

  test("a timeout error names the object method that blocks the call, not one that has finished", async () => {
    const fixture = await setUp("behind a call");
    const { shells } = fixture;
    const calls = { checkout: never, slow: () => pause(shells.clock, 1_000) };
    const Cart = defineObject("cart", { state: () => 0, calls });
    fixture.a.host(Cart);
    const cart = fixture[from].object(Cart, "ann");
    const [, own, behind] = await shells.until(
      Promise.all([cart.slow(), cart.checkout(), cart.slow()].map(failureOf)),
    );
    expect(own).toMatchObject({ code: "TIMEOUT", blockedBy: undefined });
    expect(behind).toMatchObject({
      code: "TIMEOUT",
      message: expect.stringContaining('cart.checkout (key "ann")'),
    });
  });

  test("a timeout error names the object's read-only method that is still running", async () => {
    const fixture = await setUp("behind a read");
    host(fixture, { reads: { look: never } });
    const read = fixture[from].call({ object: "box", key: "k" }, { call: "look" });
    await expect(fixture.shells.until(read)).rejects.toThrow('box.look (key "k") is still running');
  });

  test("a timeout error says that the called object or singleton is still starting", async () => {
    const fixture = await setUp("behind a start");
    const { type } = host(fixture, { onStart: never });
    fixture.a.singleton("job", never);
    await fixture.shells.run(500);
    const calls = [
      fixture[from].call({ object: type.name, key: "k" }, { call: "go" }),
      fixture[from].call({ name: "job" }, 1),
    ];
    expect(await fixture.shells.until(Promise.all(calls.map(failureOf)))).toMatchObject([
      { outcome: "none", message: expect.stringContaining('box.onStart (key "k") is still running') },
      { code: "TIMEOUT", message: expect.stringContaining('start (singleton "job") is still running') },
    ]);
  });
});

test("slow-callback warnings are limited to ten a minute per callback name", async () => {
  const { a, shells } = await setUp("flood");
  const hang = (): void => a.send(a.spawn(never), 1);
  for (let count = 0; count < 25; count += 1) hang();
  createPubSub(a).subscribe("news", never);
  createPubSub(a).broadcast("news", 1);
  await shells.run(61_000);
  expect(shells.log).toHaveLength(11);
  hang();
  await shells.run(2_000);
  expect(shells.log.at(-1)?.details).toMatchObject({ callback: "handler", suppressed: 15 });
});

test("async functions are refused where a synchronous callback is required", async () => {
  const unhandled = collectRejections();
  const { shells } = await startCluster("sync");
  const rejects = (() => Promise.reject(new Error("boom"))) as () => never;
  const logger = { debug: rejects, info: rejects, warn: rejects, error: rejects };
  const node = await shells.start("a", { logger, onRefused: rejects, limits: { messageBytes: 1_024 } });
  const process = node.spawn();
  await shells.until(node.names.register("n", process));
  node.groups.join("g", process);
  const presence = createPresence(createPubSub(node));
  presence.track(process, "t", "k");
  const Box = defineObject("box", { state: () => 0, calls: { go() {} }, together: rejects });
  const contenders = [{ ...node.names.whereis("n"), registeredAt: "0" }] as never;
  for (const attempt of [
    () => node.names.update("n", rejects),
    () => node.groups.update("g", process, rejects),
    () => presence.update(process, "t", "k", rejects),
    () => createPubSub(node, { messages: rejects }).broadcast("t", 1),
    () => keepBy(rejects)({ name: "n", scope: "s", contenders }),
    () => node.object(Box, "k").go(),
  ])
    await expect((async () => attempt())()).rejects.toThrow("It must be synchronous.");
  node.send(process, "x".repeat(2_000));
  await shells.run(100);
  expect(node.stats().messages.refused).toBe(1);
  expect(unhandled).toEqual([]);
});

test("printing, logging or serialising an object handle makes no call", async () => {
  const fixture = await setUp("handle");
  const { type } = host(fixture, {});
  const lines: string[] = [];
  const logger = pino({ base: null, timestamp: false }, { write: (line) => lines.push(line) });
  for (const known of [type, objectNamed("box")]) {
    const handle = fixture.a.object(known, "ann");
    expect(JSON.stringify({ handle })).toBe('{"handle":{"object":"box","key":"ann"}}');
    expect([`${handle}`, handle.toString(), [handle].toLocaleString()]).toEqual(Array(3).fill('box("ann")'));
    expect(inspect({ handle })).toBe('{ handle: ObjectHandle box("ann") }');
    if (known === type) expect(() => expect({ handle }).toEqual(1)).toThrow();
    logger.info({ handle });
    logger.info(handle, "as the details");
  }
  await fixture.shells.run(100);
  expect(lines[0]).toContain('"key":"ann"');
  expect(fixture.a.stats().objects).toMatchObject({ shards: 0, starts: 0 });
});
