import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { fencedTransaction, fencedTransactionSql } from "../../../../src/postgres.ts";
import { PgBouncer } from "../../../support/servers/pgbouncer.ts";
import {
  grant,
  newLock,
  newPool,
  open,
  reset,
  server,
  testFencing,
  urlOf,
  usePostgres,
} from "./fenced-transaction-fixture.ts";

usePostgres();

describe("behind PgBouncer", () => {
  let bouncer: PgBouncer;
  beforeAll(async () => {
    bouncer = await PgBouncer.start(server);
  });
  afterAll(() => bouncer?.[Symbol.asyncDispose]());

  testFencing(() => ({ connectionString: bouncer.url }));
});

test("a holder that may not end a frozen one names the grant", async () => {
  await reset();
  await server.ask(`${fencedTransactionSql()}${grant("shop, other")}`);
  const frozen = await open(newPool({ connectionString: urlOf("shop") }), await newLock(), "former");
  const later = fencedTransaction(newPool({ connectionString: urlOf("other") }), await newLock(), () => {});
  await expect(later).rejects.toThrow(/pg_signal_backend/);
  await frozen.finish();
});
