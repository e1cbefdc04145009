import type { ServerRoundTrips } from "./round-trips.ts";

/** As much as a NATS server queues for one client by default. */
const HELD_BYTES = 64 * 2 ** 20;
const HELD_MESSAGES = 1_000_000;
const REPLACED = "another node may have delivered it while this node or its NATS server was not responding";

/** Holds a reader's messages after a gap in its round trips, because a successor in another queue group may have them too. */
export class Fence {
  readonly #roundTrips: ServerRoundTrips;
  readonly #logDrop: (reason: string, details: object) => void;
  readonly #held: { deliver(): void; bytes: number }[] = [];
  #bytes = 0;
  #hasNoGap: () => boolean;
  #isChecking = false;
  #isShut = false;

  constructor(roundTrips: ServerRoundTrips, logDrop: (reason: string, details: object) => void) {
    this.#roundTrips = roundTrips;
    this.#logDrop = logDrop;
    this.#hasNoGap = roundTrips.watch();
  }

  get isShut(): boolean {
    return this.#isShut;
  }

  get isEmpty(): boolean {
    return this.#held.length === 0;
  }

  add(deliver: () => void, bytes: number): void {
    this.#roundTrips.heard();
    if (this.#isShut) this.#logDrop(REPLACED, {});
    else if (this.isEmpty && this.#hasNoGap()) deliver();
    else if (this.#held.length >= HELD_MESSAGES || this.#bytes >= HELD_BYTES) this.#logDrop(REPLACED, {});
    else {
      this.#held.push({ deliver, bytes });
      this.#bytes += bytes;
    }
  }

  /** Forgets the held messages, and returns their number. */
  discard(): number {
    return this.#held.splice(0).length;
  }

  /** Drops the held messages, and all later ones. */
  shut(): void {
    this.#isShut = true;
    for (const _ of this.#held.splice(0)) this.#logDrop(REPLACED, {});
  }

  /** After a gap, delivers the held messages unless `findSuccessor` finds one. */
  async check(findSuccessor: () => Promise<boolean>): Promise<void> {
    if (this.#isChecking || this.#isShut || (this.isEmpty && this.#hasNoGap())) return;
    this.#isChecking = true;
    try {
      if (!(await this.#roundTrips.ping())) return;
      const [hasNoGap, checked] = [this.#roundTrips.watch(), this.#held.length];
      if (await findSuccessor()) return this.shut();
      if (!(await this.#roundTrips.ping())) return;
      this.#hasNoGap = hasNoGap;
      for (const { bytes, deliver } of this.#held.splice(0, hasNoGap() ? this.#held.length : checked)) {
        this.#bytes -= bytes;
        deliver();
      }
    } finally {
      this.#isChecking = false;
    }
  }
}
