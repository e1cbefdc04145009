import type { Pid } from "../../kernel/ids.ts";
import { type Deferred, deferred } from "../../runtime/waiting/waits.ts";
import type { HostView } from "./cluster.ts";
import { assign, hasBit, SHARDS } from "./shards.ts";

/** This node's view of the shards of one type: which host owns each shard, and which host should. */
export class Placement {
  readonly #type: string;
  #hosts: readonly HostView[] = [];
  /** The owners that were looked up since the last update. */
  readonly #owners: (HostView | undefined)[] = new Array(SHARDS);
  /** A fingerprint of the eligible hosts, and the shard assignment computed from them. */
  #candidates = "";
  #assigned: readonly (HostView | undefined)[] = [];
  #nextUpdate: Deferred<void> | undefined;

  constructor(type: string) {
    this.#type = type;
  }

  /** @returns true if the eligible hosts have changed, so that shards were reassigned */
  update(hosts: readonly HostView[]): boolean {
    this.#nextUpdate?.resolve();
    this.#nextUpdate = undefined;
    this.#owners.fill(undefined);
    this.#hosts = hosts;
    const eligible = hosts.filter(({ meta }) => meta.isAble);
    const candidates = eligible
      .map(({ meta, pid }) => `${meta.deployment} ${pid}`)
      .sort()
      .join("\n");
    if (candidates === this.#candidates) return false;
    this.#candidates = candidates;
    const named = eligible.map(({ meta, name }) => ({ name, deployment: meta.deployment }));
    this.#assigned = assign(this.#type, named).map((index) => eligible[index]);
    return true;
  }

  isHost(pid: Pid): boolean {
    return this.#hosts.some((host) => host.pid === pid);
  }

  /** Returns the host that should own the shard. */
  assignedTo(shard: number): HostView | undefined {
    return this.#assigned[shard];
  }

  /** Returns the host to send calls to: the one that advertises the shard, or else the one it is assigned to. */
  ownerOf(shard: number): HostView | undefined {
    this.#owners[shard] ??= this.#findOwner(shard);
    return this.#owners[shard];
  }

  /** Returns a host other than `owner` that advertises the shard. */
  otherOwnerOf(shard: number, owner: Pid): Pid | undefined {
    return this.#hosts.find(({ meta, pid }) => pid !== owner && hasBit(meta.shards, shard))?.pid;
  }

  /** If a host other than `owner` has states of the shard in transit, returns a promise for the next update. */
  transitWait(shard: number, owner: Pid): Promise<void> | undefined {
    const hasStates = ({ meta, pid }: HostView): boolean =>
      pid !== owner && meta.inTransit instanceof Uint8Array && hasBit(meta.inTransit, shard);
    if (!this.#hosts.some(hasStates)) return undefined;
    this.#nextUpdate ??= deferred();
    return this.#nextUpdate.promise;
  }

  #findOwner(shard: number): HostView | undefined {
    return this.#hosts.findLast(({ meta }) => hasBit(meta.shards, shard)) ?? this.#assigned[shard];
  }
}
