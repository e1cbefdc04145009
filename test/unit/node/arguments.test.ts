import { afterEach, expect, test } from "vitest";
import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { InvalidArgumentError } from "../../../src/kernel/errors.ts";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { MemoryLeases } from "../../../src/testing/memory-lease-store.ts";
import { Shells } from "../../support/shells.ts";

/** Options as a JavaScript caller may pass them, without type checks on the keys. */
type Loose = Record<string, unknown>;

const METHODS: readonly (readonly [
  method: string,
  taken: string,
  use: (node: ClusterNode, options: Loose) => unknown,
])[] = [
  ["call", "timeoutMs, signal, from", (node, options) => node.call(node.spawn(), 1, options)],
  ["multicall", "timeoutMs, signal, from", (node, options) => node.multicall([], 1, options)],
  ["send", "from", (node, options) => node.send(node.spawn(), 1, options)],
  ["spawn", "concurrency, mailbox, onError, onNotice", (node, options) => node.spawn(() => 1, options)],
  ["scope", "resolve, timeoutMs, signal", (node, options) => node.scope("s", options)],
  ["settled", "timeoutMs, signal", (node, options) => node.settled(options)],
  ["flushed", "timeoutMs, signal", (node, options) => node.flushed(options)],
  ["drain", "deadlineMs", (node, options) => node.drain(options)],
  ["watchNodes", "signal", (node, options) => node.watchNodes(options)],
  [
    "register",
    "meta, wait, resolve, timeoutMs, signal",
    (node, options) => node.names.register("n", node.spawn(), options),
  ],
  [
    "reregister",
    "meta, resolve, timeoutMs, signal",
    (node, options) => node.names.reregister("n", node.spawn(), options),
  ],
  [
    "strictNames.register",
    "meta, wait, onLost, timeoutMs, signal",
    (node, options) => node.strictNames.register("n", node.spawn(), options),
  ],
  ["lookup", "timeoutMs, signal", (node, options) => node.strictNames.lookup("n", options)],
  ["watch", "signal", (node, options) => node.strictNames.watch("n", options)],
  ["update", "timeoutMs, signal", (node, options) => node.names.update("n", () => 1, options)],
  ["transfer", "timeoutMs, signal", (node, options) => node.names.transfer("n", node.spawn(), options)],
  ["unregister", "pid, timeoutMs, signal", (node, options) => node.names.unregister("n", options)],
  ["waitFor", "timeoutMs, signal", (node, options) => node.names.waitFor("n", options)],
  ["count", "node", (node, options) => node.names.count(options)],
  ["count", "node", (node, options) => node.groups.count("g", options)],
  ["watch", "signal", (node, options) => node.names.watch("n", options)],
  ["watch", "signal", (node, options) => node.groups.watch("g", options)],
  ["join", "meta", (node, options) => node.groups.join("g", node.spawn(), options)],
  ["publish", "from, except, only", (node, options) => node.groups.publish("g", 1, options)],
];

afterEach(() => {
  Reflect.deleteProperty(Object.prototype, "everywhere");
});

test.each(METHODS)(
  "the API method %s() refuses an unknown option and lists the known ones",
  async (method, taken, use) => {
    const shells = new Shells("unknown options");
    const leases = new MemoryLeases({ clock: shells.clock, random: new SeededRandom("leases") });
    const node = await shells.start("a", { leases });
    const refused = async (options: Loose): Promise<unknown> => {
      try {
        return await use(node, options);
      } catch (error) {
        return error;
      }
    };
    const error = await refused({ timeout: 5 });
    expect(error).toBeInstanceOf(InvalidArgumentError);
    expect(error).toMatchObject({
      path: "options.timeout",
      value: 5,
      message: `Unknown option "timeout" for ${method}(). Known options: ${taken}.`,
    });
    expect(await refused({ ...["x"] })).toMatchObject({ path: "options.0" });
    expect(node.names.count() + node.groups.list().length).toBe(0);
    expect(node.stats().pendingRequests).toBe(0);
  },
);

test("inherited object properties are not treated as options", async () => {
  const shells = new Shells("inherited");
  const [node] = await shells.startAll("a");
  Object.assign(Object.prototype, { everywhere: true });
  node.groups.join("g", node.spawn(), { meta: 1 });
  expect(node.groups.count("g", {})).toBe(1);
});

test("a timeout of Infinity means the longest possible wait", async () => {
  const shells = new Shells("without limit");
  const [node] = await shells.startAll("a");
  const found = node.names.waitFor("late", { timeoutMs: Number.POSITIVE_INFINITY });
  await shells.until(node.names.register("late", node.spawn()));
  expect(await shells.until(found)).toMatchObject({ name: "late" });
});
