import { beforeAll, expect, test } from "vitest";
import * as current from "../../../../src/postgres.ts";
import { describeUnless } from "../../../support/optional.ts";
import { buildRelease, whyNoRelease } from "../../../support/package/released-build.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { connect, member, peerOf, refusalOf } from "./lease-clients.ts";

/** The release whose lease tables were all logged. */
const RELEASE_0_10_0 = "67277b8e";
const SETTINGS = { ttlMs: 600_000 };
const PERSISTENCE =
  "SELECT relnamespace::regnamespace::text AS schema, relpersistence FROM pg_class WHERE relname = 'rollcall_lease'";

describeUnless(whyNoRelease(RELEASE_0_10_0), "lease tables of 0.10.0", () => {
  let released: typeof current;
  beforeAll(async () => {
    released = await import(`${await buildRelease(RELEASE_0_10_0, "postgres")}/postgres.js`);
  });

  const oldMember = (url: string, name: string) => member(released.postgresLeases(url, SETTINGS), name);
  const newMember = (url: string, name: string) => member(current.postgresLeases(url, SETTINGS), name);

  test("are upgraded in place, and keep their holders, waiters and tokens", async () => {
    await using server = await PostgresServer.start();
    const [holder, waiter] = [await oldMember(server.url, "a"), await oldMember(server.url, "b")];
    const token = await holder.take("x", { proposal: 5_000 });
    await waiter.acquire("x", { ticket: 0 });
    const fresh = await newMember(server.url, "c");
    expect(await server.ask(PERSISTENCE)).toEqual([{ schema: "public", relpersistence: "u" }]);
    expect(await fresh.acquire("x", { ticket: 0 })).toMatchObject({
      kind: "held",
      vote: { token },
      ahead: 1,
    });
    expect(await holder.release("x")).toBe(waiter.id);
    const second = await waiter.take("x", { ticket: 1 });
    expect(await waiter.release("x")).toBe(fresh.id);
    expect(second).toBeGreaterThan(token);
    expect(await fresh.take("x", { ticket: 2 })).toBeGreaterThan(second);
    expect(await fresh.take("y")).toBeGreaterThan(token);
    expect([holder, waiter, fresh].flatMap(({ peer }) => peer.warnings)).toEqual([]);
    const left =
      "SELECT proname FROM pg_proc WHERE proname ~ '^rollcall_lease_([a-z]+|drop_dead|unused_ms)$'";
    expect(await server.ask(left)).toEqual([{ proname: "rollcall_lease_call" }]);
  });

  test("still serve both releases after the SQL of 0.10.0 has run again", async () => {
    await using server = await PostgresServer.start();
    await oldMember(server.url, "a");
    await (await newMember(server.url, "b")).take("x");
    await server.ask(released.postgresLeasesSql());
    for (const rival of [await oldMember(server.url, "c"), await newMember(server.url, "d")])
      expect(await rival.acquire("x")).toMatchObject({ kind: "held" });
  });

  test("are refused if they appear in public beside tables that nodes have created", async () => {
    await using server = await PostgresServer.start();
    // The usual user would have the schema of its own name on its path.
    await server.ask("CREATE ROLE app LOGIN SUPERUSER");
    const url = server.url.replace("rollcall@", "app@");
    await (await newMember(url, "a")).take("x");
    await server.ask(released.postgresLeasesSql(), [], url);
    const refusal = await refusalOf(current.postgresLeases(url, SETTINGS));
    expect(refusal).toContain("in both the schemas rollcall and public");
    await server.ask("DROP TABLE public.rollcall_lease CASCADE");
    expect(await (await newMember(url, "b")).acquire("x")).toMatchObject({ kind: "held" });
  });

  test("start a guard period if they were last used before a restart", async () => {
    await using server = await PostgresServer.start();
    await (await oldMember(server.url, "a")).peer.close();
    await server.restartCleanly();
    const status = await peerOf(current.postgresLeases(server.url, SETTINGS)).askWithRetry(0, {
      kind: "status",
    });
    expect(status).toMatchObject({ kind: "guarded", needsFloor: true, empty: false });
  });

  test("serve a user who does not own them, before and after a migration that needs no new grant", async () => {
    await using server = await PostgresServer.start();
    await server.ask(`CREATE ROLE app LOGIN;
      ALTER DEFAULT PRIVILEGES REVOKE EXECUTE ON ROUTINES FROM PUBLIC;
      ${released.postgresLeasesSql()}
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA public TO app;
      GRANT EXECUTE ON ALL ROUTINES IN SCHEMA public TO app`);
    const asApp = server.url.replace("rollcall@", "app@");
    const holder = await newMember(asApp, "a");
    const token = await holder.take("x");
    expect(holder.peer.warnings).toEqual([expect.stringContaining("Run the SQL of postgresLeasesSql()")]);
    await server.ask(`BEGIN; SAVEPOINT migration; ${current.postgresLeasesSql()} COMMIT`);
    const renewal = await holder.peer.askWithRetry(0, { kind: "renew", session: holder.id, connection: 2 });
    expect(renewal).toMatchObject({ kind: "kept" });
    const rival = await newMember(asApp, "b");
    expect(await rival.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
    expect(rival.peer.warnings).toEqual([]);
  });

  test("keep working if a dump is in the way of the upgrade", async () => {
    await using server = await PostgresServer.start();
    await (await oldMember(server.url, "a")).take("x");
    const dump = await connect(server.url);
    await dump.query("BEGIN; LOCK rollcall_lease IN ACCESS SHARE MODE");
    const fresh = await newMember(server.url, "b");
    expect(await fresh.acquire("x")).toMatchObject({ kind: "held" });
    expect(fresh.peer.warnings).toEqual([expect.stringContaining("lock timeout")]);
  });
});
