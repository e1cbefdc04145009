import { afterEach, beforeEach, expect, test } from "vitest";
import { redisLeases } from "../../../../src/redis.ts";
import { eventually } from "../../../support/eventually.ts";
import type { RedisServer } from "../../../support/servers/redis-server.ts";
import { QuorumNode } from "../../../support/strict/quorum-node.ts";
import { RedisFixture } from "./leases-fixture.ts";

const TTL_MS = 5_000;

let fixture: RedisFixture;
let servers: readonly RedisServer[];
let nodes: Map<string, QuorumNode>;
beforeEach(async () => {
  fixture = new RedisFixture();
  servers = [await fixture.server(), await fixture.server(), await fixture.server()];
  nodes = new Map();
});
afterEach(async () => {
  for (const node of nodes.values()) await node[Symbol.asyncDispose]();
  await fixture[Symbol.asyncDispose]();
});

/** Nodes that reach all servers. */
async function start(...owners: readonly string[]): Promise<readonly QuorumNode[]> {
  const store = redisLeases(urls(), { ttlMs: TTL_MS });
  const started = owners.map((owner) => {
    const node = new QuorumNode(store, owner, nodes);
    nodes.set(owner, node);
    return node;
  });
  await eventually(() => started.every(({ reached }) => reached === servers.length));
  return started;
}

test("a lease survives one Redis server restarting empty, and fencing tokens keep increasing", async () => {
  const [a, b] = (await start("a", "b")) as [QuorumNode, QuorumNode];
  const first = await a.take("x");
  expect(await b.acquire("x")).toMatchObject({ kind: "refused", refusal: { kind: "taken" } });
  await servers[0]?.kill();
  await eventually(() => a.reached === 2);
  expect(await b.holder("x")).toBe("a");
  await servers[0]?.run();
  const operator = fixture.peer(redisLeases(urls(), { ttlMs: TTL_MS }), "operator");
  expect(await operator.askWithRetry(0, { kind: "status" })).toMatchObject({ kind: "guarded", empty: true });
  await eventually(async () => (await operator.askWithRetry(0, { kind: "status" })).kind === "ready");
  await eventually(() => a.reached === 3 && b.reached === 3);
  expect(a.holds("x", first.claim)).toBe(true);
  expect(a.lost).toEqual([]);
  await servers[1]?.kill();
  await a.release("x", first.claim);
  const second = await b.take("x");
  expect(second.token).toBeGreaterThan(first.token);
  expect(await a.holder("x")).toBe("b");
});

test("a lease holder that cannot reach a Redis majority loses the lease before another node gets it", async () => {
  const [a, b] = (await start("a", "b")) as [QuorumNode, QuorumNode];
  const { claim } = await a.take("x");
  for (const server of servers.slice(0, 2)) server.signal("SIGSTOP");
  const late = b.acquire("x", { timeoutMs: 20_000 });
  await eventually(() => a.lost.includes("x"));
  expect(a.holds("x", claim)).toBe(false);
  expect((await late).kind).toBe("refused");
  for (const server of servers.slice(0, 2)) server.signal("SIGCONT");
  await eventually(() => b.reached === 3);
  await b.take("x");
});

test("clients waiting for a Redis lease are served in order, and a dead client is skipped", async () => {
  const [a, b, c, d] = (await start("a", "b", "c", "d")) as [QuorumNode, QuorumNode, QuorumNode, QuorumNode];
  const { claim } = await a.take("x");
  const order: string[] = [];
  const waiting = [];
  for (const node of [b, c, d]) {
    const taken = node.take("x", { wait: true }).then(async (grant) => {
      order.push(node.owner);
      await node.release("x", grant.claim);
    });
    waiting.push(taken);
    // This round trip ensures that the node is queued before the next one.
    await node.holder("x");
    await eventually(async () => (await placesIn("x")) >= waiting.length);
  }
  await c[Symbol.asyncDispose]();
  nodes.delete("c");
  await a.release("x", claim);
  await Promise.all([waiting[0], waiting[2]]);
  expect(order).toEqual(["b", "d"]);
});

function urls(): readonly string[] {
  return servers.map(({ url }) => url);
}

async function placesIn(name: string): Promise<number> {
  const counts = servers.map((server) => server.ask("ZCARD", `rollcall:{default}:queue:${name}`));
  return Math.min(...((await Promise.all(counts)) as number[]));
}
