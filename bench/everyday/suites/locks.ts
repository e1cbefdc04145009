import { Redis } from "ioredis";
import pg from "pg";
import type { LeaseStore, StrictNames } from "../../../src/index.ts";
import { postgresLeases } from "../../../src/postgres.ts";
import { redlockOn, TTL_MS } from "../../benchmarks/strict.ts";
import { leasesOn } from "../../leases.ts";
import { sendInLanes } from "../../load/sending.ts";
import { PATIENCE_MS } from "../plain.ts";
import { type Stage, startOn } from "../stage.ts";
import { type Operation, type Suite, times } from "../suite.ts";

const AT_ONCE = 64;
const PERMITS = 4;
const PATIENT = { timeoutMs: PATIENCE_MS };

export const locks: Suite = {
  name: "locks",
  unit: "held locks",
  sizes: [20, 2_000],
  needsLeaseServers: true,
  async open(stage, size) {
    const { redisUrls, postgresUrl = "" } = stage.around;
    // The sizes share the Redis servers, where the leases of the former one have not expired yet.
    const onRedis = await holdLocks(stage, "redis", leasesOn(redisUrls, `held-${size}`), size);
    const onPostgres = await holdLocks(stage, "postgres", postgresLeases(postgresUrl), size);
    const clients = redisUrls.map((url) => new Redis(url, { enableAutoPipelining: true }));
    const redlock = redlockOn(clients, true);
    const takeRedlock = async (name: string) => (await redlock.lock(name, TTL_MS)).unlock();
    await Promise.all(clients.map((client) => client.set("held", "holder")));
    const pool = new pg.Pool({ connectionString: postgresUrl });
    await pool.query("CREATE TABLE lease (name text PRIMARY KEY, token bigserial, expires timestamptz)");
    const takeRow = async (name: string) => {
      const text = "INSERT INTO lease (name, expires) VALUES ($1, now() + interval '10 s') RETURNING token";
      const { rows } = await pool.query({ name: "take", text, values: [name] });
      const values = [name, rows[0].token];
      await pool.query({ name: "free", text: "DELETE FROM lease WHERE name = $1 AND token = $2", values });
    };
    const take = (names: StrictNames) => (name: string) => names.withLock(name, () => {}, PATIENT);
    const one = (lock: (name: string) => Promise<unknown>) => (item: number) =>
      lock(`one-${item}`).then(() => true);
    const many =
      (lock: (name: string, lane: number) => Promise<unknown>): Operation =>
      (item) =>
        Promise.all(times(AT_ONCE, (lane) => lock(`many-${item}-${lane}`, lane))).then(() => true);
    return [
      { name: "withLock on Redis", ours: one(take(onRedis)), beside: "redlock", baseline: one(takeRedlock) },
      {
        name: `${AT_ONCE} locks on Redis`,
        ours: many(take(onRedis)),
        beside: "redlock",
        baseline: many(takeRedlock),
      },
      {
        name: `${AT_ONCE} callers of ${PERMITS} permits on Redis`,
        ours: many(() => onRedis.withLock("api", () => {}, { ...PATIENT, permits: PERMITS })),
        beside: "redlock, with a local queue for each permit",
        async baseline() {
          const lane = (permit: number) =>
            sendInLanes(AT_ONCE / PERMITS, 1, () => takeRedlock(`api-${permit}`));
          await Promise.all(times(PERMITS, lane));
          return true;
        },
      },
      {
        name: "strict lookup on Redis",
        ours: async (item) => (await onRedis.lookup(`held-${item % size}`, PATIENT)) !== undefined,
        beside: "GET on each server",
        baseline: async () =>
          (await Promise.all(clients.map((client) => client.get("held")))).includes("holder"),
      },
      {
        name: "withLock on PostgreSQL",
        ours: one(take(onPostgres)),
        beside: "a lease row",
        baseline: one(takeRow),
      },
      {
        name: `${AT_ONCE} locks on PostgreSQL`,
        ours: many(take(onPostgres)),
        beside: "a lease row",
        baseline: many(takeRow),
      },
    ];
  },
};

/** Starts a node in a cluster of its own, because all nodes of a cluster must have the same lease servers. */
async function holdLocks({ around }: Stage, cluster: string, leases: LeaseStore, count: number) {
  const node = await startOn(around, { cluster, leases });
  const holder = node.spawn();
  await sendInLanes(count, AT_ONCE, (index) =>
    node.strictNames.register(`held-${index}`, holder, { ...PATIENT, wait: true }),
  );
  return node.strictNames;
}
