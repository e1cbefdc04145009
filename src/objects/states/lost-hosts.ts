import { NodeDownError } from "../../kernel/errors.ts";
import { getOrCreate } from "../../kernel/get-or-create.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { quote } from "../../kernel/quote.ts";
import type { Cluster, HostView } from "../cluster.ts";
import { groupOf, hostMetaOf } from "../host-meta.ts";

/** How many departed hosts of one type a node remembers. */
const MAX_DEPARTED = 1_024;

/** What a node knew of a type's hosts at the end of a page. The cursor carries it to the next page. */
export interface HostsMark {
  readonly node: NodeId;
  /** How many losses `node` had seen. */
  readonly losses: number;
  readonly hosts: readonly Pid[];
}

/** By node and type, because a listing may use a new `node.states()` for each page. */
const ofNodes = new WeakMap<Cluster, Map<string, LostHosts>>();

/** What one node has seen of the hosts of a type without a store, since it first listed its states. */
export class LostHosts {
  readonly #cluster: Cluster;
  readonly #type: string;
  /** True for a host that took its states with it. Oldest first. */
  readonly #departed = new Map<Pid, boolean>();
  #losses = 0;
  #latest: Pid | undefined;

  static of(cluster: Cluster, type: string): LostHosts {
    const types = getOrCreate(ofNodes, cluster, () => new Map<string, LostHosts>());
    return getOrCreate(types, type, () => new LostHosts(cluster, type));
  }

  private constructor(cluster: Cluster, type: string) {
    this.#cluster = cluster;
    this.#type = type;
    let known = this.#hosts;
    cluster.watch(groupOf(type), (event) => {
      const hosts = this.#hosts;
      const lose = (host: Pick<HostView, "meta" | "pid">): void =>
        this.#record(host.pid, hostMetaOf(host)?.hasServed !== false);
      // A host leaves the group by itself only after it has handed its states over, which takes a host that accepts them.
      if (event.kind === "left" && event.reason.kind !== "released") lose(event.member);
      else if (!hosts.some(isAble)) known.filter((host) => hasGivenUpShards(host, hosts)).forEach(lose);
      else if (event.kind === "resync")
        known.filter(({ pid }) => !hosts.some((host) => host.pid === pid)).forEach(lose);
      if (event.kind === "left" && !this.#departed.has(event.member.pid))
        this.#record(event.member.pid, false);
      known = hosts;
    });
  }

  get mark(): HostsMark {
    return { node: this.#cluster.id, losses: this.#losses, hosts: this.#holders };
  }

  /**
   * Returns a function that throws if states were lost since `mark`, or from now on if there is none.
   *
   * @throws NodeDownError if the mark is another node's, and one of its hosts is gone without this node having seen a handover
   */
  checkSince(mark: HostsMark | undefined): () => void {
    const isOwn = mark?.node === this.#cluster.id;
    if (mark !== undefined && !isOwn) {
      const holders = new Set(this.#holders);
      const gone = mark.hosts.find((pid) => !holders.has(pid) && this.#departed.get(pid) !== false);
      if (gone !== undefined) throw this.#errorFor(gone);
    }
    const before = isOwn ? mark.losses : this.#losses;
    return () => {
      if (this.#latest !== undefined && this.#losses > before) throw this.#errorFor(this.#latest);
    };
  }

  get #hosts(): readonly HostView[] {
    return this.#cluster.hosts(groupOf(this.#type));
  }

  /** The hosts, without those that have dropped their states and are about to leave. */
  get #holders(): Pid[] {
    return this.#hosts.flatMap((host) =>
      isAble(host) || this.#departed.get(host.pid) !== true ? host.pid : [],
    );
  }

  #record(pid: Pid, isLoss: boolean): void {
    this.#departed.set(pid, isLoss);
    const [oldest] = this.#departed.keys();
    if (oldest !== undefined && this.#departed.size > MAX_DEPARTED) this.#departed.delete(oldest);
    if (!isLoss) return;
    this.#losses += 1;
    this.#latest = pid;
  }

  #errorFor(host: Pid): NodeDownError {
    const error = new NodeDownError(nodeOfPid(host));
    error.message += ` It held states of ${quote(this.#type)}, which has no store, so this listing or export is incomplete. Start it again.`;
    return error;
  }
}

function isAble(host: HostView): boolean {
  return hostMetaOf(host)?.isAble === true;
}

function hasGivenUpShards(before: HostView, hosts: readonly HostView[]): boolean {
  const host = hosts.find(({ pid }) => pid === before.pid);
  const shards = host && hostMetaOf(host)?.shards;
  return hostMetaOf(before)?.shards.some((bits, index) => (bits & ~(shards?.[index] ?? 0)) !== 0) === true;
}
