import { chownSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { checkPostgres } from "../../../../src/cli/doctor/postgres.ts";
import { readEnvironment } from "../../../../src/cli/environment.ts";
import { postgresLeases, postgresObjects } from "../../../../src/postgres.ts";
import { idOf, take } from "../../../contract/objects-store/fixture.ts";
import { eventually } from "../../../support/eventually.ts";
import { makeCertificates } from "../../../support/servers/certificates.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";

let server: PostgresServer;
let ca: string;

// Like a provider's server, this one demands TLS, and has its own certificate authority.
beforeAll(async () => {
  server = await PostgresServer.start();
  await server.ask("CREATE ROLE shop LOGIN SUPERUSER");
  const files = makeCertificates(server.directory);
  ca = files.ca;
  const { gid, uid } = statSync(server.directory);
  chownSync(files.key, uid, gid);
  const rules = "hostssl all shop 127.0.0.1/32 trust\nhost all rollcall 127.0.0.1/32 trust\n";
  writeFileSync(join(server.directory, "data", "pg_hba.conf"), rules);
  await server.configure(`ssl = on\nssl_cert_file = '${files.cert}'\nssl_key_file = '${files.key}'`);
  await server.stop();
  await server.run();
});
afterAll(() => server[Symbol.asyncDispose]());

/** Returns what the leases, the store and doctor have against a URL with this query. */
async function refusalsOf(query: string): Promise<unknown[]> {
  const url = server.url.replace("rollcall@", "shop@") + query;
  const peer = new LeasePeer(postgresLeases(url), "peer");
  await eventually(() => peer.warnings.length > 0 || peer.isConnected(0));
  await peer.close();
  const ofStore = await take(postgresObjects(url), idOf("a")).then(() => undefined, String);
  const { findings } = await checkPostgres(
    readEnvironment({ ROLLCALL_LEASES: "postgres", DATABASE_URL: url }),
  );
  return [peer.warnings[0], ofStore, findings.find(({ level }) => level === "fail")?.remedy];
}

const NONE = [undefined, undefined, undefined];

test.each(["", "?sslmode=require"])(
  "a provider's URL with %j is refused with the settings that work",
  async (query) => {
    const remedy = expect.stringMatching(
      /sslmode=verify-full&sslrootcert=FILE.*sslmode=no-verify.*PGSSLMODE=no-verify/,
    );
    expect(await refusalsOf(query)).toEqual([remedy, remedy, remedy]);
  },
);

test("each TLS setting that the refusal names works", async () => {
  expect(await refusalsOf(`?sslmode=verify-full&sslrootcert=${ca}`)).toEqual(NONE);
  expect(await refusalsOf("?sslmode=no-verify")).toEqual(NONE);
  vi.stubEnv("PGSSLMODE", "no-verify");
  onTestFinished(() => void vi.unstubAllEnvs());
  expect(await refusalsOf("")).toEqual(NONE);
});
