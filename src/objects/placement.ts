import type { Pid } from "../kernel/ids.ts";
import type { HostView } from "./cluster.ts";
import { hostMetaOf } from "./host-meta.ts";
import { assign, hasBit, SHARDS } from "./shards.ts";

/** Where the objects of one type are, and where they should be, as this node sees it. */
export class Placement {
  readonly #type: string;
  #hosts: readonly HostView[] = [];
  #owners: readonly (HostView | undefined)[] | undefined;
  /** Whom each shard should belong to, and what that follows from. */
  #candidates = "";
  #assigned: readonly (HostView | undefined)[] = [];

  constructor(type: string) {
    this.#type = type;
  }

  /** @returns whether some shards should belong to others than before */
  update(hosts: readonly HostView[]): boolean {
    this.#hosts = hosts;
    this.#owners = undefined;
    const able = hosts.flatMap((host) => {
      const meta = hostMetaOf(host);
      return meta?.isAble === true ? [{ host, deployment: meta.deployment, name: host.name }] : [];
    });
    const candidates = able
      .map(({ deployment, host }) => `${deployment} ${host.pid}`)
      .sort()
      .join("\n");
    if (candidates === this.#candidates) return false;
    this.#candidates = candidates;
    this.#assigned = assign(this.#type, able).map((index) => able[index]?.host);
    return true;
  }

  /** Whom the shard should belong to. */
  assignedTo(shard: number): HostView | undefined {
    return this.#assigned[shard];
  }

  /** Whom to ask for its objects: who says that it has the shard, or else who should take it. */
  ownerOf(shard: number): HostView | undefined {
    this.#owners ??= this.#readOwners();
    return this.#owners[shard] ?? this.#assigned[shard];
  }

  /** Who says that it has the shard, apart from `owner`. */
  rivalOf(shard: number, owner: Pid): Pid | undefined {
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
