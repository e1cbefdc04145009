import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { type ClusterNode, natsBus, type Pid, startNode } from "../../../src/index.ts";
import { pause } from "../../support/eventually.ts";
import type { Worker } from "../../support/worker/worker-client.ts";
import { WorkerCluster } from "../../support/worker/worker-cluster.ts";

const WAITS_MS = 300;

describe("expired calls on a real NATS server", () => {
  let cluster: WorkerCluster<1>;
  let worker: Worker;
  let caller: ClusterNode;
  let callee: Pid;

  beforeAll(async () => {
    cluster = await WorkerCluster.start(1);
    [worker] = cluster.workers;
    caller = await startNode({
      cluster: `cluster-${process.pid}`,
      bus: natsBus({ servers: cluster.server.url }),
      logger: { debug() {}, info() {}, warn() {}, error() {} },
    });
    callee = await worker.node.spawn("record");
  });

  afterAll(async () => {
    await caller.stop();
    await cluster[Symbol.asyncDispose]();
  });

  /** Abandons calls in every possible way, and then waits briefly to avoid a race. */
  async function abandonCalls(): Promise<void> {
    const calls = [
      caller.call(callee, "timed out", { timeoutMs: WAITS_MS }),
      caller.call(callee, "aborted", { signal: AbortSignal.timeout(WAITS_MS) }),
    ];
    await Promise.all(calls.map((call) => expect(call).rejects.toThrow()));
    const { failures } = await caller.multicall([callee, callee], "to many", { timeoutMs: WAITS_MS });
    expect(failures).toHaveLength(2);
    await pause(WAITS_MS);
  }

  /** Returns what the callee has received, once all in-flight messages have arrived. */
  async function received(): Promise<readonly unknown[]> {
    await caller.call(callee, "last", { timeoutMs: 20_000 });
    return (await worker.node.received(callee)).map(({ message }) => message);
  }

  test("a call that expired while the callee's process was paused is never handled", async () => {
    await caller.call(callee, "first");
    worker.signal("SIGSTOP");
    const wanted = caller.call(callee, "wanted", { timeoutMs: 20_000 });
    await abandonCalls().finally(() => worker.signal("SIGCONT"));
    await wanted;
    expect(await received()).toEqual(["first", "wanted", "last"]);
  });

  test("a call that expired during a NATS outage is never handled", async () => {
    const before = await received();
    await cluster.server.kill();
    const wanted = caller.call(callee, "wanted", { timeoutMs: 20_000 });
    await abandonCalls().finally(() => cluster.server.run());
    await wanted;
    expect(await received()).toEqual([...before, "wanted", "last"]);
  });
});
