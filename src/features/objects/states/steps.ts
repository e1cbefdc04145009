import type { Clock } from "../../../kernel/time/clock.ts";

/** Work that can take seconds. It yields now and then, so that its node keeps answering and is not declared down. */
export type Steps<T = void> = Generator<void, T, undefined>;

/** Some tens of milliseconds of work. */
const PARTS_PER_STEP = 32_768;

/** Tells `Steps` when to yield. */
export class StepCounter {
  #parts = 0;

  /** Counts one part of a value, or other work that takes as long as that many parts. */
  isDue(parts = 1): boolean {
    this.#parts += parts;
    if (this.#parts < PARTS_PER_STEP) return false;
    this.#parts = 0;
    return true;
  }
}

export interface Pace {
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
}

export async function runSteps<T>(steps: Steps<T>, pace: Pace): Promise<T> {
  for (;;) {
    const step = steps.next();
    if (step.done === true) return step.value;
    await nextTurn(pace);
  }
}

/** Lets the event loop go round. */
export async function nextTurn({ clock, signal }: Pace): Promise<void> {
  await new Promise<void>((resolve) => clock.endOfTurn(resolve));
  signal?.throwIfAborted();
}
