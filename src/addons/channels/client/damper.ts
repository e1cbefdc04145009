import { stopwatch, Timer } from "./timing.ts";

/** The pause between runs doubles from the first to the last. A longer quiet time ends the series. */
const PAUSE_MS = { first: 250, last: 2_000 } as const;

/**
 * Runs a task in a later turn, and ever more seldom while it is asked for again and again. What the task shows can make a page
 * render, and a render can ask for the task.
 */
export class Damper {
  readonly #timer = new Timer();
  #sinceRunMs = stopwatch();
  #pauseMs = 0;
  #isPending = false;

  constructor(private readonly task: () => void) {}

  ask(): void {
    if (this.#isPending) return;
    this.#isPending = true;
    if (this.#sinceRunMs() > PAUSE_MS.last) this.#pauseMs = 0;
    this.#timer.set(Math.max(0, this.#pauseMs - this.#sinceRunMs()), () => {
      this.#isPending = false;
      this.#sinceRunMs = stopwatch();
      this.#pauseMs = Math.min(2 * this.#pauseMs || PAUSE_MS.first, PAUSE_MS.last);
      this.task();
    });
  }

  cancel(): void {
    this.#isPending = false;
    this.#timer.clear();
  }
}
