import { type ClusterNode, type Logger, natsBus, startNode } from "../../../src/index.ts";
import { redisLeases } from "../../../src/redis.ts";
import { eventually } from "../eventually.ts";
import { type NatsCluster, startNatsCluster } from "../servers/nats-server.ts";
import type { RedisServer } from "../servers/redis-server.ts";
import { SHORT_TTL_MS } from "../strict/ttl.ts";

const FAILURE_DETECTION = {
  heartbeatMs: 200,
  suspectAfterMs: 1_000,
  deadAfterMs: 2_000,
  arbiterTimeoutMs: 1_000,
  busGraceMs: 2_000,
} as const;

const SILENT: Logger = { debug() {}, info() {}, warn() {}, error() {} };

export type Side = "left" | "right";

/** Nodes in this process, on two real NATS servers whose routes can be cut. */
export class SplitCluster implements AsyncDisposable {
  readonly #name: string;
  readonly #nats: NatsCluster;
  readonly #redis: RedisServer;
  readonly #sides = new Map<ClusterNode, Side>();
  #isSplit = false;

  private constructor(name: string, nats: NatsCluster, redis: RedisServer) {
    this.#name = name;
    this.#nats = nats;
    this.#redis = redis;
  }

  /** @param redis the lease server, which clusters with different names may share */
  static async start(name: string, redis: RedisServer): Promise<SplitCluster> {
    const cluster = new SplitCluster(name, await startNatsCluster({ size: 2, proxied: true }), redis);
    await cluster.#allowLeases();
    return cluster;
  }

  /** Starts a node, and resolves when it and all reachable nodes see each other. */
  async startNode(name: string, side: Side): Promise<ClusterNode> {
    const node = await startNode({
      cluster: this.#name,
      name,
      bus: natsBus({ servers: this.#nats.servers[side === "left" ? 0 : 1]?.url ?? "" }),
      leases: redisLeases([`redis://${this.#userOf(side)}:any@127.0.0.1:${this.#redis.port}`], {
        namespace: this.#name,
        ttlMs: SHORT_TTL_MS,
      }),
      failureDetection: FAILURE_DETECTION,
      logger: SILENT,
    });
    this.#sides.set(node, side);
    void node.closed.then(() => this.#sides.delete(node));
    await this.#viewsAgree();
    return node;
  }

  /** Partitions the cluster, and resolves when each side has declared the other down. */
  async split(options: { readonly withoutLeases?: Side } = {}): Promise<void> {
    this.#isSplit = true;
    this.#nats.cut(0, 1);
    // Deleting a Redis user also closes that user's connections.
    if (options.withoutLeases !== undefined)
      await this.#redis.ask("ACL", "DELUSER", this.#userOf(options.withoutLeases));
    await this.#viewsAgree();
  }

  /** Resolves when all nodes see each other again. */
  async heal(): Promise<void> {
    this.#isSplit = false;
    this.#nats.heal(0, 1);
    await this.#allowLeases();
    await this.#viewsAgree();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all([...this.#sides.keys()].map((node) => node.stop()));
    await this.#nats[Symbol.asyncDispose]();
  }

  /**
   * All nodes must use the same lease server address, so a side is cut off by deleting its Redis user instead of
   * through a proxy.
   */
  #userOf(side: Side): string {
    return `${this.#name}-${side}`;
  }

  async #allowLeases(): Promise<void> {
    for (const side of ["left", "right"] as const)
      await this.#redis.ask("ACL", "SETUSER", this.#userOf(side), "on", "nopass", "~*", "&*", "+@all");
  }

  #viewsAgree(): Promise<void> {
    const reachableFrom = (side: Side): number =>
      [...this.#sides.values()].filter((other) => !this.#isSplit || other === side).length;
    return eventually(() =>
      [...this.#sides].every(([node, side]) => node.nodes().length === reachableFrom(side)),
    );
  }
}
