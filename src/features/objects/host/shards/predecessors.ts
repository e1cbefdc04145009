import type { Pid } from "../../../../kernel/ids.ts";
import { countdown } from "../../../../kernel/time/clock.ts";
import { NOTICE } from "../../../../runtime/waiting/stop-times.ts";
import { type Deferred, deferred } from "../../../../runtime/waiting/waits.ts";
import type { Cluster, HostView } from "../../cluster.ts";
import { groupOf } from "../../host-meta.ts";
import { hasBit, shardsWhere } from "../../shards.ts";
import { askHost } from "../../states/host-link.ts";
import type { Key, KeyPage } from "../../store.ts";
import type { HostSettings } from "../host-settings.ts";
import { shardOrElse } from "./handover-states.ts";

/**
 * How much of another host is compared with this host's `together`. Each shard is, because a change may concern a single group. Calls
 * to a new host wait meanwhile, for at most `NOTICE`.
 */
const SAMPLE = { keysPerShard: 64, shardsAtOnce: 64 } as const;

const STANDS_BY =
  "This host has another together() than a running host, so it takes over the objects only when that host leaves. Finish the deploy, or give all hosts the same definition.";

interface PredecessorsOptions {
  readonly host: Pick<HostSettings, "definition" | "type"> & { readonly cluster: Cluster };
  readonly pid: Pid;
  hasServed(): boolean;
  /** Called when the comparison has found a predecessor. */
  onFound(): void;
}

/**
 * The earlier hosts of a type without a store that have another `together`. A new host takes no shard until they have left.
 * Otherwise:
 *
 * 1. An object has its state in one shard, on the old host.
 * 2. The new host finds the key in another shard, and starts the object from its initial state.
 */
export class Predecessors {
  readonly #options: PredecessorsOptions;
  readonly #pids = new Set<Pid>();
  #comparisons = 0;
  #nextChange: Deferred<void> | undefined;

  constructor(options: PredecessorsOptions) {
    this.#options = options;
    const hasTogether = options.host.definition.together !== undefined;
    for (const peer of this.#peers) {
      if (!peer.meta.isAble && !peer.meta.hasServed) continue;
      if (this.#differsVisibly(peer)) this.#add(peer);
      else if (hasTogether && peer.meta.hasServed) void this.#compare(peer);
    }
  }

  /** True until all of them have begun to leave. From then on, they need this host to take their states. */
  get isAnyStaying(): boolean {
    if (this.#pids.size === 0) return false;
    return this.#peers.some(({ meta, pid }) => this.#pids.has(pid) && meta.leaving === undefined);
  }

  /** Set while this host may take no shard. Resolves when that may have changed. */
  get wait(): Promise<void> | undefined {
    if (this.#pids.size === 0 && this.#comparisons === 0) return undefined;
    this.#nextChange ??= deferred();
    return this.#nextChange.promise;
  }

  onHostsChanged(): void {
    const peers = this.#peers;
    // Hosts that start together do not know each other yet. The one that serves first is then the earlier one.
    if (!this.#options.hasServed())
      for (const peer of peers) if (peer.meta.hasServed && this.#differsVisibly(peer)) this.#add(peer);
    for (const pid of this.#pids) if (!peers.some((peer) => peer.pid === pid)) this.#pids.delete(pid);
    if (this.#pids.size > 0) return;
    this.#nextChange?.resolve();
    this.#nextChange = undefined;
  }

  get #peers(): readonly HostView[] {
    const { cluster, type } = this.#options.host;
    return cluster.members.hosts(groupOf(type)).filter(({ pid }) => pid !== this.#options.pid);
  }

  #differsVisibly({ meta }: HostView): boolean {
    return !meta.isStored && meta.hasTogether === (this.#options.host.definition.together === undefined);
  }

  #add({ node, pid }: HostView): void {
    const { cluster, type } = this.#options.host;
    if (!this.#pids.has(pid)) cluster.log.warn({ object: type, node }, STANDS_BY);
    this.#pids.add(pid);
  }

  /** Never rejects. */
  async #compare(peer: HostView): Promise<void> {
    this.#comparisons += 1;
    const differs = await this.#hasMisplacedKey(peer);
    this.#comparisons -= 1;
    if (differs) this.#add(peer);
    this.onHostsChanged();
    if (differs) this.#options.onFound();
  }

  /** Compares results, because the text of a function depends on the bundler, and omits what it calls. */
  async #hasMisplacedKey({ meta, pid }: HostView): Promise<boolean> {
    const { host } = this.#options;
    const leftMs = countdown(host.cluster.core.clock, host.cluster.core.roundTrips.waitMs(NOTICE));
    const shards = shardsWhere((shard) => hasBit(meta.shards, shard));
    const differsIn = async (shard: number): Promise<boolean> => {
      const keys = await this.#keysOf(pid, shard, leftMs());
      return keys.some((key) => shardOrElse(host, key, shard) !== shard);
    };
    while (shards.length > 0 && leftMs() > 0)
      if ((await Promise.all(shards.splice(0, SAMPLE.shardsAtOnce).map(differsIn))).includes(true))
        return true;
    return false;
  }

  /** Returns none if the host does not answer, or has given up the shard. */
  async #keysOf(pid: Pid, shard: number, timeoutMs: number): Promise<readonly Key[]> {
    const request = { kind: "list", query: { prefix: "", limit: SAMPLE.keysPerShard }, shard } as const;
    const reply = await askHost(this.#options.host.cluster, pid, request, timeoutMs).catch(() => undefined);
    return reply?.kind === "done" ? (reply.result as KeyPage).keys : [];
  }
}
