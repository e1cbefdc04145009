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
import { Shells } from "../../support/shells.ts";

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
  call: (node, options) => node.call({ name: "held" }, 0, options),
  "call to a strict name": (node, options) => node.call({ strictName: "x" }, 0, options),
  multicall: (node, options) => node.multicall([{ name: "held" }], 0, options),
  scope: (node, options) => node.scope("other", options),
  settled: (node, options) => {
    node.groups.join("group", node.spawn());
    return node.settled(options);
  },
  flushed: (node, options) => node.flushed(options),
  "names.register": (node, options) => node.names.register("free", node.spawn(), options),
  "names.register with wait": (node, options) =>
    node.names.register("held", node.spawn(), { ...options, wait: true }),
  "names.reregister": (node, options) => node.names.reregister("held", node.spawn(), options),
  "names.update": (node, options) => node.names.update("held", () => 1, options),
  "names.transfer": (node, options) => node.names.transfer("held", node.spawn(), options),
  "names.unregister": (node, options) => node.names.unregister("held", options),
  "names.waitFor": (node, options) => node.names.waitFor("free", options),
  "strictNames.register": (node, options) =>
    node.strictNames.register("x", node.spawn(), { ...options, wait: true }),
  "strictNames.lookup": (node, options) => node.strictNames.lookup("x", options),
  "an object call": (node, options) => node.object(Cart, "ann", options).add(),
  "an object call without a host": (node, options) => node.object(Unhosted, "ann", options).add(),
  "a service call": (node, options) => node.service(Pricing, options).book(),
  "a service read": (node, options) => node.service(Pricing, options).quote(),
  "states.list": (node, options) => node.states(Cart).list(options),
  "states.get": (node, options) => node.states(Cart).get("ann", options),
  "states.delete": (node, options) => node.states(Cart).delete("ann", options),
  "states.export": (node, options) => node.states(Cart).export(options)[Symbol.asyncIterator]().next(),
  "states.import": (node, options) =>
    node.states(Cart).import('{"type":"cart","key":"ann","version":1,"state":1}\n', options),
};

describe.each(Object.entries(METHODS))("the async API method %s", (method, begin) => {
  // A multicall reports timeouts in its result.
  if (method !== "multicall")
    test(`a timeout error includes the caller's stack trace (API: ${method})`, async () => {
      const { node, resume, shells } = await startStalled();
      const usersFunction = () => begin(node, { timeoutMs: 50 });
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

  if (method !== "multicall")
    test(`a pending operation fails with its own stack trace when the node stops (API: ${method})`, async () => {
      const { node, resume, shells } = await startStalled();
      const firstCaller = () => begin(node, {});
      const secondCaller = () => begin(node, {});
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

  test(`concurrent operations share one listener on their abort signal (API: ${method})`, async () => {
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
  ["scope", "startMs"],
  ["flushed", "callMs"],
  ["settled", "registerMs"],
  ["names.register", "registerMs"],
  ["names.update", "registerMs"],
  ["names.waitFor", "registerMs"],
] as const)("%s() uses the configured default timeout (%s) when none is given", async (method, limit) => {
  const limits = { callMs: 300, registerMs: 700, startMs: 3_000 };
  const { node, resume, shells } = await startStalled(limits);
  const error = await shells.until(Promise.resolve(METHODS[method]?.(node, {})).catch((thrown) => thrown));
  resume();
  expect(error).toMatchObject({ code: "TIMEOUT", message: expect.stringContaining(` ${limits[limit]} ms`) });
});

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
  "an aborted operation rejects with the abort reason even if it is frozen (API: %s)",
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
  "a timeout error keeps the caller's stack under a custom Error.prepareStackTrace: %s",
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

test("an object call that is aborted while it runs has an unknown outcome, whatever the abort reason", async () => {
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

test("an object call aborted mid-run has an unknown outcome, even if the reason says otherwise", async () => {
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
