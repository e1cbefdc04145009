import { Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { Shell } from "../shell.ts";

/** Waits until the bus has accepted everything sent so far, across any number of reconnects. */
export class FlushedWait extends Wait<void> {
  readonly #shell: Shell;
  #cancelRetry: (() => void) | undefined;

  /** @param held resolves when the messages that wait for a holder have reached the outbox */
  constructor(shell: Shell, options: WaitOptions, held: Promise<unknown> | undefined) {
    super(shell.parts.core.waits, options);
    this.#shell = shell;
    if (held === undefined) this.#attempt();
    else void held.then(() => this.settled || this.#attempt());
  }

  protected override onSettled(): void {
    this.#cancelRetry?.();
  }

  readonly #attempt = (): void => {
    const { outbox } = this.#shell.parts.core;
    const { epoch } = this.#shell.connection;
    outbox.confirm().then(
      () => this.resolve(),
      () => {
        if (this.settled) return;
        // The bus may have reconnected already.
        if (outbox.isFlowing && this.#shell.connection.epoch !== epoch) this.#attempt();
        else this.#cancelRetry = this.#shell.onceResumed(this.#attempt);
      },
    );
  };
}
