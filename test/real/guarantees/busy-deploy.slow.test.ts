import { setTimeout as sleep } from "node:timers/promises";
import { expect, onTestFinished, test } from "vitest";
import { createPubSub, defineObject, defineService, natsBus, startNode } from "../../../src/index.ts";
import { DISAGREEMENT } from "../../support/disagreements.ts";
import { WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { describeUnless } from "../../support/optional.ts";
import { buildRelease, RELEASE, whyNoRelease } from "../../support/package/released-build.ts";
import { NodeProcess } from "../../support/processes/node-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";

const PROGRAM = new URL("../../support/busy-program.ts", import.meta.url);

// The caller's view of what the program serves.
const Bank = defineService("bank", { calls: { pay(_context, _account: string) {} } });
const Cart = defineObject("cart", { state: () => ({}), calls: { add: () => 0 } });

/** Replaces three busy nodes one by one. With `release`, the third runs that build, and stays. */
async function expectCleanDeploy(...release: string[]): Promise<void> {
  const [nats, redis] = await Promise.all([NatsServer.start(), RedisServer.forObjects()]);
  for (const server of [nats, redis]) onTestFinished(() => server[Symbol.asyncDispose]());
  const client = await startNode({
    cluster: "busy",
    bus: natsBus({ servers: nats.url }),
    logger: { debug() {}, info() {}, warn() {}, error: console.error },
    limits: { callMs: WAIT_TIMEOUT_MS },
  });
  const pubsub = createPubSub(client);
  let sent = 0;
  const feed = setInterval(() => pubsub.broadcast(String(sent++ % 200), "news"), 5);
  let isDeploying = true;
  onTestFinished(() => {
    isDeploying = false;
    clearInterval(feed);
    return client.stop();
  });
  const started: NodeProcess[] = [];
  const start = async (...build: string[]) => {
    const node = new NodeProcess("a busy node", PROGRAM, ["busy", nats.url, redis.url, ...build]);
    onTestFinished(() => node[Symbol.asyncDispose]());
    started.push(node);
    await node.saw("busy");
    return node;
  };
  const nodes = await Promise.all([start(), start(), start(...release)]);

  const bank = client.service(Bank);
  const totals: number[] = [];
  const failures: unknown[] = [];
  const buy = async (user: number): Promise<void> => {
    await bank.pay(`account ${user % 3}`);
    totals.push(await client.object(Cart, String(user)).add());
  };
  await buy(0);
  const users = Array.from({ length: 9 }, async (_, user) => {
    for (; isDeploying; await sleep(20)) await buy(user).catch((error) => failures.push(error));
  });
  for (const node of nodes.slice(0, 3 - release.length)) {
    await start();
    node.signal("SIGTERM");
    expect(await node.saw("drained")).toMatchObject({ running: 0, hasReachedDeadline: false });
  }
  isDeploying = false;
  await Promise.all(users);
  expect(failures).toEqual([]);
  for (const { stderr } of started) expect(stderr).not.toMatch(DISAGREEMENT);
  expect(totals.sort((a, b) => a - b)).toEqual(totals.map((_, index) => index + 1));
}

test("a rolling deploy of busy nodes fails no call (guarantees V2, O6)", () => expectCleanDeploy());

describeUnless(whyNoRelease(RELEASE), "beside a node of the last release", () => {
  test("a rolling deploy of busy nodes fails no call", async () =>
    expectCleanDeploy(await buildRelease(RELEASE, "redis")));
});
