import { stopwatch, Timer } from "./timing.ts";

/** Each further pause is `growth` times as long, up to `maxMs`. The series ends if nothing is asked for `quietMs` after a run. */
const PAUSE_MS = 250;

/**
 * Runs a task in a later turn, and ever more seldom while it is asked for again and again. What the task shows can make a page
 * render, and a render can ask for the task.
 */
export class Damper {
  readonly #timer = new Timer();
  #idleMs = stopwatch();
  #pauseMs = 0;
  #isDue = false;

  constructor(
    private readonly task: () => void,
    private readonly pace = { growth: 2, maxMs: 2_000, quietMs: 2_000 },
  ) {}

  ask(): void {
    if (this.#isDue) return;
    this.#isDue = true;
    const { growth, maxMs, quietMs } = this.pace;
    if (this.#idleMs() > quietMs) this.#pauseMs = 0;
    this.#timer.set(Math.max(0, this.#pauseMs - this.#idleMs()), () => {
      this.#isDue = false;
      this.#idleMs = stopwatch();
      this.#pauseMs = Math.min(growth * this.#pauseMs || PAUSE_MS, maxMs);
      this.task();
    });
  }

  cancel(): void {
    this.#isDue = false;
    this.#timer.clear();
  }
}
