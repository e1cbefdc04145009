import { getEventListeners } from "node:events";
import { describe, expect, onTestFinished, test } from "vitest";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  defineObject,
  defineService,
  LimitExceededError,
  type NodeOptions,
  TimeoutError,
  type WaitingOptions,
} from "../../../src/index.ts";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../src/lease/settings.ts";
import { CuttableLeases } from "../../../src/testing/memory-leases.ts";
import { Shells } from "../../support/clusters/shells.ts";

const Cart = defineObject("cart", {
  state: () => 0,
  calls: { add: () => 1 },
  reads: { size: (state) => state },
});
const Unhosted = defineObject("unhosted", { state: () => 0, calls: { add: () => 1 } });
const Pricing = defineService("pricing", { calls: { book: () => 1 }, reads: { quote: () => 1 } });

/** Returns a node that gets no answer from its peer, which holds the name "held" and hosts carts, or from its lease server. */
async function startStalled(limits: NodeOptions["limits"] = {}) {
  const shells = new Shells("waiting");
  const leases = new CuttableLeases(1, DEFAULT_LEASE_SETTINGS, shells.clock, new SeededRandom("leases"));
  const node = await shells.start("a", { leases, limits });
  const peer = await shells.start("b");
  peer.host(Cart);
  peer.serve(Pricing);
  await shells.until(peer.names.register("held", peer.spawn()));
  await shells.until(node.object(Cart, "ann").add());
  await shells.run(200);
  for (const server of leases.servers) leases.cut(server);
  shells.network.disconnect("a");
  const resume = () => {
    leases.heal();
    shells.network.reconnect("a");
  };
  return { node, resume, shells };
}

type Begin = (node: ClusterNode, options: WaitingOptions) => Promise<unknown>;

const METHODS: Readonly<Record<string, Begin>> = {
  "node.call()": (node, options) => node.call({ name: "held" }, 0, options),
  "a call to a lease-backed name": (node, options) => node.call({ strictName: "x" }, 0, options),
  "node.multicall()": (node, options) => node.multicall([{ name: "held" }], 0, options),
  "node.scope()": (node, options) => node.scope("other", options),
  "node.settled()": (node, options) => {
    node.groups.join("group", node.spawn());
    return node.settled(options);
  },
  "node.flushed()": (node, options) => node.flushed(options),
  "node.names.register()": (node, options) => node.names.register("free", node.spawn(), options),
  "node.names.register() with the wait option": (node, options) =>
    node.names.register("held", node.spawn(), { ...options, wait: true }),
  "node.names.reregister()": (node, options) => node.names.reregister("held", node.spawn(), options),
  "node.names.update()": (node, options) => node.names.update("held", () => 1, options),
  "node.names.transfer()": (node, options) => node.names.transfer("held", node.spawn(), options),
  "node.names.unregister()": (node, options) => node.names.unregister("held", options),
  "node.names.waitFor()": (node, options) => node.names.waitFor("free", options),
  "node.strictNames.register()": (node, options) =>
    node.strictNames.register("x", node.spawn(), { ...options, wait: true }),
  "node.strictNames.lookup()": (node, options) => node.strictNames.lookup("x", options),
  "an object call": (node, options) => node.object(Cart, "ann", options).add(),
  "a call to an object that no node hosts": (node, options) => node.object(Unhosted, "ann", options).add(),
  "a service call": (node, options) => node.service(Pricing, options).book(),
  "a read-only service call": (node, options) => node.service(Pricing, options).quote(),
  "node.states(type).list()": (node, options) => node.states(Cart).list(options),
  "node.states(type).get()": (node, options) => node.states(Cart).get("ann", options),
  "node.states(type).delete()": (node, options) => node.states(Cart).delete("ann", options),
  "node.states(type).export()": (node, options) =>
    node.states(Cart).export(options)[Symbol.asyncIterator]().next(),
  "node.states(type).import()": (node, options) =>
    node.states(Cart).import('{"type":"cart","key":"ann","version":1,"state":1}\n', options),
};

