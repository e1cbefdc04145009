import { exitCodeOfSignal } from "./exit-codes.ts";

/** Signals that ask a program to terminate, as opposed to those caused by its own faults. */
const TERMINATION_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/**
 * Handles Ctrl-C and the termination signals of service managers and closing terminals. The first signal requests a graceful
 * shutdown of the node. A second signal exits immediately.
 */
export class Interrupts {
  /** The exit code for the last signal that any instance has caught. Signals concern the whole OS process. */
  static lastExitCode: number | undefined;

  readonly #controller = new AbortController();
  #repeatHandler: ((signal: NodeJS.Signals) => void) | undefined;
  #caught: NodeJS.Signals | undefined;

  constructor() {
    for (const signal of TERMINATION_SIGNALS) {
      process.on(signal, () => {
        if (this.#caught !== undefined) {
          if (this.#repeatHandler !== undefined) this.#repeatHandler(signal);
          else process.exit(exitCodeOfSignal(signal));
        }
        this.#caught ??= signal;
        Interrupts.lastExitCode = exitCodeOfSignal(signal);
        this.#controller.abort(new Error(`The command was ended by ${signal}.`));
      });
    }
  }

  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  get caught(): NodeJS.Signals | undefined {
    return this.#caught;
  }

  /** Sets the handler for every signal after the first. */
  onRepeat(run: (signal: NodeJS.Signals) => void): void {
    this.#repeatHandler = run;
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
