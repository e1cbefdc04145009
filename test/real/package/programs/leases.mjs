// Two nodes compete for a strict name. Arguments: the URL of NATS, the kind of lease server, and its URL.
import { natsBus, startNode } from "rollcall";

const [servers, kind, address] = process.argv.slice(2);
// A new lease server grants nothing for one TTL. With a much shorter one, a busy machine could lose the lease.
const ttlMs = 5_000;
const LEASES = {
  redis: async () => (await import("rollcall/redis")).redisLeases([address], { ttlMs }),
  jetstream: async () => (await import("rollcall/jetstream")).jetstreamLeases({ servers: address, ttlMs }),
  postgres: async () => (await import("rollcall/postgres")).postgresLeases(address, { ttlMs }),
};

const start = async (name) =>
  startNode({ cluster: `leases-${kind}`, name, bus: natsBus({ servers }), leases: await LEASES[kind]() });
const register = (node, wait) =>
  node.strictNames.register(
    "billing",
    node.spawn(() => undefined),
    { wait, timeoutMs: 120_000 },
  );

const [first, second] = [await start("first"), await start("second")];
const former = await register(first, true);
const whileHeld = await register(second, false).catch((error) => error.code);
await first.stop();
const next = await register(second, true);
console.log(JSON.stringify({ whileHeld, isTokenHigher: next.token > former.token }));
await second.stop();
