import { connect } from "nats";
import { expect, test } from "vitest";
import { natsBus, startNode } from "../../../../src/index.ts";
import { jetstreamLeases } from "../../../../src/jetstream.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";
import { openPastNewLog } from "../../../support/strict/new-log.ts";

const STREAM = "rollcall-lease-default";
const REMEDY = `wait for their ttlMs, and delete the stream (nats stream rm ${STREAM})`;
const own = ownedPerTest();

function ownClient({ url }: Pick<NatsServer, "url">, name: string, ttlMs: number): SessionClient {
  const peer = new LeasePeer(jetstreamLeases({ servers: url, ttlMs }), name);
  own({ [Symbol.asyncDispose]: () => peer.close() });
  return new SessionClient(peer, 0);
}

async function deleteStream({ url }: NatsServer): Promise<void> {
  const client = await connect({ servers: url });
  own({ [Symbol.asyncDispose]: () => client.close() });
  await (await client.jetstreamManager()).streams.delete(STREAM);
}

test.concurrent("a node with another ttlMs names the remedy, and recovers after it", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const former = ownClient(server, "former", 60_000);
  await openPastNewLog(former);
  const token = await former.take("x", { proposal: 2 ** 51 });
  await former.ask("close", {});
  await former.peer.close();
  const warnings: string[] = [];
  await using node = await startNode({
    cluster: "default",
    bus: natsBus({ servers: server.url }),
    leases: jetstreamLeases({ servers: server.url, ttlMs: 3_000 }),
    logger: { debug() {}, info() {}, warn: (...parts) => warnings.push(JSON.stringify(parts)), error() {} },
  });
  const lock = (timeoutMs: number) => node.strictNames.withLock("x", ({ token }) => token, { timeoutMs });
  await expect(lock(3_000)).rejects.toThrow(REMEDY);
  expect(warnings.join()).toContain(REMEDY);
  await deleteStream(server);
  expect(await lock(30_000)).toBeGreaterThan(token);
});

test.concurrent("the remedy is named again if the former settings return to a new stream", async () => {
  const server = own(await NatsServer.start({ jetstream: true }));
  const former = ownClient(server, "former", 60_000);
  await openPastNewLog(former);
  await former.peer.close();
  const proxy = own(await TcpProxy.start(server.port));
  const next = ownClient({ url: `nats://127.0.0.1:${proxy.port}` }, "next", 3_000);
  await next.peer.connected(0);
  await next.open();
  proxy.cut();
  await deleteStream(server);
  await openPastNewLog(ownClient(server, "restarted", 60_000));
  proxy.heal();
  await eventually(() => next.peer.warnings.join().includes("was lost"));
  expect(await next.peer.askWithRetry(0, { kind: "status" })).toMatchObject({
    kind: "misconfigured",
    remedy: expect.stringContaining(REMEDY),
  });
});
