import { fraction, type Random } from "../../kernel/random.ts";
import type { Clock } from "../../kernel/time/clock.ts";

export interface DelayRange {
  readonly min: number;
  readonly max: number;
}

/** What all links of a network share. */
export interface LinkSettings {
  readonly clock: Clock;
  readonly delayMs: DelayRange;
}

/** The active faults of a link. */
class LinkFaults {
  /** The loss rate of each fault that drops frames. */
  readonly lossRates: number[] = [];
  extraDelayMs = 0;
  readonly #losses: Random;

  constructor(losses: Random) {
    this.#losses = losses;
  }

  /** Decides at random whether the next frame is lost. */
  losesNext(): boolean {
    return this.lossRates.some((share) => fraction(this.#losses) < share);
  }
}

interface InFlight {
  readonly arrive: () => void;
  next: InFlight | undefined;
}

/**
 * A one-way FIFO channel between two connections. Each frame gets its own random delay. A cluster of 1,000 nodes has a million
 * links, so an idle link without faults holds as little as possible.
 */
export class MemoryLink {
  /** Undefined until the link has had a fault. */
  faults: LinkFaults | undefined;
  readonly #settings: LinkSettings;
  readonly #random: Random;
  #oldest: InFlight | undefined;
  #newest: InFlight | undefined;
  #lastAtMs = 0;

  constructor(settings: LinkSettings, random: Random) {
    this.#settings = settings;
    this.#random = random;
  }

  /** The arrival time of the last frame sent, on the monotonic clock. */
  get lastAtMs(): number {
    return this.#lastAtMs;
  }

  ensureFaults(): LinkFaults {
    this.faults ??= new LinkFaults(this.#random.fork("losses"));
    return this.faults;
  }

  send(arrive: () => void, notBeforeMs = 0): void {
    const { clock, delayMs } = this.#settings;
    const { min, max } = delayMs;
    const now = clock.now().monotonicMs;
    const delay = min + fraction(this.#random) * (max - min) + (this.faults?.extraDelayMs ?? 0);
    const at = Math.max(now + delay, this.#lastAtMs, notBeforeMs);
    this.#lastAtMs = at;
    const frame: InFlight = { arrive, next: undefined };
    if (this.#newest === undefined) this.#oldest = frame;
    else this.#newest.next = frame;
    this.#newest = frame;
    // Each timer delivers the oldest frame, so that order is kept even if timers with the same due time fire out of order.
    clock.after(at - now, () => this.#deliverOldest());
  }

  #deliverOldest(): void {
    const frame = this.#oldest;
    this.#oldest = frame?.next;
    if (this.#oldest === undefined) this.#newest = undefined;
    frame?.arrive();
  }
}
