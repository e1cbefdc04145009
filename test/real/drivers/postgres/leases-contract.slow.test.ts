import fc from "fast-check";
import { afterAll, assert, beforeAll, expect, test } from "vitest";
import { postgresLeases, postgresLeasesSql } from "../../../../src/drivers/postgres/leases.ts";
import { MemoryLeaseServer } from "../../../../src/lease/memory/server.ts";
import { type LeaseReply, type LeaseRequest, makeSessionId } from "../../../../src/lease/requests.ts";
import { describeLeases } from "../../../contract/lease.contract.ts";
import { PgBouncer } from "../../../support/servers/pgbouncer.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";
import { leaseRequest, OWNERS, withoutTimes } from "../../../support/strict/lease-requests.ts";

import { harness } from "./lease-harness.ts";

let server: PostgresServer;
let bouncer: PgBouncer;
beforeAll(async () => {
  server = await PostgresServer.start();
  bouncer = await PgBouncer.start(server);
});
afterAll(async () => {
  await bouncer[Symbol.asyncDispose]();
  await server[Symbol.asyncDispose]();
});

let namespaces = 0;

describeLeases("postgresLeases behind PgBouncer", "guarded", (ttlMs) => harness(bouncer.port, ttlMs));

test.each(["together", "one by one"])(
  "PostgreSQL and the in-memory lease server give the same replies to random requests, sent %s",
  async (how) => {
    // Reservations must not run out, so these tables have a clock for them that stands still.
    const table = "timeless";
    await server.ask(
      postgresLeasesSql({ table }).replace("statement_timestamp()", "timestamptz '2020-01-01'"),
    );
    // A single server does not queue an `attach`, and no node opens a session twice.
    const requests = fc.array(
      leaseRequest.filter(({ kind }) => kind !== "attach" && kind !== "open"),
      { minLength: 20, maxLength: 60 },
    );
    const opens = OWNERS.map(
      (owner): LeaseRequest => ({ kind: "open", session: makeSessionId(owner, 1), connection: 1 }),
    );
    // The two raise the floor for all names at different moments, so their tokens may differ.
    const comparable = (reply: Parameters<typeof withoutTimes>[0]) =>
      JSON.parse(JSON.stringify(withoutTimes(reply)), (key, value) => (/token$/i.test(key) ? 0 : value));
    const property = fc.asyncProperty(requests, async (asked) => {
      namespaces += 1;
      const store = postgresLeases(server.url, { table, namespace: `random-${namespaces}`, ttlMs: 600_000 });
      const memory = new MemoryLeaseServer({ settings: store.settings, now: () => 1_000_000 });
      const peer = new LeasePeer(store, "peer");
      const run = async (ask: (request: LeaseRequest) => Promise<LeaseReply>) => {
        const status = await ask({ kind: "status" });
        assert(status.kind === "guarded");
        const recover = { kind: "recover", guard: status.guard, floor: 10, first: true } as const;
        const replies: Promise<LeaseReply>[] = [];
        for (const request of [recover, ...opens, ...asked]) {
          replies.push(ask(request));
          if (how === "one by one") await replies.at(-1);
        }
        return (await Promise.all(replies)).map(comparable);
      };
      try {
        await peer.connected(0);
        expect(await run((each) => peer.ask(0, each))).toEqual(
          await run(async (each) => memory.execute(each, "c")),
        );
      } finally {
        await peer.close();
      }
    });
    await fc.assert(property, { numRuns: 40 });
  },
);
