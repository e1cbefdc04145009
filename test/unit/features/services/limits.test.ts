import { expect, test } from "vitest";
import { defineService, type NodeOptions, type ServiceContext } from "../../../../src/index.ts";
import { ServiceCluster } from "./cluster.ts";

function define(cluster: ServiceCluster, name: string) {
  const work = async (_: ServiceContext, ms: number, _payload?: string) => {
    await cluster.sleep(ms);
    return name;
  };
  return defineService("jobs", { calls: { work } });
}

/** One worker, whose only place is taken for 200 ms by a call from its own node. */
async function openBusyWorker() {
  const cluster = new ServiceCluster("reservations");
  const Jobs = await cluster.open("a", (name) => define(cluster, name), { concurrency: 1 });
  const { node } = cluster.server("a");
  const first = node.service(Jobs).work(200);
  await cluster.run(10);
  return { cluster, first, Jobs, node };
}

test("a service instance frees a concurrency slot reserved for a hanging caller after 250 ms", async () => {
  const { cluster, first, Jobs, node } = await openBusyWorker();
  const waiting = cluster.caller.service(Jobs).work(0);
  await cluster.run(50);
  cluster.network.pause("caller");
  await cluster.until(first);
  const startMs = cluster.nowMs;
  await cluster.until(node.service(Jobs).work(0));
  expect(cluster.nowMs - startMs).toBeCloseTo(250, -2);
  cluster.network.resume("caller");
  expect(await cluster.until(waiting)).toBe("a");
});

test("a timed-out caller immediately frees its reserved slot on a service instance", async () => {
  const { cluster, first, Jobs, node } = await openBusyWorker();
  await cluster.failure(cluster.caller.service(Jobs, { timeoutMs: 50 }).work(0));
  await cluster.until(first);
  expect(await cluster.until(node.service(Jobs).work(0), 50)).toBe("a");
});

test.each<[string, NodeOptions["limits"], number]>([
  ["pendingRequests", { pendingRequests: 3 }, 0],
  ["pendingBytes", { pendingBytes: 100_000 }, 30_000],
])(
  "a call is refused if queueing it for a service instance would exceed limits.%s",
  async (limit, limits, bytes) => {
    const cluster = new ServiceCluster("waiting");
    const Jobs = define(cluster, "a");
    const node = await cluster.start("a", { limits });
    const call = () => node.service(Jobs).work(0, "x".repeat(bytes));
    const waiting = Promise.all([call(), call(), call()]);
    expect(await cluster.failure(call())).toMatchObject({ code: "LIMIT_EXCEEDED", limit, outcome: "none" });
    node.serve(Jobs);
    expect(await cluster.until(waiting)).toEqual(["a", "a", "a"]);
    expect(node.stats()).toMatchObject({ pendingBytes: 0, pendingCalls: 0 });
  },
);

const PAYLOAD = "x".repeat(50_000);

/** Instances whose nodes have memory for only one call with `PAYLOAD`. */
async function openOverloaded(names: string) {
  const cluster = new ServiceCluster("overload");
  cluster.caller = await cluster.start("caller");
  for (const name of names) {
    const node = await cluster.start(name, { limits: { inboundBytes: 70_000 } });
    cluster.servers.set(name, { node, instance: node.serve(define(cluster, name)) });
    await cluster.until(node.settled());
  }
  const call = (ms: number, key?: string) =>
    cluster.caller.service(define(cluster, "caller"), { key }).work(ms, PAYLOAD);
  return { call, cluster };
}

const REFUSED = { code: "LIMIT_EXCEEDED", limit: "inboundBytes", outcome: "none" };

test("a service call without a routing key fails over from an overloaded node", async () => {
  const { call, cluster } = await openOverloaded("ab");
  const Jobs = define(cluster, "a");
  const owner = await cluster.until(call(0, "ann"));
  const { node } = cluster.server(owner);
  // The load comes from another node, so that the caller has no reason to avoid this instance.
  const running = node.service(Jobs, { key: "ann" }).work(1_000, PAYLOAD);
  for (let turn = 0; turn < 2; turn += 1) expect(await cluster.until(call(0))).not.toBe(owner);
  expect(node.stats().messages.mailboxFull).toBeGreaterThan(0);
  expect(await cluster.failure(call(0, "ann"))).toMatchObject(REFUSED);
  await cluster.until(running);
});

test("a service call refused for overload waits for another instance to become free", async () => {
  const { call, cluster } = await openOverloaded("a");
  const running = call(5_000);
  await cluster.add("b", define(cluster, "b"), { concurrency: 1 });
  const short = call(200);
  expect(await cluster.until(call(0))).toBe("b");
  expect(cluster.server("a").node.stats().messages.mailboxFull).toBeGreaterThan(0);
  await cluster.until(Promise.allSettled([running, short]));
});

test.each([
  ["both instances of a service have", "ab", 2],
  ["three of a service's four instances have", "abcd", 3],
])("a call fails once %s rejected it for overload", async (_, names, refusals) => {
  const { call, cluster } = await openOverloaded(names);
  const running = Promise.all([...names].map(() => call(1_000)));
  expect(await cluster.failure(call(0))).toMatchObject(REFUSED);
  const refused = [...cluster.servers.values()].map(({ node }) => node.stats().messages.mailboxFull);
  expect(refused.filter((count) => count > 0)).toHaveLength(refusals);
  await cluster.until(running);
});

test.each<[string, object, number]>([
  ["inherits the outer call's remaining time if it sets no timeout", { key: "ann" }, 20_000],
  ["uses its own timeoutMs if it sets one", { timeoutMs: 300 }, 300],
])("a nested service call %s", async (_, options, expectedMs) => {
  const cluster = new ServiceCluster("nested");
  const node = await cluster.start("a");
  const Inner = defineService("inner", { calls: { left: ({ remainingMs }) => remainingMs() } });
  const Outer = defineService("outer", { calls: { left: ({ service }) => service(Inner, options).left() } });
  for (const type of [Inner, Outer]) node.serve(type);
  expect(await cluster.until(node.service(Outer, { timeoutMs: 20_000 }).left())).toBeCloseTo(expectedMs, -2);
});
