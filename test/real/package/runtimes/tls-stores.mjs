// Prints "connected", or the first warning about a connection, for Redis leases and for JetStream leases.
import { setTimeout as sleep } from "node:timers/promises";
import { startNode } from "rollcall";
import { jetstreamLeases } from "rollcall/jetstream";
import { redisLeases } from "rollcall/redis";

const outcomes = [];
for (const leases of [redisLeases(process.env.REDIS), jetstreamLeases({ servers: process.env.JETSTREAM })]) {
  let failure;
  const warn = (details) => (failure ??= /Cannot (?:connect|use).*/.exec(JSON.stringify(details))?.[0]);
  const node = await startNode({
    cluster: "tls",
    leases,
    logger: { debug() {}, info() {}, warn, error: warn },
  });
  while (failure === undefined && node.stats().leases.reached === 0) await sleep(20);
  outcomes.push(failure ?? "connected");
  await node.stop();
}
console.log(JSON.stringify(outcomes));
