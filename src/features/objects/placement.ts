import type { Pid } from "../../kernel/ids.ts";
import type { HostView } from "./cluster.ts";
import { hostMetaOf } from "./host-meta.ts";
import { assign, hasBit, SHARDS } from "./shards.ts";

/** This node's view of the shards of one type: which host owns each shard, and which host should. */
export class Placement {
  readonly #type: string;
  #hosts: readonly HostView[] = [];
  #owners: readonly (HostView | undefined)[] | undefined;
  /** A fingerprint of the eligible hosts, and the shard assignment computed from them. */
  #candidates = "";
  #assigned: readonly (HostView | undefined)[] = [];

  constructor(type: string) {
    this.#type = type;
  }

  /** @returns true if the eligible hosts have changed, so that shards were reassigned */
  update(hosts: readonly HostView[]): boolean {
    this.#hosts = hosts;
    this.#owners = undefined;
    const eligible = hosts.flatMap((host) => {
      const meta = hostMetaOf(host);
      return meta?.isAble === true ? [{ host, deployment: meta.deployment, name: host.name }] : [];
    });
    const candidates = eligible
      .map(({ deployment, host }) => `${deployment} ${host.pid}`)
      .sort()
      .join("\n");
    if (candidates === this.#candidates) return false;
    this.#candidates = candidates;
    this.#assigned = assign(this.#type, eligible).map((index) => eligible[index]?.host);
    return true;
  }

  /** Returns the host that should own the shard. */
  assignedTo(shard: number): HostView | undefined {
    return this.#assigned[shard];
  }

  /** Returns the host to send calls to: the one that advertises the shard, or else the one it is assigned to. */
  ownerOf(shard: number): HostView | undefined {
    this.#owners ??= this.#readOwners();
    return this.#owners[shard] ?? this.#assigned[shard];
  }

  /** Returns a host other than `owner` that advertises the shard. */
  otherOwnerOf(shard: number, owner: Pid): Pid | undefined {
    return this.#hosts.find((host) => {
      const shards = hostMetaOf(host)?.shards;
      return host.pid !== owner && shards !== undefined && hasBit(shards, shard);
    })?.pid;
  }

  #readOwners(): readonly (HostView | undefined)[] {
    const owners: (HostView | undefined)[] = new Array(SHARDS).fill(undefined);
    for (const host of this.#hosts) {
      const shards = hostMetaOf(host)?.shards;
      if (shards === undefined) continue;
      for (let shard = 0; shard < SHARDS; shard += 1) if (hasBit(shards, shard)) owners[shard] = host;
    }
    return owners;
  }
}
