import { assert, expect, test } from "vitest";
import { postgresLeases } from "../../../../src/postgres.ts";
import type { SessionClient } from "../../../contract/lease/session-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { PostgresServer } from "../../../support/servers/postgres-server.ts";
import { LONG_TTL_MS } from "../../../support/strict/ttl.ts";
import { member, peerOf, start } from "./lease-clients.ts";

/** For tests that wait out a guard period. They need no lease to last. */
const BRIEF = { ttlMs: 2_000 };
const LONG = { ttlMs: LONG_TTL_MS };

/** Renews the session on the client's next connection. */
function renewLater({ id, peer }: SessionClient) {
  return peer.askWithRetry(0, { kind: "renew", session: id, connection: 2 });
}

test("a clean restart of PostgreSQL costs no lock and no guard period", async () => {
  await using server = await PostgresServer.start();
  const store = postgresLeases(server.url, { ttlMs: 600_000 });
  const holder = await member(store, "a");
  const token = await holder.take("x");
  await server.restartCleanly();
  const rival = await member(store, "b");
  expect(await rival.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
  await rival.take("y");
  expect(await renewLater(holder)).toEqual({ kind: "kept", serverMs: expect.any(Number), maxToken: 1 });
});

const CRASHES: Record<string, (server: PostgresServer) => Promise<void>> = {
  "an immediate restart": (server) => server.stop().then(() => server.run()),
  "a killed backend": (server) => server.crashBackend(),
  "a crash and then a clean restart": (server) => server.crashBackend().then(() => server.restartCleanly()),
};

test.each(Object.entries(CRASHES))(
  "after %s, old leases are waited out and tokens rise",
  async (_, crash) => {
    await using server = await PostgresServer.start();
    const { node, token } = await start("restart", postgresLeases(server.url, BRIEF));
    const before = await token();
    const store = postgresLeases(server.url, { ...LONG, namespace: "long" });
    const holder = await member(store, "a");
    await holder.take("x");
    // The holder is cut off, so only the server can know of its lease.
    await holder.peer.close();
    await crash(server);
    const reply = await peerOf(store).askWithRetry(0, { kind: "read", names: ["x"] });
    assert(reply.kind === "guarded");
    expect(reply).toMatchObject({ needsFloor: true, empty: false });
    expect(reply.waitMs).toBeGreaterThan(LONG_TTL_MS / 2);
    await eventually(() => node.stats().leases.reached === 1);
    expect(await token()).toBeGreaterThan(before);
    await node.stop();
  },
);

test("after a crash, tokens exceed the former clock, even if a node offers a low floor", async () => {
  await using server = await PostgresServer.start();
  const store = postgresLeases(server.url, BRIEF);
  const first = await member(store, "a");
  const before = await first.take("x", { proposal: Date.now() * 1_000 });
  await server.crashBackend();
  await eventually(async () => {
    const status = await first.peer.askWithRetry(0, { kind: "status" });
    return status.kind === "guarded" && status.waitMs === 0;
  });
  expect(await (await member(store, "b")).take("x")).toBeGreaterThan(before);
});

test.each([
  ["whole", ["--clean"], "SELECT"],
  [
    "with its rows only",
    ["--data-only"],
    "TRUNCATE rollcall_lease, rollcall_lease_session, rollcall_lease_state",
  ],
])("a dump that is restored %s starts a guard period", async (_, options, before) => {
  await using server = await PostgresServer.start();
  const store = postgresLeases(server.url, { ttlMs: 600_000 });
  const [holder, rival] = [await member(store, "a"), await member(store, "b")];
  // The state must not be caught by its age alone.
  await server.ask(`UPDATE rollcall_lease_state
    SET valid_until_ms = now_ms + 60000, written_by = (txid_current() % 4294967296)::text::xid`);
  const dump = await server.dump(server.url, ...options);
  await holder.take("x");
  await server.ask(`${before}; ${dump}`);
  const items = [{ name: "x", claim: 1, proposal: 1, ticket: 0, value: new Uint8Array() }];
  const reply = await rival.peer.askWithRetry(0, {
    kind: "acquire",
    session: rival.id,
    connection: 1,
    items,
  });
  expect(reply).toMatchObject({ kind: "guarded", needsFloor: true, empty: false });
});
