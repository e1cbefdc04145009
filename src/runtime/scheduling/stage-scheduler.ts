import { type Clock, nextMicrotask } from "../../kernel/time/clock.ts";

/** The stages of a node. */
export const RUN = 0;
export const FLUSH = 1;

/**
 * Runs a node's end-of-turn work once per event-loop turn, in stages: first processes handle their messages, then the outbox is
 * flushed. Microtasks run between the stages, so that replies of async handlers are sent in the same turn.
 */
export class StageScheduler {
  readonly #clock: Clock;
  readonly #stages: readonly (() => void)[];
  readonly #flush: () => void;
  /** The index of the next stage. Equals the number of stages if no turn is in progress. */
  #position: number;
  #needsAnotherTurn = false;
  #earlyFlushes = 0;
  #closed = false;

  /** @param flush sends what the outbox has collected so far */
  constructor(clock: Clock, stages: readonly (() => void)[], flush: () => void) {
    this.#clock = clock;
    this.#flush = () => this.#closed || flush();
    this.#stages = stages;
    this.#position = stages.length;
  }

  /** Ensures that a stage runs: in the current turn if it has not run yet, otherwise in the next turn. */
  schedule(stage: number): void {
    if (this.#closed) return;
    if (this.#position === this.#stages.length) this.#start();
    else if (stage < this.#position) this.#needsAnotherTurn = true;
  }

  /**
   * Flushes in a microtask, by default once per turn. For a call or reply that is alone, waiting for the end of the turn would only add
   * latency. Call it after the message has been added to the outbox, which has scheduled a turn.
   */
  flushEarly(timesPerTurn = 1): void {
    if (this.#earlyFlushes >= timesPerTurn) return;
    this.#earlyFlushes += 1;
    nextMicrotask(this.#flush);
  }

  close(): void {
    this.#closed = true;
  }

  #start(): void {
    this.#needsAnotherTurn = false;
    this.#earlyFlushes = 0;
    this.#position = 0;
    for (let stage = 0; stage < this.#stages.length; stage += 1) this.#clock.endOfTurn(this.#runNext);
  }

  readonly #runNext = (): void => {
    if (this.#closed) return;
    const stage = this.#stages[this.#position];
    this.#position += 1;
    stage?.();
    if (!this.#needsAnotherTurn || this.#position < this.#stages.length) return;
    this.#start();
  };
}
