import { afterAll, beforeAll, describe, expect, test } from "vitest";
import type { NodeId } from "../../../src/index.ts";
import { eventually, pause } from "../../support/eventually.ts";
import { type NatsCluster, startNatsCluster } from "../../support/servers/nats-server.ts";
import type { LoadReport } from "../../support/worker/load.ts";
import type { Worker } from "../../support/worker/worker-client.ts";
import { WorkerCluster } from "../../support/worker/worker-cluster.ts";
import {
  beginLoads,
  endLoads,
  expectAllGroupMembers,
  expectAllNames,
  progress,
} from "../../support/worker/worker-load.ts";

const DOWN_MS = 1_000;
/** Long grace periods, so that the outage stays within them on a busy machine. */
const node = {
  resolve: "keepOldest",
  failureDetection: { busGraceMs: 120_000, arbiterTimeoutMs: 120_000 },
} as const;
/** How many names each node registers before and after the outage: enough to have writes in flight. */
const NAMES_PER_NODE = 60;

/** Keeps the nodes registering names and joining groups while `outage` runs. */
async function writeDuring(workers: readonly Worker[], outage: () => Promise<void>): Promise<LoadReport[]> {
  await Promise.all(workers.map(monitorOtherNodes(workers)));
  await beginLoads(workers);
  await progress(workers, NAMES_PER_NODE);
  await outage();
  await progress(workers, NAMES_PER_NODE);
  return endLoads(workers);
}

/** Monitors a process of each other node and the node itself, and watches the nodes. */
function monitorOtherNodes(workers: readonly Worker[]): (worker: Worker) => Promise<void> {
  const anchors = Promise.all(workers.map(async (each) => ({ each, pid: await each.node.spawn() })));
  return async (worker) => {
    await worker.node.watchNodes();
    for (const { each, pid } of await anchors) {
      if (each === worker) continue;
      await worker.node.monitor(pid);
      await worker.node.monitor({ node: pid.slice(0, pid.lastIndexOf("/")) as NodeId });
    }
  };
}

/** Defines the tests that apply to every bus outage that is not a partition. */
function testNothingIsLost(workers: () => readonly Worker[], reports: () => readonly LoadReport[]): void {
  test("a NATS outage does not cause any process or node to be reported as down", () => {
    for (const worker of workers()) {
      expect(worker.seen("node").map(({ event }) => event.kind)).toContain("state");
      expect(worker.seen("down")).toEqual([]);
      expect(worker.seen("node", ({ event }) => event.kind === "down")).toEqual([]);
    }
  });

  test("registrations during a bus outage succeed and reach all nodes", async () => {
    await expectAllNames(workers(), reports());
  });

  test("group memberships are complete on all nodes after a bus outage", async () => {
    await expectAllGroupMembers(workers(), reports());
  });

  test("a NATS outage causes no clash between registered names", () => {
    for (const worker of workers()) expect(worker.seen("resolving")).toEqual([]);
  });
}

describe.concurrent("the only NATS server is killed and restarted", () => {
  let cluster: WorkerCluster<3>;
  let reports: readonly LoadReport[] = [];

  beforeAll(async () => {
    cluster = await WorkerCluster.start(3, { node });
    reports = await writeDuring(cluster.workers, async () => {
      await cluster.server.kill();
      await pause(DOWN_MS);
      await cluster.server.run();
      await cluster.allUp();
    });
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  testNothingIsLost(
    () => cluster.workers,
    () => reports,
  );
});

describe.concurrent("one of three clustered NATS servers is killed", () => {
  let servers: NatsCluster;
  let cluster: WorkerCluster<3>;
  let reports: readonly LoadReport[] = [];
  let moved: readonly Worker[] = [];

  beforeAll(async () => {
    servers = await startNatsCluster({ size: 3, config: 'http: "127.0.0.1:-1"' });
    const urls = servers.servers.map((server) => server.url);
    cluster = await WorkerCluster.start(3, { node, servers: [urls, urls, urls] });
    reports = await writeDuring(cluster.workers, async () => {
      const clients = await Promise.all(servers.servers.map((server) => clientsOf(server.log)));
      const victim = clients.findIndex((names) => names.length > 0);
      moved = cluster.workers.filter((worker) => clients[victim]?.includes(cluster.id(worker)));
      await servers.servers[victim]?.kill();
      await eventually(async () => {
        const stats = await Promise.all(moved.map((worker) => worker.node.stats()));
        return stats.every(({ reconnects }) => reconnects > 0);
      });
      await cluster.allUp();
    });
  });
  afterAll(async () => {
    await cluster[Symbol.asyncDispose]();
    await servers[Symbol.asyncDispose]();
  });

  test("nodes on a killed NATS server move to the other servers", () =>
    expect(moved.length).toBeGreaterThan(0));

  testNothingIsLost(
    () => cluster.workers,
    () => reports,
  );
});

/** Reads the names of a server's clients from its monitoring endpoint. */
async function clientsOf(log: string): Promise<readonly string[]> {
  const [, port] = /http monitor on 127\.0\.0\.1:(\d+)/.exec(log) ?? [];
  const page = await fetch(`http://127.0.0.1:${port}/connz`);
  const { connections } = (await page.json()) as { connections: readonly { readonly name: string }[] };
  return connections.map(({ name }) => name);
}
