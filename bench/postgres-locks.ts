// Locks in PostgreSQL beside the two usual recipes, with durable commits: `postgres-locks.ts [SNAPSHOT_SECONDS]`.
import { cpus } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import pg from "pg";
import { type ClusterNode, natsBus, startNode } from "rollcall";
import { postgresLeases } from "rollcall/postgres";
import { SessionClient } from "../test/contract/lease/session-client.ts";
import { NatsServer } from "../test/support/servers/nats-server.ts";
import { PostgresServer } from "../test/support/servers/postgres-server.ts";
import { LeasePeer } from "../test/support/strict/lease-peer.ts";
import { patientLogger } from "./leases.ts";
import { percentile } from "./results/statistics.ts";
import { createDatabase } from "./runner/servers.ts";

const SNAPSHOT_MS = 1_000 * Number(process.argv[2] ?? 300);
const ROUNDS = 5;
const ROUND_MS = 2_000;
const WARM_UP_MS = 5_000;
const IN_FLIGHT = 64;
/** `commitMs` delays each flush of the log, as a synchronous replica in another zone does. */
const ROWS = [
  { nodes: 1, lanes: IN_FLIGHT, commitMs: 0 },
  { nodes: 1, lanes: 1, commitMs: 0 },
  { nodes: 1, lanes: 1, commitMs: 2 },
  { nodes: 16, lanes: 16, commitMs: 0 },
  { nodes: 16, lanes: 16, commitMs: 2 },
];
const IDLE_SESSIONS = 300;
/** Each lane takes its own names in turn, so no lock is contended, and dead rows pile up under the same keys. */
const NAMES_PER_LANE = 16;
const PATIENCE_MS = 60_000;

/** Takes a free lock and releases it. */
type Pair = (lane: number, name: string) => Promise<unknown>;

await using nats = await NatsServer.start();
await using postgres = await PostgresServer.start("fsync = on\ncommit_siblings = 0\nmax_connections = 400");
const closers: (() => Promise<unknown>)[] = [];

async function connect(url: string): Promise<pg.Client> {
  const client = new pg.Client({ connectionString: url });
  await client.connect();
  closers.push(() => client.end());
  return client;
}

async function closeAll(): Promise<void> {
  await Promise.all(closers.splice(0).map((close) => close()));
}

async function database(name: string, commitMs = 0): Promise<string> {
  const url = await createDatabase(postgres, name);
  await postgres.ask(`ALTER DATABASE "${name}" SET commit_delay = ${1_000 * commitMs}`);
  return url;
}

/** The nodes of one cluster, all in this process. */
async function rollcall(cluster: string, url: string, count = 1): Promise<Pair> {
  const nodes: ClusterNode[] = [];
  const pair: Pair = async (lane, name) =>
    nodes[lane % count]?.strictNames.withLock(name, () => {}, { timeoutMs: PATIENCE_MS });
  for (let index = 0; index < count; index += 1) {
    const options = { bus: natsBus({ servers: nats.url }), leases: postgresLeases(url) };
    const node = await startNode({ cluster, logger: patientLogger, ...options });
    closers.push(() => node.stop());
    nodes.push(node);
    await pair(index, "first");
  }
  return pair;
}

/** Opens a session that holds one name, and renews it as a node does. Returns a function that says whether all renewals worked. */
async function idleSession(namespace: string, url: string, index: number): Promise<() => boolean> {
  const store = postgresLeases(url, { namespace });
  const peer = new LeasePeer(store, `idle-${index}`);
  const session = new SessionClient(peer, 0);
  await peer.connected(0);
  await session.open();
  await session.take(`idle-${index}`);
  let isKept = true;
  const timer = setInterval(async () => {
    if ((await session.renew()).kind !== "kept") isKept = false;
  }, store.settings.ttlMs / 3);
  closers.push(() => {
    clearInterval(timer);
    return peer.close();
  });
  return () => isKept && peer.warnings.length === 0;
}

/** Both recipes have prepared statements, and a connection for each lane, so that their commits share flushes. */
async function recipes(url: string, lanes: number): Promise<Record<string, Pair>> {
  const clients = await Promise.all(Array.from({ length: lanes }, () => connect(url)));
  const query = async (lane: number, name: keyof typeof STATEMENTS, ...values: unknown[]) => {
    const result = await clients[lane]?.query({ name, text: STATEMENTS[name], values });
    if (result?.rowCount !== 1) throw new Error(`The statement "${name}" had no effect.`);
    return result.rows[0];
  };
  await clients[0]?.query(
    "CREATE TABLE lease (name text PRIMARY KEY, token bigserial, expires timestamptz NOT NULL)",
  );
  return {
    "lease row": async (lane, name) => query(lane, "delete", name, (await query(lane, "insert", name)).token),
    pg_advisory_lock: (lane, name) => query(lane, "lock", name).then(() => query(lane, "unlock", name)),
  };
}

