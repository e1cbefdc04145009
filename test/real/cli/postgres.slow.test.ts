import { readFile } from "node:fs/promises";
import { afterAll, beforeAll, expect, test } from "vitest";
import type { Finding } from "../../../src/cli/doctor/finding.ts";
import { checkPostgres } from "../../../src/cli/doctor/postgres.ts";
import { readEnvironment } from "../../../src/cli/environment.ts";
import { optionsFromEnvironment, startNode } from "../../../src/index.ts";
import { postgresLeasesSql, postgresObjectsSql } from "../../../src/postgres.ts";
import type { Variables } from "../../support/cli/command.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { freePort } from "../../support/network/free-port.ts";
import { buildRelease, RELEASE, whyNoRelease } from "../../support/package/released-build.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { PostgresServer } from "../../support/servers/postgres-server.ts";
import { SHORT_TTL_MS } from "../../support/strict/ttl.ts";

let nats: NatsServer;
let postgres: PostgresServer;

beforeAll(async () => {
  [nats, postgres] = await Promise.all([NatsServer.start(), PostgresServer.start()]);
});

afterAll(() => Promise.all([nats, postgres].map((server) => server[Symbol.asyncDispose]())));

function variablesFor(DATABASE_URL: string): Variables {
  const leases = { ROLLCALL_LEASES: "postgres", ROLLCALL_LEASE_TTL_MS: String(SHORT_TTL_MS) };
  return { NATS_URL: nats.url, DATABASE_URL, LOG_LEVEL: "silent", ...leases };
}

async function newDatabase(name: string): Promise<string> {
  await postgres.ask(`CREATE DATABASE ${name}`);
  return new URL(name, postgres.url).href;
}

/** Returns the exit code, and the findings about leases. */
async function doctor(variables: Variables): Promise<readonly unknown[]> {
  const { code, stdout } = await rollcallInProcess(["doctor", "--json"], variables);
  expect(stdout).not.toContain("hunter2");
  const findings = (JSON.parse(stdout) as readonly Finding[]).filter(({ check }) => check === "leases");
  return [code, ...findings.map(lineOf)];
}

/** Runs only the check of PostgreSQL, because the whole command takes seconds. */
async function check(variables: Variables): Promise<readonly string[]> {
  return (await checkPostgres(readEnvironment(variables))).findings.map(lineOf);
}

const lineOf = ({ level, remedy = "", what }: Finding): string => `${level} ${what} ${remedy}`.trim();

const like = (pattern: RegExp) => expect.stringMatching(pattern);
const VERSION = like(/^ok PostgreSQL has version \d+/);
const UNUSED = like(/^skipped .* no node has used/);

test("a program, the command and doctor share the leases of DATABASE_URL", async () => {
  const variables = { ...variablesFor(` "${postgres.url}"\r`), ROLLCALL_LEASE_NAMESPACE: "shop.1" };
  expect(await doctor(variables)).toEqual([0, VERSION, UNUSED]);
  await using node = await startNode(optionsFromEnvironment(variables));
  // Neither doctor nor a node without strict names has written anything.
  expect(await postgres.ask("SELECT FROM pg_class WHERE relname LIKE 'rollcall%'")).toEqual([]);

  const holder = node.spawn();
  const lease = await node.strictNames.register("report", holder, { wait: true });
  expect(lease.remainingMs()).toBeLessThan(SHORT_TTL_MS);
  const { stdout } = await rollcallInProcess(["whereis", "report", "--strict"], variables);
  expect(stdout).toContain(holder.pid);
  expect(await doctor(variables)).toEqual([0, VERSION, "ok 1 of 1 lease servers are available (1 needed)."]);
  expect(await check({ ...variables, ROLLCALL_LEASE_NAMESPACE: "other" })).toEqual([VERSION, UNUSED]);
  expect(lease.isHeld()).toBe(true);
});

