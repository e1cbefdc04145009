import { monotonicNow } from "../kernel/time/clock.ts";
import { realClock } from "../kernel/time/real-clock.ts";
import { exitCodeOfSignal } from "./exit-codes.ts";

/** Signals that ask a program to terminate, as opposed to those caused by its own faults. */
const TERMINATION_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/** Long enough for a busy parent process to forward a signal, and short enough for a person who presses Ctrl-C again. */
const REPEAT_MS = 500;

/** Listens for signals, and ignores an immediate repeat. Under npm, one Ctrl-C arrives twice: from the terminal, and from npm. */
export function onSignals(signals: readonly NodeJS.Signals[], run: (signal: NodeJS.Signals) => void): void {
  for (const signal of signals) {
    let ignoresUntilMs = Number.NEGATIVE_INFINITY;
    process.on(signal, () => {
      if (monotonicNow(realClock) < ignoresUntilMs) return;
      run(signal);
      ignoresUntilMs = monotonicNow(realClock) + REPEAT_MS;
    });
  }
}

/**
 * Handles Ctrl-C and the termination signals of service managers and closing terminals. The first signal requests a graceful
 * shutdown of the node. A second signal exits at once, unless it is an immediate repeat.
 */
export class Interrupts {
  /** The exit code for the last signal that any instance has caught. Signals concern the whole OS process. */
  static lastExitCode: number | undefined;

  readonly #controller = new AbortController();
  #caught: NodeJS.Signals | undefined;

  constructor(signals: readonly NodeJS.Signals[] = TERMINATION_SIGNALS) {
    onSignals(signals, (signal) => {
      if (this.#caught !== undefined) process.exit(exitCodeOfSignal(signal));
      this.#caught = signal;
      Interrupts.lastExitCode = exitCodeOfSignal(signal);
      this.#controller.abort(new Error(`The command was ended by ${signal}.`));
    });
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  get caught(): NodeJS.Signals | undefined {
    return this.#caught;
  }

  /** The conventional shell exit code for the caught signal, or undefined if none was caught. */
  get exitCode(): number | undefined {
    return this.#caught === undefined ? undefined : exitCodeOfSignal(this.#caught);
  }

  /** Removes the signal handlers, so that other code can handle these signals. */
  removeHandlers(): void {
    for (const signal of TERMINATION_SIGNALS) process.removeAllListeners(signal);
  }
}
