import { readFileSync } from "node:fs";
import { type AddressInfo, connect as connectTo, createServer, type Socket } from "node:net";
import { connect, type NatsConnection } from "nats";
import { expect, test } from "vitest";
import { ENTRIES_PER_SNAPSHOT } from "../../../../src/drivers/jetstream/limits.ts";
import { natsBus, startNode } from "../../../../src/index.ts";
import { type JetstreamLeasesOptions, jetstreamLeases } from "../../../../src/jetstream.ts";
import { makeSessionId } from "../../../../src/lease/requests.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { type NatsCluster, NatsServer, startNatsCluster } from "../../../support/servers/nats-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";
import { openPastNewLog } from "../../../support/strict/new-log.ts";
import { QuorumNode } from "../../../support/strict/quorum-node.ts";
import { SHORT_TTL_MS } from "../../../support/strict/ttl.ts";

/** The TTL of the contended name. Tests have to wait this long for each expiry. */
const TTL_MS = 4_000;
/** Time for the servers to reconnect to each other. */
const MARGIN_MS = 4_000;
const STREAM = "rollcall-lease-default";

const own = ownedPerTest();

/** Tests mostly wait for elections, so they run concurrently, each on its own servers. */
async function threeServers(): Promise<NatsCluster> {
  return own(await startNatsCluster({ size: 3, jetstream: true, proxied: true }));
}

function ownPeer(options: JetstreamLeasesOptions, name: string): LeasePeer {
  const peer = new LeasePeer(jetstreamLeases(options), name);
  own({ [Symbol.asyncDispose]: () => peer.close() });
  return peer;
}

async function member(options: JetstreamLeasesOptions, name: string): Promise<SessionClient> {
  const made = new SessionClient(ownPeer(options, name), 0);
  await openPastNewLog(made);
  return made;
}

/** Nodes that compete for one name continuously. The guarantees are checked at each acquisition. */
class NameContention implements AsyncDisposable {
  readonly nodes = new Map<string, QuorumNode>();
  /** Acquisitions by owner. */
  readonly #counts = new Map<string, number>();
  readonly broken: string[] = [];
  /** Violations that are tolerated, because they occurred while copies of the log could differ unnoticed. */
  readonly tolerated: string[] = [];
  #isExcused = false;
  #lastToken = 0;
  #isOver = false;
  #runs: Promise<void>[] = [];
  readonly #holding = new Map<string, number>();

  constructor(nodes: Readonly<Record<string, JetstreamLeasesOptions>>) {
    for (const [owner, options] of Object.entries(nodes)) {
      this.nodes.set(owner, new QuorumNode(jetstreamLeases(options), owner, this.nodes));
    }
  }

  async start(): Promise<void> {
    await eventually(() => [...this.nodes.values()].every(({ reached }) => reached === 1));
    this.#runs = [...this.nodes.values()].map((node) => this.#run(node));
  }

