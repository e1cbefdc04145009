import { expect, test } from "vitest";
import { type ClusterNode, defineObject, defineService } from "../../../../src/index.ts";
import { ProcessClock } from "../../../../src/testing/process-clock.ts";
import { ServiceCluster } from "./cluster.ts";

const Echo = defineService("echo", { calls: { echo: (_, value: number) => value } });
const Counter = defineObject("counter", { state: () => ({}), calls: { next: () => 1 } });

test.each(["drain", "close"])(
  "%s() fails no service call from a caller that is briefly unreachable (guarantee V2)",
  async (how) => {
    const cluster = new ServiceCluster("slow caller");
    await cluster.open("ab", () => Echo);
    const echo = cluster.caller.service(Echo, { timeoutMs: 20_000 });
    const callBoth = () => Promise.all([1, 2, 3, 4].map((value) => echo.echo(value)));
    await cluster.until(callBoth());
    const { instance, node } = cluster.server("a");
    cluster.network.clog("caller", "a", 3_500);
    await cluster.eventually(() => node.nodes().some(({ state }) => state === "suspect"));
    const answers = callBoth();
    const left = how === "drain" ? node.drain() : instance.close().then(() => node.stop());
    expect(await cluster.until(answers)).toEqual([1, 2, 3, 4]);
    await cluster.until(left);
  },
);

test.each([
  ["drain", "has used the service before", true],
  ["drain", "is new to the service", false],
  ["close", "has used the service before", true],
  ["close", "is new to the service", false],
])(
  "a caller that was frozen during a service instance's %s() can still call the service (it %s) (guarantee V2)",
  async (how, _, hasCalled) => {
    const cluster = new ServiceCluster("stalled caller");
    const clock = new ProcessClock(cluster.clock);
    const caller = await cluster.start("caller", {}, clock);
    for (const name of "ab") await cluster.add(name, Echo);
    const callBoth = () => Promise.all([1, 2, 3, 4].map((value) => caller.service(Echo).echo(value)));
    if (hasCalled) await cluster.until(callBoth());
    const { instance, node } = cluster.server("a");
    clock.pause();
    cluster.network.pause("caller");
    await cluster.until(how === "drain" ? node.drain() : instance.close().then(() => node.stop()));
    await cluster.run(5_000);
    let answers = Promise.resolve<number[]>([]);
    clock.resume(() => {
      answers = callBoth();
      cluster.network.resume("caller");
    });
    await cluster.run(0);
    expect(await cluster.until(answers)).toEqual([1, 2, 3, 4]);
  },
);

test.each<[string, (node: ClusterNode) => Promise<unknown>]>([
  ["reaches its deadline", (node) => node.drain({ deadlineMs: 500 })],
  ["has a deadline of 0 ms", (node) => node.drain({ deadlineMs: 0 })],
  ["is cut short by stop()", (node) => Promise.all([node.drain(), node.stop()])],
])(
  "a frozen caller fails over from a drained service node even if the drain %s (guarantee V2)",
  async (_, leave) => {
    const cluster = new ServiceCluster("short drain");
    const clock = new ProcessClock(cluster.clock);
    const caller = await cluster.start("caller", {}, clock);
    for (const name of "ab") await cluster.add(name, Echo);
    clock.pause();
    cluster.network.pause("caller");
    await cluster.until(leave(cluster.server("a").node));
    let answers = Promise.resolve<number[]>([]);
    clock.resume(() => {
      answers = Promise.all([1, 2, 3, 4].map((value) => caller.service(Echo).echo(value)));
      cluster.network.resume("caller");
    });
    expect(await cluster.until(answers)).toEqual([1, 2, 3, 4]);
  },
);

test.each([
  ["drain", "has called it", true, 5_100],
  ["close", "has called it", true, 5_100],
  ["close", "has never called it", false, 1_100],
])(
  "a service's %s() waits only briefly for an unresponsive node that %s",
  async (how, _, hasCalled, withinMs) => {
    const cluster = new ServiceCluster("hanging caller");
    await cluster.open("a", () => Echo);
    if (hasCalled) await cluster.until(cluster.caller.service(Echo).echo(1));
    const heal = cluster.network.deafen("caller", "a");
    const { instance, node } = cluster.server("a");
    await expect(
      cluster.until(how === "drain" ? node.drain() : instance.close(), withinMs),
    ).resolves.toBeUndefined();
    heal();
  },
);

