import { connect } from "nats";
import { expect, test } from "vitest";
import { jetstreamLeases } from "../../../../src/jetstream.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { doctor } from "../../../support/doctor.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";
import { openPastNewLog } from "../../../support/strict/new-log.ts";

const STREAM = "rollcall-lease-default";
const own = ownedPerTest();

function ownPeer({ url }: NatsServer, name: string): LeasePeer {
  const peer = new LeasePeer(jetstreamLeases({ servers: url, replicas: 1, ttlMs: 120_000 }), name);
  own({ [Symbol.asyncDispose]: () => peer.close() });
  return peer;
}

async function member(server: NatsServer, name: string): Promise<SessionClient> {
  const client = new SessionClient(ownPeer(server, name), 0);
  await openPastNewLog(client);
  return client;
}

async function adminOf({ url }: NatsServer) {
  const client = await connect({ servers: url });
  own({ [Symbol.asyncDispose]: () => client.close() });
  return { client, streams: (await client.jetstreamManager({ checkAPI: false })).streams };
}

async function startSites(hasLeafJetstream = true) {
  const address = `127.0.0.1:${await freePort()}`;
  const hub = own(await NatsServer.start({ jetstream: true, config: `leafnodes { listen: "${address}" }` }));
  const config = `leafnodes { remotes: [{ url: "nats-leaf://${address}" }] }`;
  return { hub, leaf: own(await NatsServer.start({ jetstream: hasLeafJetstream, config })) };
}

/** Waits until `to` knows the subscriptions that `from` has now. */
async function propagate(from: NatsServer, to: NatsServer): Promise<void> {
  (await adminOf(from)).client.subscribe("ping", { callback: (_error, message) => void message.respond() });
  const { client } = await adminOf(to);
  await eventually(() => client.request("ping").then(Boolean, () => false));
}

async function doctorAt({ url }: NatsServer): Promise<string> {
  return JSON.stringify(await doctor({ NATS_URL: url, ROLLCALL_LEASES: "jetstream" }));
}

test.concurrent.each([
  ["leaf", "hub", true],
  ["hub", "leaf", true],
  ["leaf", "hub", false],
] as const)(
  "a node at the %s reports the stream of the %s (local JetStream: %s)",
  async (second, first, isEnabled) => {
    const sites = await startSites(isEnabled);
    await (await member(sites[first], "a")).take("x");
    await propagate(sites[first], sites[second]);
    const { streams } = await adminOf(sites[first]);
    const { last_seq } = (await streams.info(STREAM)).state;
    const peer = ownPeer(sites[second], "b");
    await eventually(() => peer.warnings.length > 0);
    expect(peer.warnings).toEqual([expect.stringContaining("already exists on other NATS servers")]);
    await expect((await adminOf(sites[second])).streams.info(STREAM)).rejects.toThrow();
    expect((await streams.info(STREAM)).state).toMatchObject({ last_seq });
  },
);

test.concurrent("a node at the leaf creates no second stream while the hub is down", async () => {
  const { hub, leaf } = await startSites();
  await member(hub, "a");
  await propagate(hub, leaf);
  const peer = ownPeer(leaf, "b");
  await eventually(() => peer.warnings.length > 0);
  await hub.kill();
  const { client, streams } = await adminOf(leaf);
  const lookups = client.subscribe(`$JS.API.STREAM.INFO.${STREAM}`, { callback() {} });
  // An attempt asks at most three times, so a whole one has ended by then.
  await eventually(() => lookups.getReceived() > 6 || peer.isConnected(0));
  await expect(streams.info(STREAM)).rejects.toThrow("not found");
});

test.concurrent("a refused node recovers when the stream is moved to its site", async () => {
  const { hub, leaf } = await startSites();
  const former = await member(hub, "a");
  await propagate(hub, leaf);
  const refused = new SessionClient(ownPeer(leaf, "b"), 0);
  await eventually(() => refused.peer.warnings.length > 0);
  expect(refused.peer.warnings.join()).toContain("delete it, and start one new node here");
  await former.peer.close();
  await (await adminOf(hub)).streams.delete(STREAM);
  await propagate(hub, leaf);
  const token = await (await member(leaf, "c")).take("x");
  await openPastNewLog(refused);
  expect(await refused.acquire("x")).toMatchObject({ kind: "held", vote: { token } });
  expect(await refused.take("y")).toBeGreaterThan(0);
});

test.concurrent("doctor reports a stream at another site, and a second stream", async () => {
  const { hub, leaf } = await startSites();
  const config = { name: STREAM, subjects: ["rollcall-lease.default.>"] };
  await (await adminOf(hub)).streams.add(config);
  await propagate(hub, leaf);
  expect(await doctorAt(leaf)).toContain("already exists on other NATS servers");
  await (await adminOf(leaf)).streams.add(config);
  expect(await doctorAt(leaf)).toContain("A second stream");
});

test.concurrent("other listeners on the log's subjects do not prevent the stream's creation", async () => {
  const { hub, leaf } = await startSites();
  await (await adminOf(hub)).streams.add({ name: "audit", subjects: ["rollcall-lease.>"] });
  await propagate(hub, leaf);
  expect(await (await member(leaf, "a")).take("x")).toBeGreaterThan(0);
});

async function takeNames(client: SessionClient, count: number): Promise<void> {
  for (let index = 0; index < count; index += 1) await client.take(`${index}`.padEnd(200, "x"));
}

test.concurrent.each(["max_payload", "max_msg_size"])(
  "the lease log is shortened under a small %s",
  async (limit) => {
    const config = limit === "max_payload" ? "max_payload: 1024" : "";
    const server = own(await NatsServer.start({ jetstream: true, config }));
    const token = await (await member(server, "a")).take("x");
    const { streams } = await adminOf(server);
    if (limit === "max_msg_size") await streams.update(STREAM, { max_msg_size: 1_024 });
    // Without a size limit, the entries would stay for ttlMs.
    await streams.update(STREAM, { max_bytes: 1_000_000 });
    const writer = await member(server, "b");
    await takeNames(writer, 100);
    await Promise.all(Array.from({ length: 1_024 }, () => writer.read("x")));
    await eventually(async () => (await streams.info(STREAM)).state.first_seq > 1);
    expect(await (await member(server, "c")).acquire("x")).toMatchObject({ kind: "held", vote: { token } });
  },
);

test.concurrent.each([
  ["max_msg_size", 1_024],
  ["max_bytes", 36_000],
])("a snapshot that exceeds %s causes a warning", async (limit, bytes) => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const a = await member(server, "a");
  await (await adminOf(server)).streams.update(STREAM, { [limit]: bytes });
  await takeNames(a, 64);
  await eventually(() => a.peer.warnings.length > 1);
  expect(a.peer.warnings[1]).toMatch(new RegExp(`Cannot write a snapshot.*Raise ${limit}`));
});
