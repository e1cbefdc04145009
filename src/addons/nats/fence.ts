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
  /** Once shut, a fence only holds messages. Once ended, it drops them. */
  #state: "open" | "shut" | "ended" = "open";
  /** The socket on which this node was last known to be the reader. */
  #socketId: string;

  constructor(roundTrips: ServerRoundTrips, logDrop: (reason: string, details: object) => void) {
    this.#roundTrips = roundTrips;
    this.#logDrop = logDrop;
    this.#hasNoGap = roundTrips.watch();
    this.#socketId = roundTrips.socketId;
  }

  get isShut(): boolean {
    return this.#state !== "open";
  }

  get isEmpty(): boolean {
    return this.#held.length === 0;
  }

  add(deliver: () => void, bytes: number): void {
    this.#roundTrips.heard();
    if (this.#state === "ended") this.#logDrop(REPLACED, {});
    else if (!this.isShut && this.isEmpty && this.#hasNoGap()) deliver();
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

  /** Stops delivering. The held messages stay, because the bus can report a successor before its notice has been read. */
  shut(): void {
    if (this.#state === "open") this.#state = "shut";
  }

  /** Handles a successor's notice. If it `isBoundary`, the successor has got no message that came before it. */
  retire(isBoundary: boolean): void {
    // The notice of an earlier successor may have been lost in a reconnect.
    if (isBoundary && this.#socketId === this.#roundTrips.socketId) this.#release(this.#held.length);
    this.end();
  }

  /** Drops the held messages, and all later ones. */
  end(): void {
    this.#state = "ended";
    for (const _ of this.#held.splice(0)) this.#logDrop(REPLACED, {});
  }

  /** After a gap, delivers the held messages unless `findSuccessor` finds one. */
  async check(findSuccessor: () => Promise<boolean>): Promise<void> {
    if (this.#isChecking || this.isShut) return;
    if (this.isEmpty && this.#hasNoGap()) {
      this.#socketId = this.#roundTrips.socketId;
      return;
    }
    this.#isChecking = true;
    try {
      if (!(await this.#roundTrips.ping())) return;
      const [hasNoGap, checked] = [this.#roundTrips.watch(), this.#held.length];
      if (await findSuccessor()) return this.shut();
      if (!(await this.#roundTrips.ping()) || this.isShut) return;
      this.#hasNoGap = hasNoGap;
      this.#release(hasNoGap() ? this.#held.length : checked);
    } finally {
      this.#isChecking = false;
    }
  }

  #release(count: number): void {
    for (const { bytes, deliver } of this.#held.splice(0, count)) {
      this.#bytes -= bytes;
      deliver();
    }
  }
}
