import { connect, type JetStreamManager, type NatsConnection } from "nats";
import { expect, test } from "vitest";
import { type JetstreamLeasesOptions, jetstreamLeases } from "../../../../src/jetstream.ts";
import type { LeaseReply } from "../../../../src/lease/requests.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer, startNatsCluster } from "../../../support/servers/nats-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";
import { openPastNewLog } from "../../../support/strict/new-log.ts";
import { SHORT_TTL_MS } from "../../../support/strict/ttl.ts";

const STREAM = "rollcall-lease-default";
/** Longer than any test takes. */
const LONG_TTL_MS = 120_000;

const own = ownedPerTest();

function ownPeer(options: JetstreamLeasesOptions, name: string): LeasePeer {
  const peer = new LeasePeer(jetstreamLeases({ replicas: 1, ...options }), name);
  own({ [Symbol.asyncDispose]: () => peer.close() });
  return peer;
}

async function member(options: JetstreamLeasesOptions, name: string): Promise<SessionClient> {
  const made = new SessionClient(ownPeer(options, name), 0);
  await openPastNewLog(made);
  return made;
}

/** Renews the session. While storage is full, the connection may drop and lose the request. */
function renewed({ connection, id: session, peer }: SessionClient): Promise<LeaseReply> {
  return peer.askWithRetry(0, { kind: "renew", session, connection });
}

async function withManager<T>(
  url: string,
  use: (manager: JetStreamManager, client: NatsConnection) => Promise<T>,
): Promise<T> {
  const { host, password: pass, username: user } = new URL(url);
  const client = await connect({ servers: host, user, pass });
  try {
    return await use(await client.jetstreamManager({ checkAPI: false }), client);
  } finally {
    await client.close();
  }
}

/** A server whose only account has limits of its own. */
async function limited(jetstream: string): Promise<string> {
  const config = `accounts { A { users: [{ user: u, password: p }], jetstream { ${jetstream} } } }`;
  const server = own(await NatsServer.start({ jetstream: true, config }));
  return `nats://u:p@127.0.0.1:${server.port}`;
}

/** Fills the account's storage with another stream. */
async function fill(manager: JetStreamManager, client: NatsConnection): Promise<void> {
  await manager.streams.add({ name: "other", subjects: ["other"] });
  for (const bytes of [100_000, 1_000, 10, 1]) {
    const publish = async (): Promise<void> => {
      for (;;) await client.jetstream().publish("other", new Uint8Array(bytes));
    };
    await publish().catch(() => undefined);
  }
}

