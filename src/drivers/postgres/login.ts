import { randomBytes } from "node:crypto";
import type { Socket } from "node:net";
import type { Client, ClientBase } from "pg";
import { realClock } from "../../kernel/time/real-clock.ts";

/**
 * The timeout is counted in this many steps. A step lasts until the event loop and the thread pool have each had a turn, so their
 * delays count as one step, however long. SCRAM takes seven jobs of the thread pool in a row, during which no byte moves.
 */
const STEPS = 16;

/** Undefined with `pg-native`. */
export const socketOf = (client: ClientBase) => (client as Client).connection?.stream as Socket | undefined;

/** Gives up a client's login once no byte has moved for a time. The timers of `pg` would never let a busy program log in. */
export class Login {
  readonly #client: Client;
  readonly #timeoutMs: number;
  readonly #onTimeout: () => void;
  #isOver = false;

  constructor(client: Client, timeoutMs: number, onTimeout: () => void) {
    this.#client = client;
    this.#timeoutMs = timeoutMs;
    this.#onTimeout = onTimeout;
    void this.#watch();
  }

  /** True once the server has sent something. */
  get isAnswered(): boolean {
    return (socketOf(this.#client)?.bytesRead ?? 0) > 0;
  }

  /** Call it when the login has succeeded or its connection has ended. */
  finish(): void {
    this.#isOver = true;
  }

  abort(reason: Error): void {
    this.#isOver = true;
    const socket = socketOf(this.#client);
    if (socket !== undefined) socket.destroy(reason);
    else this.#client.end(() => undefined);
  }

  async #watch(): Promise<void> {
    let progress = 0;
    let silentSteps = 0;
    while (silentSteps < STEPS) {
      await Promise.all([
        new Promise<void>((resolve) => realClock.after(this.#timeoutMs / STEPS, resolve)),
        // This small job waits in the same queue as the login's name lookup and hashes.
        new Promise((resolve) => randomBytes(1, resolve)),
      ]);
      if (this.#isOver) return;
      const { bytesRead = 0, bytesWritten = 0 } = socketOf(this.#client) ?? {};
      silentSteps = bytesRead + bytesWritten === progress ? silentSteps + 1 : 0;
      progress = bytesRead + bytesWritten;
    }
    this.#onTimeout();
    this.abort(new Error(`The server has not answered the login within ${Math.round(this.#timeoutMs)} ms.`));
  }
}
