import { type Clock, monotonicNow } from "../../kernel/clock.ts";
import { checkShare, type ObjectShare } from "../../kernel/internal.ts";

/** Estimated memory of an object without its state. */
const OBJECT_BYTES = 2_048;
/** Beyond this many objects without clients, the oldest no longer count. */
const MAX_LEFT = 50_000;

interface Charge {
  readonly userId: string;
  readonly share: ObjectShare;
  stateBytes: number;
  clients: number;
  /** True once another user has joined too. */
  isShared: boolean;
}

/**
 * Charges each history and live object to the user who opened it on this node, until some time after its last client has left.
 * Many applications give all guests one id, so a user is refused only when the node is nearly full.
 */
export class UserObjects {
  readonly #node: object;
  readonly #clock: Clock;
  readonly #keepMs: number;
  readonly #charges = new Map<string, Charge>();
  /** When the charges without clients expire, earliest first. */
  readonly #left = new Map<string, number>();
  readonly #shares = new Map<string, ObjectShare>();

  constructor(node: object, clock: Clock, keepMs: number) {
    this.#node = node;
    this.#clock = clock;
    this.#keepMs = keepMs;
  }

  /** Call it before a client joins. @throws LimitExceededError if the user may not open another object */
  checkJoin(type: string, key: string, userId: string): void {
    this.#expire();
    const share = this.#shares.get(userId);
    if (share !== undefined && (this.#charges.get(nameOf(type, key))?.clients ?? 0) === 0)
      checkShare(this.#node, type, share, 0);
  }

  /** @throws LimitExceededError if the object's only user may not enlarge it */
  checkGrowth(type: string, key: string, bytes: number, maxBytes: number): void {
    const charge = this.#charges.get(nameOf(type, key));
    if (charge !== undefined && charge.clients > 0 && !charge.isShared && charge.stateBytes < maxBytes)
      checkShare(this.#node, type, charge.share, bytes);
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
  join(type: string, key: string, userId: string): () => void {
    const name = nameOf(type, key);
    const charge = this.#charges.get(name) ?? this.#charge(name, userId);
    charge.clients += 1;
    charge.isShared ||= charge.userId !== userId;
    this.#left.delete(name);
    return () => {
      charge.clients -= 1;
      if (charge.clients === 0) this.#left.set(name, monotonicNow(this.#clock) + this.#keepMs);
    };
  }

  #charge(name: string, userId: string): Charge {
    const share = this.#shares.get(userId) ?? { objects: 0, bytes: 0 };
    share.objects += 1;
    share.bytes += OBJECT_BYTES;
    this.#shares.set(userId, share);
    const charge = { userId, share, stateBytes: 0, clients: 0, isShared: false };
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
