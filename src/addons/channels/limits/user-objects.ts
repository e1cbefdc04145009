import { keepClassNames } from "../../../kernel/errors/class-names.ts";
import { LimitExceededError } from "../../../kernel/errors/errors.ts";
import { checkShare, type FullLimit } from "../../../kernel/internal-symbols.ts";
import { type Clock, monotonicNow } from "../../../kernel/time/clock.ts";
import type { Subscriber } from "../broadcast/feed.ts";

/** Estimated memory of an object without its state. */
const OBJECT_BYTES = 2_048;
/** Beyond this many objects without clients, the oldest no longer count. */
const MAX_LEFT = 50_000;
/** How long a user who gave up an object is kept from taking the room back. The other user's watch starts within that time. */
const YIELD_MS = 15_000;
const NO_SHARE = { objects: 0, bytes: 0, isYielding: false };
const TOO_LARGE = "The node is nearly full, and one user has caused much of that";

/** A join was refused for the size of its user's share. */
export class ShareExceededError extends LimitExceededError {}
keepClassNames({ ShareExceededError });

interface Share {
  objects: number;
  bytes: number;
  yieldsUntilMs: number;
  /** The charges that have clients, and only this user's. */
  readonly open: Set<Charge>;
}

interface Charge {
  readonly type: string;
  readonly userId: string;
  readonly share: Share;
  stateBytes: number;
  readonly clients: Set<Pick<Subscriber, "displace">>;
  /** True once another user has joined too. */
  isShared: boolean;
}

/**
 * Charges each history and live object to the user who opened it on this node, until some time after its last client has left.
 * Many applications give all guests one id, so a user may take all objects and watches, and gives one up when another user needs it.
 * Memory cannot be taken back, so its last part is kept from a large user.
 */
export class UserObjects {
  readonly #node: object;
  readonly #clock: Clock;
  readonly #keepMs: number;
  readonly #charges = new Map<string, Charge>();
  /** When the charges without clients expire, earliest first. */
  readonly #left = new Map<string, number>();
  readonly #shares = new Map<string, Share>();

  constructor(node: object, clock: Clock, keepMs: number) {
    this.#node = node;
    this.#clock = clock;
    this.#keepMs = keepMs;
  }

  /** Call it before a client joins. @throws ShareExceededError if the user may not open another object */
  checkJoin(type: string, key: string, userId: string): void {
    this.#expire();
    const share = this.#shares.get(userId);
    if (this.#charges.get(nameOf(type, key))?.clients.size) return;
    const isYielding = share !== undefined && share.yieldsUntilMs > monotonicNow(this.#clock);
    try {
      const full = checkShare(this.#node, type, key, { ...NO_SHARE, ...share, isYielding }, 0);
      if (full !== undefined) this.#displace(type, share?.open.size ?? 0, full);
    } catch (error) {
      throw error instanceof LimitExceededError
        ? new ShareExceededError(error.limit, error.allowed, TOO_LARGE)
        : error;
    }
  }

  /** @throws LimitExceededError if the object's only user may not enlarge it */
  checkGrowth(type: string, key: string, bytes: number, maxBytes: number): void {
    const charge = this.#charges.get(nameOf(type, key));
    if (charge?.share.open.has(charge) && charge.stateBytes < maxBytes)
      checkShare(this.#node, type, key, { ...charge.share, isYielding: false }, bytes);
  }

  /** Counts more bytes for an object, up to a total of `maxBytes`. */
  grow(type: string, key: string, bytes: number, maxBytes: number): void {
    const charge = this.#charges.get(nameOf(type, key));
    if (charge === undefined) return;
    const addedBytes = Math.min(bytes, maxBytes - charge.stateBytes);
    charge.stateBytes += addedBytes;
    charge.share.bytes += addedBytes;
  }

  /** @returns the function to call, once, when the client leaves */
  join(type: string, key: string, subscriber: Subscriber): () => void {
    const { userId } = subscriber.owner;
    const name = nameOf(type, key);
    const charge = this.#charges.get(name) ?? this.#charge(type, name, userId);
    // A channel whose arguments change joins a second time before it leaves.
    const client = { displace: (limit: string) => subscriber.displace?.(limit) };
    charge.clients.add(client);
    charge.isShared ||= charge.userId !== userId;
    if (charge.isShared) charge.share.open.delete(charge);
    else charge.share.open.add(charge);
    this.#left.delete(name);
    return () => {
      charge.clients.delete(client);
      if (charge.clients.size > 0) return;
      charge.share.open.delete(charge);
      this.#left.set(name, monotonicNow(this.#clock) + this.#keepMs);
    };
  }

  /** Ends the channels of one object of the largest user, if that user keeps more than the one who needs the room. */
  #displace(type: string, ownObjects: number, { largeObjects, limit }: FullLimit): void {
    let largest: Share | undefined;
    for (const share of this.#shares.values())
      if (share.open.size > (largest?.open.size ?? Math.max(largeObjects, ownObjects + 1))) largest = share;
    if (largest === undefined) return;
    const charge = [...largest.open].findLast((open) => limit !== "maxObjects" || open.type === type);
    if (charge === undefined) return;
    largest.yieldsUntilMs = monotonicNow(this.#clock) + YIELD_MS;
    for (const client of charge.clients) client.displace?.(limit);
  }

  #charge(type: string, name: string, userId: string): Charge {
    const share = this.#shares.get(userId) ?? { objects: 0, bytes: 0, yieldsUntilMs: 0, open: new Set() };
    share.objects += 1;
    share.bytes += OBJECT_BYTES;
    this.#shares.set(userId, share);
    const charge: Charge = { type, userId, share, stateBytes: 0, clients: new Set(), isShared: false };
    this.#charges.set(name, charge);
    return charge;
  }

  #expire(): void {
    const nowMs = monotonicNow(this.#clock);
    for (const [name, untilMs] of this.#left) {
      const charge = this.#charges.get(name);
      if (charge === undefined || (untilMs > nowMs && this.#left.size < MAX_LEFT)) return;
      this.#left.delete(name);
      this.#charges.delete(name);
      charge.share.objects -= 1;
      charge.share.bytes -= OBJECT_BYTES + charge.stateBytes;
      if (charge.share.objects === 0) this.#shares.delete(charge.userId);
    }
  }
}

function nameOf(type: string, key: string): string {
  return `${type}\0${key}`;
}
