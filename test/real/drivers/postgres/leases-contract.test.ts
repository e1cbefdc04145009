import { afterAll, beforeAll } from "vitest";
import { describeLeaseRequests } from "../../../contract/lease.contract.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";

import { harness } from "./lease-harness.ts";

/** Settings that the driver must not depend on. */
const UNUSUAL = "default_transaction_isolation = serializable\nsynchronous_commit = off\nsearch_path = ''";

let server: PostgresServer;
let usual: PostgresServer;
beforeAll(async () => {
  [server, usual] = await Promise.all([PostgresServer.start(UNUSUAL), PostgresServer.start()]);
});
afterAll(async () => {
  await Promise.all([server, usual].map((each) => each[Symbol.asyncDispose]()));
});

describeLeaseRequests("postgresLeases", "guarded", (ttlMs) => harness(usual.port, ttlMs));
describeLeaseRequests("postgresLeases with unusual settings", "guarded", (ttlMs) =>
  harness(server.port, ttlMs),
);