/** Starts a node that is alone with a singleton, an object type, and a worker whose jobs call `use` at their end. */
async function withWorker(use: (node: ClusterNode) => Promise<unknown>) {
  const cluster = new ServiceCluster("last node");
  const node = await cluster.start("a");
  const singleton = node.singleton("ids", () => ({ handle: () => 1 }));
  node.host(Counter);
  const results: unknown[] = [];
  const run = async () => {
    await cluster.sleep(1_000);
    results.push(await use(node).catch((error) => error.code));
  };
  const Jobs = defineService("jobs", { calls: { run } });
  node.serve(Jobs, { concurrency: 1 });
  node.serve(Echo);
  await cluster.eventually(() => singleton.runsHere);
  return { cluster, node, results, jobs: node.service(Jobs) };
}

const DEPENDENCIES: [string, (node: ClusterNode) => Promise<unknown>][] = [
  ["singleton", (node) => node.call({ name: "ids" }, "next")],
  ["objects", (node) => node.object(Counter, "key").next()],
  ["instance of another service", (node) => node.service(Echo).echo(1)],
];

test.each(DEPENDENCIES)(
  "service methods that finish during a drain can still call their node's own %s",
  async (_, use) => {
    const { cluster, jobs, node, results } = await withWorker(use);
    const answer = jobs.run();
    node.send({ service: "jobs" }, { call: "run" });
    await cluster.until(Promise.all([answer, node.drain()]), 2_500);
    expect(results).toEqual([1, 1]);
  },
);

test("a hanging service method still leaves a singleton time to stop during a drain", async () => {
  const { cluster, jobs, node } = await withWorker(() => new Promise(() => undefined));
  let hasStopped = false;
  node.singleton("slow", () => async () => {
    await cluster.sleep(500);
    hasStopped = true;
  });
  jobs.run().catch(() => undefined);
  await cluster.run(100);
  await cluster.until(node.drain({ deadlineMs: 4_000 }));
  expect(hasStopped).toBe(true);
});

test("a draining node hands its singleton to another node without waiting for a running service method", async () => {
  const { cluster, jobs, node } = await withWorker(() => cluster.sleep(2_000));
  const successor = (await cluster.start("b")).singleton("ids", () => undefined);
  await cluster.run(100);
  const done = Promise.all([jobs.run(), node.drain()]);
  await cluster.run(500);
  expect(successor.runsHere).toBe(true);
  await cluster.until(done);
});

test("a singleton's cleanup function can call a service that runs only on its own draining node", async () => {
  const { cluster, node } = await withWorker(async () => undefined);
  let answer: unknown;
  node.singleton("flush", () => async () => {
    answer = await node.service(Echo).echo(1);
  });
  await cluster.run(100);
  await cluster.until(node.drain());
  expect(answer).toBe(1);
});

test("a running object call can use a service that only its draining node serves", async () => {
  const { cluster, node } = await withWorker(async () => undefined);
  const checkout = () => cluster.sleep(500).then(() => node.service(Echo).echo(1));
  const Cart = defineObject("cart", { state: () => ({}), calls: { checkout } });
  node.host(Cart);
  const answer = node.object(Cart, "ann").checkout();
  await cluster.run(300);
  expect(await cluster.until(Promise.all([answer, node.drain()]))).toEqual([1, undefined]);
});

test("a draining node still handles a message that a service sends to itself", async () => {
  const { cluster, node, results } = await withWorker(async (self) => {
    if (results.length === 0) self.send({ service: "jobs" }, { call: "run" });
  });
  node.send({ service: "jobs" }, { call: "run" });
  await cluster.until(node.drain(), 2_500);
  expect(results).toHaveLength(2);
});

test("a steady stream of one-way messages does not delay draining the only instance of a service", async () => {
  const { cluster, jobs, node } = await withWorker(async () => undefined);
  const answer = jobs.run();
  const drained = node.drain();
  const sendSteadily = async () => {
    for (;;) {
      node.send({ service: "echo" }, { call: "echo", args: [1] });
      await cluster.sleep(100);
    }
  };
  sendSteadily().catch(() => undefined);
  await expect(cluster.until(Promise.all([answer, drained]), 1_500)).resolves.toBeDefined();
});

test("a service call's timeout error says so if the only node that serves the service is draining", async () => {
  const cluster = new ServiceCluster("last node");
  const node = await cluster.start("a");
  node.serve(Echo);
  await cluster.start("b");
  const heal = cluster.network.deafen("b", "a");
  const drained = node.drain();
  await cluster.run(500);
  const error = await cluster.failure(node.service(Echo, { timeoutMs: 100 }).echo(1));
  expect(error.message).toContain('only this node serves "echo", and it is draining');
  heal();
  await cluster.until(drained);
});
