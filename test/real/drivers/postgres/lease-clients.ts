import { Client } from "pg";
import { expect, onTestFinished } from "vitest";
import { embeddedBus, startNode } from "../../../../src/index.ts";
import type { LeaseStore } from "../../../../src/postgres.ts";
import { SessionClient } from "../../../contract/lease/session-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";

// Clients for the tests of leases in PostgreSQL. Each ends with its test.

export async function connect(url: string): Promise<Client> {
  const client = new Client(url).on("error", () => undefined);
  await client.connect();
  onTestFinished(() => client.end());
  return client;
}

export async function start(cluster: string, leases: LeaseStore) {
  const node = await startNode({ cluster, leases, bus: embeddedBus({ port: await freePort() }) });
  onTestFinished(() => node.stop());
  const token = () => node.strictNames.withLock("job", (lock) => lock.token, { timeoutMs: 60_000 });
  return { node, token };
}

export function peerOf(store: LeaseStore, name = "peer"): LeasePeer {
  const peer = new LeasePeer(store, name);
  onTestFinished(() => peer.close());
  return peer;
}

/** Opens a session, and initializes the namespace if it is new. */
export async function member(store: LeaseStore, name: string): Promise<SessionClient> {
  const peer = peerOf(store, name);
  const status = await peer.askWithRetry(0, { kind: "status" });
  if (status.kind === "guarded")
    await peer.ask(0, { kind: "recover", guard: status.guard, floor: 1, first: true });
  const client = new SessionClient(peer, 0);
  expect(await client.open()).toMatchObject({ kind: "kept" });
  return client;
}

export async function refusalOf(store: LeaseStore): Promise<string | undefined> {
  const peer = peerOf(store);
  await eventually(() => peer.warnings.length > 0 || peer.isConnected(0));
  await peer.close();
  return peer.warnings[0];
}