test("doctor names the cause if PostgreSQL cannot keep leases", async () => {
  const closed = `postgres://ann:hunter2@127.0.0.1:${await freePort()}/shop`;
  expect(await doctor(variablesFor(closed))).toEqual([1, like(/^fail .*ECONNREFUSED.*DATABASE_URL/)]);
  const hidden = await newDatabase("hidden");
  await postgres.ask(
    `CREATE SCHEMA shop; ${postgresLeasesSql({ table: "shop.rollcall_lease" })}`,
    [],
    hidden,
  );
  expect(await check(variablesFor(hidden))).toEqual([
    like(/^fail .*shop\..* off the search_path.*own schema/),
  ]);
  await using standby = await postgres.startStandby();
  expect(await check(variablesFor(standby.url))).toEqual([like(/^fail .*read-only.*primary/)]);
});

test("doctor asks for a migration if the user may not create the tables", async () => {
  const url = await newDatabase("migrated");
  await postgres.ask("CREATE ROLE shop LOGIN");
  await postgres.ask("REVOKE CREATE ON SCHEMA public FROM PUBLIC", [], url);
  const variables = variablesFor(url.replace("rollcall@", "shop@"));
  expect(await check(variables)).toEqual([like(/^fail .*may not create.*postgresLeasesSql/)]);
  await postgres.ask(postgresLeasesSql(), [], url);
  expect(await check(variables)).toEqual([like(/^fail .*permission denied/)]);

  const page = await readFile("docs/postgres.md", "utf8");
  await postgres.ask(postgresObjectsSql(), [], url);
  await postgres.ask(page.match(/^GRANT [^;]+;/gm)?.join("\n") ?? expect.unreachable(), [], url);
  await using node = await startNode(optionsFromEnvironment(variables));
  expect(await node.strictNames.withLock("job", () => "ran")).toBe("ran");
});

test("doctor accepts each place in which nodes would find or create the tables", async () => {
  const url = await newDatabase("places");
  const ask = (text: string) => postgres.ask(text, [], url);
  const checkAs = (role: string) => check(variablesFor(url.replace("rollcall@", `${role}@`)));
  await ask(`REVOKE CREATE ON SCHEMA public FROM PUBLIC;
    CREATE ROLE creator LOGIN; GRANT CREATE ON DATABASE places TO creator;
    CREATE ROLE tenant LOGIN; CREATE SCHEMA AUTHORIZATION tenant;
    CREATE SCHEMA other; ${postgresLeasesSql({ table: "other.rollcall_lease" })}`);
  // Neither role can use the tables of the other program.
  expect(await checkAs("creator")).toEqual([VERSION, UNUSED]);
  expect(await checkAs("tenant")).toEqual([VERSION, UNUSED]);

  const variables = variablesFor(url.replace("rollcall@", "creator@"));
  await using node = await startNode(optionsFromEnvironment(variables));
  await node.strictNames.withLock("job", () => undefined);
  expect(await ask("SELECT FROM rollcall.rollcall_lease_state")).not.toEqual([]);
  expect(await check(variables)).toEqual([VERSION]);
});

test.skipIf(whyNoRelease(RELEASE))(
  "doctor reports the tables of 0.10.0, and does not upgrade them",
  async () => {
    const url = await newDatabase("former");
    const released = await import(`${await buildRelease(RELEASE, "postgres")}/postgres.js`);
    await postgres.ask(
      `CREATE SCHEMA shop; SET search_path = shop; ${released.postgresLeasesSql()}`,
      [],
      url,
    );
    await postgres.ask("ALTER DATABASE former SET search_path = shop");
    await postgres.ask("CREATE ROLE guest LOGIN");
    await postgres.ask(
      "GRANT USAGE ON SCHEMA shop TO guest; GRANT ALL ON ALL TABLES IN SCHEMA shop TO guest",
      [],
      url,
    );
    expect(await doctor(variablesFor(url))).toEqual([
      0,
      VERSION,
      like(/^skipped .*those of 0\.10\.0.*upgrades/),
    ]);
    expect(await check(variablesFor(url.replace("rollcall@", "guest@")))).toEqual([
      VERSION,
      like(/^warn .*those of 0\.10\.0.*postgresLeasesSql.*owner/),
    ]);
  },
);