describe.each(Object.entries(METHODS))("%s", (method, begin) => {
  /** Returns a caller of that name. Like a lock, a strict registration leads only to a caller that awaits it. */
  const callerNamed = (name: string, ...args: Parameters<typeof begin>): (() => Promise<unknown>) => {
    const call =
      method === "node.strictNames.register()" ? async () => await begin(...args) : () => begin(...args);
    return Object.defineProperty(call, "name", { value: name });
  };

  // A multicall reports timeouts in its result.
  if (method !== "node.multicall()")
    test("a timeout error includes the caller's stack trace", async () => {
      const { node, resume, shells } = await startStalled();
      const usersFunction = callerNamed("usersFunction", node, { timeoutMs: 50 });
      const error = await shells.until(
        usersFunction().catch((thrown) => thrown),
        1_000,
      );
      resume();
      expect(error).toMatchObject({
        code: expect.stringMatching(/^(TIMEOUT|NO_QUORUM)$/),
        stack: expect.stringContaining("usersFunction"),
      });
    });

  if (method !== "node.multicall()")
    test("an operation interrupted by node shutdown rejects with its caller's stack trace", async () => {
      const { node, resume, shells } = await startStalled();
      const firstCaller = callerNamed("firstCaller", node, {});
      const secondCaller = callerNamed("secondCaller", node, {});
      const lateCaller = () => begin(node, {});
      const stackOf = async (caller: () => Promise<unknown>) => {
        try {
          return await caller();
        } catch (error) {
          return (error as Error).stack;
        }
      };
      const stacks = [firstCaller, secondCaller].map(stackOf);
      await shells.run(20);
      await shells.until(node.stop());
      resume();
      expect(await shells.until(Promise.all([...stacks, stackOf(lateCaller)]))).toEqual(
        ["firstCaller", "secondCaller", "lateCaller"].map((name) => expect.stringContaining(name)),
      );
    });

  test("concurrent calls given the same AbortSignal add only one listener to it", async () => {
    const { node, resume, shells } = await startStalled();
    const controller = new AbortController();
    const { signal } = controller;
    const outcomes = Array.from({ length: 20 }, () => begin(node, { signal }).catch((thrown) => thrown));
    await shells.run(20);
    expect(getEventListeners(signal, "abort")).toHaveLength(1);
    controller.abort("cancelled");
    expect(new Set(await shells.until(Promise.all(outcomes), 1_000))).toEqual(new Set(["cancelled"]));
    expect(getEventListeners(signal, "abort")).toEqual([]);
    resume();
  });
});

test.each([
  ["node.scope()", "startMs"],
  ["node.flushed()", "callMs"],
  ["node.settled()", "registerMs"],
  ["node.names.register()", "registerMs"],
  ["node.names.update()", "registerMs"],
  ["node.names.waitFor()", "registerMs"],
] as const)(
  "%s times out after the configured limits.%s if the caller gives no timeout",
  async (method, limit) => {
    const limits = { callMs: 300, registerMs: 700, startMs: 3_000 };
    const { node, resume, shells } = await startStalled(limits);
    const error = await shells.until(Promise.resolve(METHODS[method]?.(node, {})).catch((thrown) => thrown));
    resume();
    expect(error).toMatchObject({
      code: "TIMEOUT",
      message: expect.stringContaining(` ${limits[limit]} ms`),
    });
  },
);

test("nodes, watches and subscriptions share one listener on a common abort signal", async () => {
  const shells = new Shells("signal");
  const controller = new AbortController();
  const { signal } = controller;
  const nodes = [await shells.start("a", { signal }), await shells.start("b", { signal })];
  for (const node of nodes) {
    const pubsub = createPubSub(node);
    node.watchNodes({ signal });
    node.names.watch("x", { signal });
    node.groups.watch("x", { signal });
    pubsub.subscribe("x", () => {}, { signal });
    createPresence(pubsub).watch("x", { signal });
    for (let key = 0; key < 20; key += 1) node.watch(Cart, `${key}`, "size", { signal });
  }
  expect(getEventListeners(signal, "abort")).toHaveLength(1);
  controller.abort();
  await shells.until(Promise.all(nodes.map((node) => node.closed)));
  expect(getEventListeners(signal, "abort")).toEqual([]);
});

