import { evictOldest } from "../../../kernel/collections/evict-oldest.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { NodeDownError } from "../../../kernel/errors/errors.ts";
import { quote } from "../../../kernel/errors/quote.ts";
import { hashText } from "../../../kernel/hash.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../../kernel/ids.ts";
import type { Cluster, HostView } from "../cluster.ts";
import { groupOf, type HostMeta, hostMetaOf } from "../host-meta.ts";

/** How many departed hosts of one type a node remembers. */
const MAX_DEPARTED = 1_024;

/**
 * How many hosts publish the losses that they see. Each update goes to all nodes, so if every host did, a loss would cost O(n²)
 * bytes. A cursor that outlives all its witnesses may be refused on another node.
 */
const WITNESSES = 8;

/** What a node knew of a type's hosts at the end of a page. The cursor carries it to the next page. */
export interface HostsMark {
  readonly node: NodeId;
  /** How many losses `node` had seen. */
  readonly losses: number;
  /** Each host, with the number of losses that it had seen. Undefined for a host that is no witness. */
  readonly hosts: ReadonlyMap<Pid, number | undefined>;
}

/** The host on whose behalf the losses are counted. */
interface OwnHost {
  readonly pid: Pid;
  /** True if the host owns a shard, which its metadata shows only a moment later. */
  ownsShards(): boolean;
  publish(): void;
}

/** By node and type, because a listing may use a new `node.states()` for each page. */
const ofNodes = new WeakMap<Cluster, Map<string, LostHosts>>();

/** What a host of a type without a store has seen of the other hosts, or a node since it first listed the states. */
export class LostHosts {
  readonly unwatch: () => void;
  readonly #host: OwnHost | undefined;
  readonly #cluster: Cluster;
  readonly #type: string;
  /** True for a host that took its states with it. Oldest first. */
  readonly #departed = new Map<Pid, boolean>();
  #losses = 0;
  #latest: Pid | undefined;
  #isWitness = false;

  static of(cluster: Cluster, type: string): LostHosts {
    const types = getOrCreate(ofNodes, cluster, () => new Map<string, LostHosts>());
    return getOrCreate(types, type, () => new LostHosts(cluster, type));
  }

  constructor(cluster: Cluster, type: string, host?: OwnHost) {
    this.#host = host;
    this.#cluster = cluster;
    this.#type = type;
    let known = this.#hosts;
    this.#isWitness = this.#mustWitness(known);
    this.unwatch = cluster.members.watch(groupOf(type), (event) => {
      const hosts = this.#hosts;
      const lose = (host: { readonly pid: Pid; readonly meta: unknown }): void =>
        this.#record(host.pid, hostMetaOf(host)?.hasServed === true);
      // A host leaves the group by itself only after it has handed its states over, which takes a host that accepts them.
      if (event.kind === "left" && event.reason.kind !== "released") lose(event.member);
      else if (!hosts.some(({ meta }) => meta.isAble))
        known.filter((host) => hasGivenUpShards(host, hosts)).forEach(lose);
      else if (event.kind === "resync")
        known.filter(({ pid }) => !hosts.some((host) => host.pid === pid)).forEach(lose);
      if (event.kind === "left" && !this.#departed.has(event.member.pid))
        this.#record(event.member.pid, false);
      known = hosts;
      if (event.kind === "updated" || this.#isWitness === this.#mustWitness(hosts)) return;
      this.#isWitness = !this.#isWitness;
      this.#host?.publish();
    });
  }

  /** The fields with which a host publishes what it has seen. */
  get meta(): Pick<HostMeta, "lastLoss" | "losses"> {
    if (!this.#isWitness) return {};
    return { losses: this.#losses, ...(this.#latest !== undefined && { lastLoss: this.#latest }) };
  }

  get mark(): HostsMark {
    return { node: this.#cluster.core.self, losses: this.#losses, hosts: this.#holders };
  }

  /**
   * Returns a function that throws if states were lost since `mark`, or from now on if there is none.
   *
   * @throws NodeDownError if the mark is another node's, and one of its hosts is gone, and no witness of a handover is left
   */
  checkSince(mark: HostsMark | undefined): () => void {
    const isOwn = mark?.node === this.#cluster.core.self;
    // This node may not have watched since the mark, but its hosts have.
    const marked = mark === undefined || isOwn ? [] : [...mark.hosts];
    const holders = this.#holders;
    const hasWitness = marked.some(([pid, losses]) => losses !== undefined && holders.get(pid) !== undefined);
    const gone = marked.find(([pid]) => !holders.has(pid) && (this.#departed.get(pid) ?? !hasWitness));
    if (gone !== undefined) throw this.#errorFor(gone[0]);
    const before = isOwn ? mark.losses : this.#losses;
    return () => {
      if (this.#latest !== undefined && this.#losses > before) throw this.#errorFor(this.#latest);
      const now = marked.length === 0 ? holders : this.#holders;
      const witness = marked.find(([pid, losses]) => losses !== undefined && (now.get(pid) ?? 0) > losses);
      if (witness !== undefined) throw this.#errorFor(this.#lastLossOf(witness[0]));
    };
  }

  get #hosts(): readonly HostView[] {
    return this.#cluster.members.hosts(groupOf(this.#type));
  }

  /** The hosts, without those that have dropped their states and are about to leave. */
  get #holders(): HostsMark["hosts"] {
    const holders = this.#hosts.filter(({ meta, pid }) => meta.isAble || this.#departed.get(pid) !== true);
    return new Map(holders.map(({ meta, pid }) => [pid, meta.losses]));
  }

  /** The hosts with the lowest hashes are witnesses. One stays a witness once a cursor may rely on it. */
  #mustWitness(hosts: readonly HostView[]): boolean {
    if (this.#host === undefined) return false;
    // Every listing makes some host take a shard.
    const mayBeListed = this.#host.ownsShards() || hosts.some(({ meta }) => meta.hasServed);
    if (this.#isWitness && mayBeListed) return true;
    const ownHash = hashText(this.#host.pid);
    return hosts.filter(({ pid }) => hashText(pid) < ownHash).length < WITNESSES;
  }

  #lastLossOf(witness: Pid): Pid {
    return this.#hosts.find(({ pid }) => pid === witness)?.meta.lastLoss ?? witness;
  }

  #record(pid: Pid, isLoss: boolean): void {
    evictOldest(this.#departed.set(pid, isLoss), MAX_DEPARTED);
    if (!isLoss) return;
    this.#losses += 1;
    this.#latest = pid;
    if (this.#isWitness) this.#host?.publish();
  }

  #errorFor(host: Pid): NodeDownError {
    const error = new NodeDownError(nodeOfPid(host));
    error.message += ` It held states of ${quote(this.#type)}, which has no store, so this listing or export is incomplete. Start it again.`;
    return error;
  }
}

function hasGivenUpShards(before: HostView, hosts: readonly HostView[]): boolean {
  const shards = hosts.find(({ pid }) => pid === before.pid)?.meta.shards;
  return before.meta.shards.some((bits, index) => (bits & ~(shards?.[index] ?? 0)) !== 0);
}
