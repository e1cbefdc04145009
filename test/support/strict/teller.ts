import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { natsBus, startNode } from "../../../src/index.ts";
import { redisLeases } from "../../../src/redis.ts";
import { WAIT_TIMEOUT_MS } from "../eventually.ts";
import { SHORT_TTL_MS } from "./ttl.ts";

// A node that moves money between accounts until SIGTERM. Only its locks protect the balances.
const [servers = "", ledgerUrl = "", ...leaseUrls] = process.argv.slice(2);
const print = (event: object): void => void process.stdout.write(`${JSON.stringify(event)}\n`);

const ledger = new Redis(ledgerUrl);
const accounts = await ledger.hkeys("balances");
const node = await startNode({
  cluster: "bank",
  bus: natsBus({ servers }),
  leases: redisLeases(leaseUrls, { ttlMs: SHORT_TTL_MS }),
  logger: { debug() {}, info() {}, warn: console.error, error: console.error },
});

async function transfer(from: string, to: string, amount: number): Promise<void> {
  const [source, target] = await ledger.hmget("balances", from, to);
  await ledger.hset("balances", from, Number(source) - amount);
  // A second holder, or an exit, during this pause makes the balances wrong.
  await sleep(50);
  await ledger.hset("balances", to, Number(target) + amount);
}

let isOpen = true;
process.once("SIGTERM", async () => {
  isOpen = false;
  // Only the drain waits for the transfer that is under way.
  await node.drain({ acceptMs: 0, deadlineMs: WAIT_TIMEOUT_MS });
  ledger.disconnect();
});

for (let amount = 1; isOpen; amount += 1) {
  // The transfers form a ring, which deadlocks if locks are taken in the given order.
  const [from = "", to = ""] = [amount, amount + 1].map((index) => accounts[index % accounts.length]);
  // A rejection ends the process with exit code 1.
  await node.strictNames.withLock([from, to], () => transfer(from, to, amount), {
    timeoutMs: WAIT_TIMEOUT_MS,
  });
  print({ kind: "moved", from, to, amount, reached: node.stats().leases.reached });
}