test.concurrent("leases are granted again, also to new nodes, once a full JetStream account has free space", async () => {
  const url = await limited("max_file: 3MB, max_memory: 1MB");
  const options = { servers: url, ttlMs: LONG_TTL_MS };
  const a = await member(options, "a");
  const token = await a.take("x");
  const warned = (text: string): boolean => a.peer.warnings.some((warning) => warning.includes(text));
  // A full server stores an entry and then removes it. Rarely, the node reads it in between, and must then reset the log.
  const isReset = (): boolean => warned("different copies");
  await withManager(url, async (manager, client) => {
    await fill(manager, client);
    await eventually(async () => {
      // Some of these renewals may still fit.
      await renewed(a);
      return warned("raise its limits") || isReset();
    });
    await manager.streams.purge("other");
  });
  await eventually(async () => ["kept", "noSession"].includes((await renewed(a)).kind));
  if (isReset()) {
    expect((await renewed(a)).kind).toBe("noSession");
    const late = ownPeer(options, "b");
    await eventually(async () => (await late.askWithRetry(0, { kind: "status" })).kind === "guarded");
    return;
  }
  expect((await renewed(a)).kind).toBe("kept");
  const b = await member(options, "b");
  expect(await b.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
  await a.release("x");
  expect(await b.take("x")).toBeGreaterThan(token);
  expect(await a.acquire("x")).toMatchObject({ kind: "held" });
});

test.concurrent("a new node sees existing leases after a full JetStream account rejected the latest writes", async () => {
  const url = await limited("max_file: 3MB, max_memory: 1MB");
  const options = { servers: url, ttlMs: LONG_TTL_MS };
  const a = await member(options, "a");
  const token = await a.take("x");
  await withManager(url, async (manager, client) => {
    await fill(manager, client);
    const refused = await Promise.all(Array.from({ length: 3 }, () => renewed(a)));
    expect(refused.at(-1)?.kind).toBe("failed");
    await a.peer.close();
    await manager.streams.purge("other");
  });
  const b = await member(options, "b");
  expect(await b.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
  expect(b.peer.warnings.filter((warning) => !warning.includes("only one NATS server"))).toEqual([]);
});

test.concurrent("a small JetStream lease stream is compacted before it fills up under heavy load", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const options = { servers: server.url, ttlMs: LONG_TTL_MS, maxBytes: 65_536 };
  const a = await member(options, "a");
  const token = await a.take("x");
  for (let round = 0; round < 40; round += 1) {
    const answers = await Promise.all(Array.from({ length: 50 }, () => renewed(a)));
    expect(new Set(answers.map(({ kind }) => kind))).toEqual(new Set(["kept"]));
  }
  const b = await member(options, "b");
  expect(await b.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
  expect(a.peer.warnings.filter((warning) => !warning.includes("only one NATS server"))).toEqual([]);
});

test.concurrent("no lease is lost when the JetStream stream fills up before its first snapshot", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const options = { servers: server.url, ttlMs: LONG_TTL_MS, maxBytes: 65_536 };
  const [a, b] = [await member(options, "a"), await member(options, "b")];
  const token = await a.take("x");
  // Writes more than the stream can hold, before any node has read the first entry.
  const asked = await Promise.all([a, b].flatMap((each) => Array.from({ length: 600 }, () => renewed(each))));
  expect(asked.at(-1)?.kind).toBe("failed");
  for (const each of [a, b]) await eventually(async () => (await renewed(each)).kind === "kept");
  const late = await member(options, "late");
  for (const each of [b, late])
    expect(await each.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
  expect(late.peer.warnings.filter((warning) => !warning.includes("only one NATS server"))).toEqual([]);
});

test.concurrent("a full JetStream lease stream recovers by itself if it holds a snapshot of the leases", async () => {
  const { servers } = own(await startNatsCluster({ size: 3, jetstream: true }));
  const urls = servers.map(({ url }) => url);
  const options = { servers: urls, ttlMs: LONG_TTL_MS, replicas: 3 } as const;
  const a = await member(options, "a");
  const token = await a.take("x");
  await Promise.all(Array.from({ length: 300 }, () => renewed(a)));
  await withManager(urls[0] ?? "", async (manager) => {
    const { config, state } = await manager.streams.info(STREAM);
    await manager.streams.update(STREAM, { ...config, max_bytes: state.bytes + 100 });
  });
  const kinds = new Set<string>();
  for (let each = 0; each < 1_000; each += 1) kinds.add((await renewed(a)).kind);
  expect(kinds).toContain("failed");
  expect((await renewed(a)).kind).toBe("kept");
  const b = await member(options, "b");
  expect(await b.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
  expect(a.peer.warnings.join()).not.toMatch(/is full/);
});

test.concurrent("a full JetStream lease stream causes a warning, and recovers when max_bytes is raised", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const a = await member({ servers: server.url, ttlMs: LONG_TTL_MS }, "a");
  await withManager(server.url, async (manager) => {
    const { config, state } = await manager.streams.info(STREAM);
    await manager.streams.update(STREAM, { ...config, max_bytes: state.bytes });
    const warned = (): boolean =>
      a.peer.warnings.some((warning) => /maximum bytes exceeded\. Raise max_bytes/.test(warning));
    await eventually(async () => (await renewed(a)).kind === "failed" && warned());
    await manager.streams.update(STREAM, { ...config, max_bytes: -1 });
  });
  await eventually(async () => (await renewed(a)).kind === "kept");
});

test.concurrent("JetStream leases name the option to set if the account requires a stream size limit", async () => {
  const url = await limited("max_file: 10MB, max_memory: 1MB, max_bytes_required: true");
  const options = { servers: url, ttlMs: LONG_TTL_MS };
  const peer = ownPeer(options, "a");
  await eventually(() => peer.warnings.length > 0);
  expect(peer.warnings[0]).toMatch(/max bytes set\. .*maxBytes/);
  await member({ ...options, maxBytes: 5_000_000 }, "b");
  await peer.connected(0);
});

test.concurrent("purging the JetStream lease stream suspends lease grants for only one TTL", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const options = { servers: server.url, ttlMs: SHORT_TTL_MS };
  const a = await member(options, "a");
  const token = await a.take("x");
  await withManager(server.url, (manager) => manager.streams.purge(STREAM));
  const late = ownPeer(options, "b");
  await late.connected(0);
  expect(late.warnings.join()).toMatch(/beginning of the lease log is missing/);
  await eventually(async () => (await late.askWithRetry(0, { kind: "status" })).kind === "ready");
  const b = new SessionClient(late, 0);
  expect(await b.open()).toMatchObject({ kind: "kept" });
  expect(await b.take("x")).toBeGreaterThan(token);
});

const FORBIDDEN = [
  ["publish", "rollcall-lease.default.>"],
  ["publish", `$JS.API.STREAM.INFO.${STREAM}`],
  ["publish", `$JS.API.STREAM.CREATE.${STREAM}`],
  ["publish", `$JS.API.CONSUMER.CREATE.${STREAM}`],
  ["publish", `$JS.API.STREAM.PURGE.${STREAM}`],
  ["subscribe", "_INBOX_rc.>"],
] as const;

test.concurrent.each(FORBIDDEN)(
  "JetStream leases report a missing NATS permission (%s on %s)",
  async (what, subject) => {
    const denied = `${what}: { deny: ["${subject}"] }`;
    const config = `authorization { users: [ { user: u, password: p, permissions: { ${denied} } } ] }`;
    const server = own(await NatsServer.start({ jetstream: true, config }));
    const peer = ownPeer({ servers: `nats://u:p@127.0.0.1:${server.port}`, ttlMs: 3_000 }, "a");
    const named = subject.replace(".>", "");
    const hasWarned = (): boolean =>
      peer.warnings.some((warning) => warning.includes(named) && warning.includes("docs/jetstream.md"));
    await eventually(async () => {
      // A node needs some permissions only after the log has grown.
      for (let each = 0; each < 50 && peer.isConnected(0); each += 1) void peer.ask(0, { kind: "status" });
      return hasWarned();
    });
  },
);

// Not concurrent, because moving so much data would block the event loop of the other tests.
test("a node without permission for JetStream flow control warns, but still reads the lease stream", async () => {
  const config = `authorization { users: [ { user: u, password: p, permissions: { publish: { deny: ["$JS.FC.>"] } } } ] }`;
  const server = own(await NatsServer.start({ jetstream: true, config }));
  const a = await member({ servers: `nats://u:p@127.0.0.1:${server.port}`, ttlMs: LONG_TTL_MS }, "a");
  const item = { name: "y", claim: 1, proposal: 1, ticket: undefined, value: new Uint8Array(500_000) };
  for (let each = 0; each < 60; each += 1) void a.ask("acquire", { items: [item] });
  await eventually(() => a.peer.warnings.some((warning) => warning.includes('publish to "$JS.FC.')));
  await a.peer.connected(0);
  a.connection += 1;
  expect(await renewed(a)).toMatchObject({ kind: "kept" });
  expect(await a.take("x")).toBeGreaterThan(0);
});