  /** Waits until all nodes, or the listed ones, have acquired the name several more times. */
  async expectProgress(owners: readonly string[] = [...this.nodes.keys()]): Promise<void> {
    const before = new Map(this.#counts);
    const gained = (owner: string): number => (this.#counts.get(owner) ?? 0) - (before.get(owner) ?? 0);
    await eventually(() => owners.every((owner) => gained(owner) >= 4), {
      what: () =>
        `${owners.map((owner) => `${owner}: ${gained(owner)}`).join(", ")}; ${this.broken.join("; ")}`,
    });
    expect(this.broken).toEqual([]);
  }

  /** Starts tolerating two holders and repeated tokens. */
  tolerateViolations(): void {
    this.#isExcused = true;
  }

  /** Stops tolerating violations, including those that involve earlier holders and tokens. */
  stopToleratingViolations(): void {
    this.#isExcused = false;
    const holders = [...this.#holding.keys()].filter((owner) => this.#holds(owner));
    if (holders.length > 1) this.broken.push(`${holders.join(" and ")} still hold it`);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#isOver = true;
    await Promise.all(this.#runs);
    for (const node of this.nodes.values()) await node[Symbol.asyncDispose]();
  }

  #holds(owner: string): boolean {
    const claim = this.#holding.get(owner);
    return claim !== undefined && this.nodes.get(owner)?.holds("x", claim) === true;
  }

  async #run(node: QuorumNode): Promise<void> {
    while (!this.#isOver) {
      const outcome = await node.acquire("x", { wait: true, timeoutMs: 2_000 });
      if (outcome.kind !== "granted") {
        // Without a stream leader the request fails immediately, so pause before retrying.
        await pause(10);
        continue;
      }
      const { claim, token } = outcome;
      if (node.holds("x", claim)) {
        const count = (this.#counts.get(node.owner) ?? 0) + 1;
        this.#counts.set(node.owner, count);
        const broken = this.#isExcused ? this.tolerated : this.broken;
        for (const owner of this.#holding.keys()) {
          if (this.#holds(owner)) broken.push(`${node.owner} and ${owner} hold it`);
        }
        if (token <= this.#lastToken) broken.push(`token ${token} after ${this.#lastToken}`);
        this.#lastToken = Math.max(this.#lastToken, token);
        this.#holding.set(node.owner, claim);
        // Sometimes holds the name for longer, so that faults occur while it is held.
        await pause(count % 4 === 0 ? 300 : 20);
      }
      this.#holding.delete(node.owner);
      await node.release("x", claim);
    }
  }
}

/** Starts one contender for each server, connected only to that server. */
async function contend(cluster: NatsCluster): Promise<NameContention> {
  const common = { ttlMs: TTL_MS, replicas: 3 } as const;
  const [a, b, c] = cluster.servers.map(({ url }) => ({ ...common, servers: url }));
  if (a === undefined || b === undefined || c === undefined) throw new Error("there are too few servers");
  const contest = own(new NameContention({ a, b, c }));
  await contest.start();
  await contest.expectProgress();
  return contest;
}

function everywhere(cluster: NatsCluster) {
  return { servers: cluster.servers.map(({ url }) => url), replicas: 3 } as const;
}

/** Returns the server that leads the stream. */
async function leaderOf(cluster: NatsCluster): Promise<NatsServer> {
  return withClient(cluster.servers[0]?.url ?? "", async (client) => {
    const manager = await client.jetstreamManager({ checkAPI: false });
    let leader: NatsServer | undefined;
    await eventually(async () => {
      const info = await manager.streams.info(STREAM).catch(() => undefined);
      leader = cluster.servers[Number(info?.cluster?.leader?.slice(1) ?? -1)];
      return leader !== undefined;
    });
    if (leader === undefined) throw new Error("nobody leads");
    return leader;
  });
}

async function withClient<T>(url: string, use: (client: NatsConnection) => Promise<T>): Promise<T> {
  const client = await connect({ servers: url });
  try {
    return await use(client);
  } finally {
    await client.close();
  }
}

// `test/real/strict/strict-storm-jetstream.slow.test.ts` checks mutual exclusion while leaders and other servers are killed and
// paused.
test.concurrent("leases are granted while a JetStream follower is paused, and after it resumes", async () => {
  const cluster = await threeServers();
  const contest = await contend(cluster);
  const leader = await leaderOf(cluster);
  const follower = cluster.servers.findIndex((server) => server !== leader);
  cluster.servers[follower]?.signal("SIGSTOP");
  await contest.expectProgress([...contest.nodes.keys()].filter((_, index) => index !== follower));
  cluster.servers[follower]?.signal("SIGCONT");
  await contest.expectProgress();
});

// On NATS 2.9.10 the former leader permanently keeps messages that the other replicas lack. After the heal, requests
// made there may be answered from those messages until a node reads another replica, which takes at most ttlMs. Then
// all sessions close, and the log restarts in a consistent state.
test.concurrent.each(["reset", "stall"] as const)(
  "JetStream leases are still granted when the stream's leader is cut off by a connection %s",
  async (how) => {
    const cluster = await threeServers();
    const contest = await contend(cluster);
    const cutOff = cluster.servers.indexOf(await leaderOf(cluster));
    const others = [0, 1, 2].filter((index) => index !== cutOff);
    contest.tolerateViolations();
    for (const index of others) cluster.cut(cutOff, index, how);
    await contest.expectProgress([...contest.nodes.keys()].filter((_, index) => index !== cutOff));
    for (const index of others) cluster.heal(cutOff, index);
    await Promise.all([contest.expectProgress(), pause(TTL_MS + MARGIN_MS)]);
    contest.stopToleratingViolations();
    await contest.expectProgress();
    await pause(TTL_MS);
    await contest.expectProgress();
  },
);

test.concurrent("leases and fencing tokens survive a kill and restart of the whole JetStream cluster", async () => {
  const cluster = await threeServers();
  const long = { ...everywhere(cluster), ttlMs: 120_000 };
  const a = await member(long, "a");
  const token = await a.take("y");
  await Promise.all(cluster.servers.map((server) => server.kill()));
  await Promise.all(cluster.servers.map((server) => server.run()));
  const b = new SessionClient(ownPeer(long, "b"), 0);
  await b.peer.connected(0);
  // The servers accept connections before the stream has a stable leader. Until then a request may fail.
  await eventually(async () => (await b.open()).kind === "kept");
  expect(await b.acquire("y")).toMatchObject({ kind: "held", vote: { session: a.id, token } });
  await a.peer.connected(0);
  a.connection += 1;
  expect(await a.renew()).toMatchObject({ kind: "kept" });
  await a.release("y");
  expect(await b.take("y")).toBeGreaterThan(token);
});

test.concurrent("fencing tokens keep increasing after the JetStream stream that stores the leases is deleted", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const options = { servers: server.url, ttlMs: SHORT_TTL_MS, replicas: 1 } as const;
  const a = await member(options, "a");
  const token = await a.take("x", { proposal: 7_000 });
  await withClient(server.url, async (client) => {
    await (await client.jetstreamManager()).streams.delete(STREAM);
  });
  const status = await (async () => {
    // The peer may already have reconnected, so check its recorded events.
    await eventually(() => a.peer.calls.includes("disconnected 0"));
    return a.peer.askWithRetry(0, { kind: "status" });
  })();
  expect(status).toMatchObject({ kind: "guarded", needsFloor: false });
  // A new peer has never seen the old log, but must also be subject to the guard period.
  const late = ownPeer(options, "b");
  expect(await late.askWithRetry(0, { kind: "status" })).toMatchObject({ kind: "guarded" });
  // `test/unit/drivers/jetstream/log.slow.test.ts` checks the timing in virtual time.
  await eventually(async () => (await late.askWithRetry(0, { kind: "status" })).kind === "ready");
  const b = new SessionClient(late, 0);
  expect(await b.open()).toMatchObject({ kind: "kept" });
  expect(await b.take("x")).toBeGreaterThan(token);
});

test.concurrent("a holder loses its strict name with the stream, and can register again", async () => {
  const servers = own(await NatsServer.start({ jetstream: true })).url;
  const leases = jetstreamLeases({ servers, ttlMs: SHORT_TTL_MS, replicas: 1 });
  await using node = await startNode({ cluster: "default", bus: natsBus({ servers }), leases });
  const wait = { wait: true, timeoutMs: WAIT_TIMEOUT_MS };
  const holder = node.spawn();
  const { token } = await node.strictNames.register("x", holder, wait);
  await withClient(servers, async (client) => {
    await (await client.jetstreamManager()).streams.delete(STREAM);
  });
  expect(await holder.exited).toMatchObject({ kind: "leaseLost" });
  expect((await node.strictNames.register("x", node.spawn(), wait)).token).toBeGreaterThan(token);
});

test.concurrent("a node that starts after the JetStream lease stream was compacted still learns all leases", async () => {
  const cluster = await threeServers();
  const options = { ...everywhere(cluster), ttlMs: 60_000, maxBytes: 1_000_000 };
  const a = await member(options, "a");
  const token = await a.take("x", { proposal: 5_000 });
  await Promise.all(Array.from({ length: 4 * ENTRIES_PER_SNAPSHOT }, () => a.renew()));
  await withClient(cluster.servers[0]?.url ?? "", async (client) => {
    const { streams } = await client.jetstreamManager();
    const messages = async (): Promise<number> => (await streams.info(STREAM)).state.messages;
    await eventually(async () => (await messages()) < 2 * ENTRIES_PER_SNAPSHOT);
    expect(await messages()).toBeGreaterThan(0);
  });
  const b = await member(options, "b");
  const session = makeSessionId("a", 1);
  expect(await b.acquire("x")).toMatchObject({ kind: "held", vote: { session, token } });
  await a.release("x");
  expect(await b.take("x")).toBeGreaterThan(token);
});

test.concurrent("a reconnecting node loses its leases if JetStream compacted log entries it had not read", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const proxy = own(await TcpProxy.start(server.port));
  const options = { ttlMs: 600_000, replicas: 1, maxBytes: 1_000_000 } as const;
  const a = await member({ ...options, servers: `nats://127.0.0.1:${proxy.port}` }, "a");
  const b = await member({ ...options, servers: server.url }, "b");
  const token = await a.take("x");
  const renewedAfter = async (entries: number) => {
    proxy.cut();
    await eventually(() => !a.peer.isConnected(0));
    // On a busy machine, the driver may replace its connection during this burst, and `ask` would then never settle.
    const renewal = { kind: "renew", session: b.id, connection: b.connection } as const;
    await Promise.all(Array.from({ length: entries }, () => b.peer.askWithRetry(0, renewal)));
    proxy.heal();
    a.connection += 1;
    return a.peer.askWithRetry(0, { kind: "renew", session: a.id, connection: a.connection });
  };
  expect(await renewedAfter(ENTRIES_PER_SNAPSHOT / 2)).toMatchObject({ kind: "kept" });
  // Its grants may be in a compacted part of the log, which it can no longer verify.
  expect(await renewedAfter(4 * ENTRIES_PER_SNAPSHOT)).toEqual({ kind: "noSession" });
  await eventually(async () => (await b.acquire("x")).kind === "granted");
  expect(await b.take("x")).toBeGreaterThan(token);
});

test.concurrent("an oversized JetStream lease request fails without affecting other requests", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const a = await member({ servers: server.url, replicas: 1, ttlMs: 60_000 }, "a");
  const item = { name: "x", claim: 1, proposal: 1, ticket: undefined, value: new Uint8Array(2_000_000) };
  expect(await a.ask("acquire", { items: [item] })).toMatchObject({ kind: "failed" });
  expect(await a.read("x")).toEqual({ kind: "none" });
});

test.concurrent("JetStream leases reject an unsuitable server or stream at startup, and explain the fix", async () => {
  const plain = own(await NatsServer.start());
  const single = own(await NatsServer.start({ jetstream: true }));
  const warningOf = async (options: JetstreamLeasesOptions): Promise<string> => {
    const peer = ownPeer(options, "a");
    await eventually(() => peer.warnings.length > 0);
    expect(peer.isConnected(0)).toBe(false);
    return peer.warnings[0] ?? "";
  };
  expect(await warningOf({ servers: plain.url, replicas: 1 })).toMatch(/Enable JetStream on the servers/);
  expect(await warningOf({ servers: single.url, bucket: "three", replicas: 3 })).toMatch(/replicas: 1/);
  expect(await warningOf({ servers: "nats://127.0.0.1:1" })).toMatch(/no server answers: 127\.0\.0\.1:1/);
  // The server is not clustered, so one replica needs no explicit option.
  await member({ servers: single.url }, "b");
  expect(await warningOf({ servers: single.url, replicas: 3 })).toMatch(/has 1 replicas/);
});

test.concurrent("JetStream leases accept TTLs that are not round numbers", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  for (const ttlMs of [5_000, 7_001, 333]) {
    const a = await member({ servers: server.url, replicas: 1, ttlMs, bucket: `ttl-${ttlMs}` }, "a");
    expect(await a.read("x")).toEqual({ kind: "none" });
  }
});

test.concurrent("an unusable JetStream server causes one warning, however often it is retried", async () => {
  const denied = 'publish: { deny: ["$JS.API.CONSUMER.>"] }';
  const config = `authorization { users: [ { user: u, password: p, permissions: { ${denied} } } ] }`;
  const server = own(await NatsServer.start({ jetstream: true, config }));
  const peer = ownPeer({ servers: `nats://u:p@127.0.0.1:${server.port}`, replicas: 1, ttlMs: 300 }, "a");
  const refusals = () => server.log.match(/Publish Violation/g)?.length ?? 0;
  await eventually(() => refusals() >= 3);
  expect(peer.warnings).toHaveLength(new Set(peer.warnings).size);
  expect(peer.warnings.length).toBeGreaterThan(1);
});

test.concurrent("an unusable JetStream server does not keep a node from using a slower, working one", async () => {
  const unusable = own(await NatsServer.start());
  const good = own(await NatsServer.start({ jetstream: true }));
  const late = own(await delayed(good.port, 300));
  await member({ servers: [unusable.url, `nats://127.0.0.1:${late.port}`], replicas: 1 }, "a");
});

// Not concurrent, because moving so much data would block the event loop of time-sensitive tests.
test("the documented NATS permissions are sufficient for JetStream leases", async () => {
  const doc = readFileSync(new URL("../../../../docs/jetstream.md", import.meta.url), "utf8");
  const permissions = /```\n(publish: [\s\S]*?)```/.exec(doc)?.[1] ?? "";
  expect(permissions).toMatch(/^subscribe: /m);
  const config = `authorization { users: [ { user: u, password: p, permissions: {\n${permissions} } } ] }`;
  const server = own(await NatsServer.start({ jetstream: true, config }));
  const options = { servers: `nats://u:p@127.0.0.1:${server.port}`, ttlMs: 60_000, replicas: 1 } as const;
  const a = await member(options, "a");
  await Promise.all(Array.from({ length: 3 * ENTRIES_PER_SNAPSHOT }, () => a.renew()));
  // Sends enough data to trigger the server's flow control.
  const item = { name: "x", claim: 1, proposal: 1, ticket: undefined, value: new Uint8Array(500_000) };
  await Promise.all(Array.from({ length: 60 }, () => a.ask("acquire", { items: [item] })));
  // By now the peer has read a snapshot, and has requested compaction of the log.
  await a.peer.ask(0, { kind: "status" });
  expect(a.peer.warnings.filter((warning) => !warning.includes("only one NATS server"))).toEqual([]);
  expect(a.peer.calls).not.toContain("disconnected 0");
  expect(server.log).not.toMatch(/Violation/i);
});

/** A proxy that forwards each connection to the port after a delay. */
async function delayed(port: number, ms: number): Promise<AsyncDisposable & { readonly port: number }> {
  const sockets = new Set<Socket>();
  const door = createServer((near) => {
    const keep = (socket: Socket): Socket =>
      sockets.add(socket) &&
      socket.on("error", () => socket.destroy()).on("close", () => sockets.delete(socket));
    keep(near);
    setTimeout(() => {
      const far = keep(connectTo(port, "127.0.0.1"));
      near.pipe(far).pipe(near);
    }, ms);
  });
  await new Promise<void>((resolve) => door.listen(0, "127.0.0.1", resolve));
  return {
    port: (door.address() as AddressInfo).port,
    async [Symbol.asyncDispose]() {
      for (const socket of sockets) socket.destroy();
      await new Promise((resolve) => door.close(resolve));
    },
  };
}