const STATEMENTS = {
  insert: `INSERT INTO lease (name, expires) VALUES ($1, now() + interval '10 s') ON CONFLICT (name)
    DO UPDATE SET token = excluded.token, expires = excluded.expires WHERE lease.expires < now() RETURNING token`,
  delete: "DELETE FROM lease WHERE name = $1 AND token = $2",
  lock: "SELECT pg_advisory_lock(hashtextextended($1, 0))",
  unlock: "SELECT pg_advisory_unlock(hashtextextended($1, 0))",
};

async function locksPerSecond(pair: Pair, lanes: number, durationMs: number): Promise<number> {
  const beganMs = performance.now();
  let locks = 0;
  const run = async (_: unknown, lane: number): Promise<void> => {
    for (let turn = 0; performance.now() < beganMs + durationMs; turn += 1) {
      await pair(lane, `lock-${lane}-${turn % NAMES_PER_LANE}`);
      locks += 1;
    }
  };
  await Promise.all(Array.from({ length: lanes }, run));
  return (1_000 * locks) / (performance.now() - beganMs);
}

/** The contestants take turns, after a warm-up. A ratio is the first contestant's rate divided by this one's, in the same round. */
async function compare(contestants: Record<string, Pair>, lanes: number): Promise<void> {
  for (const pair of Object.values(contestants)) await locksPerSecond(pair, lanes, WARM_UP_MS);
  const rounds: number[][] = [];
  for (let round = 0; round < ROUNDS; round += 1) {
    const rates: number[] = [];
    for (const pair of Object.values(contestants)) rates.push(await locksPerSecond(pair, lanes, ROUND_MS));
    rounds.push(rates);
  }
  const show = (figures: readonly number[]): string => {
    const [median, least, most] = [0.5, 0, 1].map((part) => Number(percentile(figures, part).toPrecision(2)));
    return `${median} (${least} to ${most})`;
  };
  for (const [index, name] of Object.keys(contestants).entries()) {
    const ratio = show(rounds.map((rates) => (rates[0] ?? 0) / (rates[index] ?? 0)));
    const rate = show(rounds.map((rates) => rates[index] ?? 0));
    console.log(`${lanes} in flight, ${name}: ${rate} locks a second${index > 0 ? `, ratio ${ratio}` : ""}`);
  }
}

try {
  const [version] = await postgres.ask("SHOW server_version");
  console.log(
    `PostgreSQL ${version?.["server_version"]}, Node.js ${process.version}, ${cpus().length} × ${cpus()[0]?.model}`,
  );
  for (const [index, { commitMs, lanes, nodes }] of ROWS.entries()) {
    const url = await database(`row-${index}`, commitMs);
    console.log(`${nodes} nodes, and commits that take ${commitMs} ms longer:`);
    await compare(
      { rollcall: await rollcall(`row-${index}`, url, nodes), ...(await recipes(url, lanes)) },
      lanes,
    );
    await closeAll();
  }

  const crowdedUrl = await database("crowded", 2);
  const crowded = await rollcall("crowded", crowdedUrl);
  const sessions: (() => boolean)[] = [];
  for (let index = 0; index < IDLE_SESSIONS; index += 1) {
    sessions.push(await idleSession("crowded", crowdedUrl, index));
    // Spread the renewals, as those of nodes that have started at different times.
    await sleep(10);
  }
  await compare(
    { "beside other sessions": crowded, alone: await rollcall("alone", await database("alone", 2)) },
    1,
  );
  console.log(
    `${sessions.filter((isKept) => isKept()).length} of ${IDLE_SESSIONS} other sessions were kept.`,
  );
  await closeAll();

  // A snapshot keeps dead rows only in its own database, so another can serve for comparison.
  const plain = await rollcall("plain", await database("plain"));
  const url = await database("dumped");
  const dumped = await rollcall("dumped", url);
  await (await connect(url)).query("BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY; SELECT 1");
  const rate = await locksPerSecond(dumped, IN_FLIGHT, SNAPSHOT_MS);
  console.log(`A snapshot was held for ${SNAPSHOT_MS / 1_000} s, under ${Math.round(rate)} locks a second.`);
  for (const lanes of [IN_FLIGHT, 1])
    await compare({ "beside the snapshot": dumped, "without one": plain }, lanes);
} finally {
  await closeAll();
}