test("errors from a call to multiple targets include the caller's stack trace", async () => {
  const { node, resume, shells } = await startStalled();
  const throwing = node.spawn(() => Promise.reject(new Error("broken")));
  const usersFunction = () =>
    node.multicall([{ name: "held" }, { name: "free" }, throwing], 0, { timeoutMs: 50 });
  const { failures } = await shells.until(usersFunction());
  resume();
  const stack = expect.stringContaining("usersFunction");
  expect(failures).toMatchObject(
    ["TIMEOUT", "NO_SUCH_NAME", "CALL_FAILED"].map((code) => ({ error: { code, stack } })),
  );
});

test("drain() on a stopped node rejects with an error that includes the caller's stack trace", async () => {
  const shells = new Shells("stopped");
  const node = await shells.start("a");
  await shells.until(node.stop());
  const usersFunction = () => node.drain();
  await expect(usersFunction()).rejects.toMatchObject({ stack: expect.stringContaining("usersFunction") });
});

test.each(Object.entries(METHODS))(
  "aborting %s rejects with the abort reason, even if that is a frozen object",
  async (_method, begin) => {
    const { node, resume, shells } = await startStalled();
    const controller = new AbortController();
    const reason = Object.freeze(new TimeoutError("The request", 5));
    const outcomeOf = () => begin(node, { signal: controller.signal }).catch((thrown) => thrown);
    const pending = outcomeOf();
    await shells.run(20);
    controller.abort(reason);
    const outcomes = await shells.until(Promise.all([pending, outcomeOf()]), 1_000);
    resume();
    for (const outcome of outcomes) expect(outcome).toBe(reason);
  },
);

test.each<[string, (error: Error, frames: NodeJS.CallSite[]) => unknown]>([
  ["reads the error message", (error, frames) => [error.message.trim(), ...frames].join("\n")],
  ["returns a single line", (error, frames) => [error, ...frames].join(" < ")],
  ["returns the raw stack frames", (_error, frames) => frames],
])(
  "a timeout error keeps the caller's stack even if a custom Error.prepareStackTrace %s",
  async (_what, prepare) => {
    const shells = new Shells("formatter");
    const node = await shells.start("a");
    const original = Error.prepareStackTrace;
    onTestFinished(() => {
      Error.prepareStackTrace = original;
    });
    Error.prepareStackTrace = prepare;
    const usersFunction = () => node.names.waitFor("free", { timeoutMs: 50 });
    const error = await shells.until(usersFunction().catch((thrown) => thrown));
    expect(error.code).toBe("TIMEOUT");
    expect(String(error.stack)).toContain("usersFunction");
  },
);

test("an object call aborted while it runs reports that it may have taken effect", async () => {
  const shells = new Shells("aborted");
  const node = await shells.start("a");
  const controller = new AbortController();
  const reason = new LimitExceededError("requests", 1, "The server is full");
  const add = async () => {
    controller.abort(reason);
  };
  const Aborting = defineObject("aborting", { state: () => 0, calls: { add } });
  (await shells.start("b")).host(Aborting);
  const call = node.object(Aborting, "ann", { signal: controller.signal }).add();
  expect(await shells.until(call.catch((thrown) => thrown))).toBe(reason);
  expect(reason).toHaveProperty("outcome", "unknown");
});

test("an aborted object call reports its outcome as unknown, even if the abort reason claims otherwise", async () => {
  const shells = new Shells("aborted");
  const node = await shells.start("a");
  const controller = new AbortController();
  const add = async () => controller.abort(reason);
  const Aborting = defineObject("aborting", { state: () => 0, calls: { add } });
  const unhosted = node.object(Aborting, "ann", { timeoutMs: 100 }).add();
  const reason: unknown = await shells.until(unhosted.catch((thrown) => thrown));
  expect(reason).toHaveProperty("outcome", "none");
  (await shells.start("b")).host(Aborting);
  const call = node.object(Aborting, "ann", { signal: controller.signal }).add();
  expect(await shells.until(call.catch((thrown) => thrown))).toBe(reason);
  expect(reason).toHaveProperty("outcome", "unknown");
});
