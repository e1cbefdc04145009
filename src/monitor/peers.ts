import type { NodeDownCause } from "../kernel/exit-reason.ts";
import { type NodeId, nameOfNode } from "../kernel/ids.ts";
import { MAX_TOMBSTONES } from "./limits.ts";
import type { Absence } from "./membership-types.ts";
import type { Peer } from "./peer.ts";

/** The peer incarnations that are up, and tombstones for those that went down. */
export class Peers {
  readonly #self: NodeId;
  readonly #byId = new Map<NodeId, Peer>();
  readonly #byName = new Map<string, readonly Peer[]>();
  /** Records of the most recent incarnations that went down or said goodbye. */
  readonly #tombstones = new Map<NodeId, Tombstone>();
  #evictedNonceFloor = 0;

  constructor(self: NodeId) {
    this.#self = self;
  }

  get size(): number {
    return this.#byId.size;
  }

  get tombstones(): number {
    return this.#tombstones.size;
  }

  get(node: NodeId): Peer | undefined {
    return this.#byId.get(node);
  }

  named(name: string): readonly Peer[] {
    return this.#byName.get(name) ?? [];
  }

  add(peer: Peer): void {
    this.#tombstones.delete(peer.id);
    this.#byId.set(peer.id, peer);
    this.#byName.set(peer.name, [...this.named(peer.name), peer]);
  }

  remove(peer: Peer, cause: NodeDownCause, lastNonce: number, absence: Absence | undefined): void {
    this.#byId.delete(peer.id);
    const others = this.named(peer.name).filter((other) => other !== peer);
    if (others.length > 0) this.#byName.set(peer.name, others);
    else this.#byName.delete(peer.name);
    this.addTombstone(peer.id, cause, lastNonce, absence);
  }

  /** @param lastNonce the latest nonce issued; only a later one can bring this incarnation back */
  addTombstone(node: NodeId, cause: NodeDownCause, lastNonce: number, absence?: Absence): void {
    this.#tombstones.delete(node);
    this.#tombstones.set(node, { cause, absence, nonceFloor: lastNonce });
    for (const [oldest, { nonceFloor }] of this.#tombstones) {
      if (this.#tombstones.size <= MAX_TOMBSTONES) return;
      this.#tombstones.delete(oldest);
      // An evicted node looks like one never met, so its nonce floor must apply to every node without a tombstone.
      this.#evictedNonceFloor = Math.max(this.#evictedNonceFloor, nonceFloor);
    }
  }

  tombstoneOf(node: NodeId): Tombstone | undefined {
    return this.#tombstones.get(node);
  }

  /** Returns the highest nonce that is too old to bring `node` up. */
  nonceFloor(node: NodeId): number {
    return this.#tombstones.get(node)?.nonceFloor ?? this.#evictedNonceFloor;
  }

  /** True if this incarnation may come up: it is not this node, has not left, and has not been replaced. */
  isAdmissible(node: NodeId): boolean {
    if (node === this.#self || this.#tombstones.get(node)?.cause === "left") return false;
    return this.successorOf(node) === undefined;
  }

  /**
   * Returns the live peer that replaced `node` under the same name, if any. It blocks earlier incarnations only while it is up,
   * since an earlier one that still runs after that was merely partitioned.
   */
  successorOf(node: NodeId): Peer | undefined {
    return this.named(nameOfNode(node)).find((peer) => peer.replaces && peer.id > node);
  }
}

interface Tombstone {
  readonly cause: NodeDownCause;
  readonly absence: Absence | undefined;
  readonly nonceFloor: number;
}
