import { afterAll, beforeAll, test } from "vitest";
import { natsBus, startNode } from "../../../src/index.ts";
import { type PostgresLeasesOptions, postgresLeases } from "../../../src/postgres.ts";
import { eventually } from "../../support/eventually.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { PgBouncer } from "../../support/servers/pgbouncer.ts";
import { PostgresServer } from "../../support/servers/postgres-server.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";

let nats: NatsServer;
let postgres: PostgresServer;
let bouncer: PgBouncer;
let clusters = 0;

beforeAll(async () => {
  [nats, postgres] = await Promise.all([NatsServer.start(), PostgresServer.start()]);
  bouncer = await PgBouncer.start(postgres);
  for (const statement of ["CREATE DATABASE other", "CREATE SCHEMA other"]) await postgres.ask(statement);
});

afterAll(() => Promise.all([nats, bouncer, postgres].map((server) => server[Symbol.asyncDispose]())));

const ignore = (): void => undefined;

function start(cluster: string, url: string, options: PostgresLeasesOptions = {}) {
  const leases = postgresLeases(url, { ttlMs: SHORT_TTL_MS, ...options });
  const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
  return startNode({ cluster, bus: natsBus({ servers: nats.url }), leases, logger });
}

test.concurrent.for<[string, string, () => string, PostgresLeasesOptions?]>([
  ["another database", "LEASE_MISMATCH", () => new URL("other", postgres.url).href],
  ["another schema", "LEASE_MISMATCH", () => postgres.url, { table: "other.rollcall_lease" }],
  ["another table", "LEASE_MISMATCH", () => postgres.url, { table: "locks" }],
  ["another namespace", "LEASE_MISMATCH", () => postgres.url, { namespace: "other" }],
  [
    "another URL of the database",
    "NAME_TAKEN",
    () => `${postgres.url.replace("postgres:", "postgresql:")}?application_name=b`,
  ],
  ["the table's full name", "NAME_TAKEN", () => postgres.url, { table: "rollcall.rollcall_lease" }],
  ["PgBouncer", "NAME_TAKEN", () => bouncer.url],
])("a second node with %s gets %s for a held name", async ([, code, url, options], { expect }) => {
  clusters += 1;
  const cluster = `agreement-${clusters}`;
  await using first = await start(cluster, postgres.url);
  const lease = await first.strictNames.register("billing", first.spawn(), { wait: true });
  await using second = await start(cluster, url(), options);
  await eventually(() => second.stats().leases.reached === 1 && second.nodes().length === 2);

  await expect(second.strictNames.register("billing", second.spawn())).rejects.toMatchObject({ code });
  const free = await second.strictNames.withLock("free", () => "ran").catch((error) => error.code);
  expect(free).toBe(code === "NAME_TAKEN" ? "ran" : code);
  expect(lease.isHeld()).toBe(true);
});
