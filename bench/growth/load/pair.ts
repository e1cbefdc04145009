import { randomUUID } from "node:crypto";
import { type ClusterNode, natsBus, startNode } from "../../../src/index.ts";
import { redisLeases } from "../../../src/redis.ts";
import { TcpProxy } from "../../../test/support/network/tcp-proxy.ts";
import { until } from "../../measuring/arrivals.ts";

export interface Servers {
  readonly natsPort: number;
  readonly redisPort: number | undefined;
}

/** Two nodes. The benchmark fails if one declares the other down, except during `split`. */
export interface Pair extends AsyncDisposable {
  readonly here: ClusterNode;
  readonly there: ClusterNode;
  /** Runs `work` while the nodes have lost each other. */
  split(work: () => Promise<void>): Promise<void>;
}

/** The limit for a whole scenario. It is also the nodes' timeout, so that a slow machine changes no result. */
export const TIMEOUT_MS = 600_000;

export async function startPair({ natsPort, redisPort }: Servers): Promise<Pair> {
  const cluster = `growth-${randomUUID()}`;
  const link = await TcpProxy.start(natsPort);
  let isSplit = false;
  const failIfDown = async (node: ClusterNode): Promise<void> => {
    for await (const event of node.watchNodes())
      if (
        event.kind === "down" &&
        event.reason.kind === "nodeDown" &&
        event.reason.cause !== "left" &&
        !isSplit
      )
        throw new Error(`A healthy node was declared down (${event.reason.cause}).`);
  };
  const start = async (name: string, port: number): Promise<ClusterNode> => {
    const node = await startNode({
      cluster,
      name,
      bus: natsBus({ servers: `127.0.0.1:${port}` }),
      ...(redisPort !== undefined && { leases: redisLeases([`redis://127.0.0.1:${redisPort}`]) }),
      // The grace period only delays the start of a split.
      failureDetection: { discoveryMs: 10, busGraceMs: 1_000 },
      limits: { callMs: TIMEOUT_MS, registerMs: TIMEOUT_MS, drainMs: TIMEOUT_MS },
      logger: { debug() {}, info() {}, warn() {}, error: console.error },
    });
    void failIfDown(node);
    return node;
  };
  const [here, there] = await Promise.all([start("here", natsPort), start("there", link.port)]);
  const untilEachSees = (count: number): Promise<void> =>
    until(() => here.nodes().length === count && there.nodes().length === count, 20);
  await untilEachSees(2);
  return {
    here,
    there,
    async split(work) {
      isSplit = true;
      link.cut();
      await untilEachSees(1);
      await work();
      isSplit = false;
      link.heal();
      await untilEachSees(2);
    },
    async [Symbol.asyncDispose]() {
      await Promise.all([here.stop(), there.stop()]);
      await link[Symbol.asyncDispose]();
    },
  };
}
