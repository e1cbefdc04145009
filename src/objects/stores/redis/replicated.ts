import { STORE_MS } from "../deadline.ts";
import type { RedisAccess } from "./access.ts";
import { RedisFailure } from "./failure.ts";
import { numberOf } from "./replies.ts";
import type { Commands } from "./script.ts";

/** How long replicas may take. After it a write has failed, which means that it may be there. */
const REPLICAS_MS = 2_000;

interface Waiting {
  readonly send: (commands: Commands) => Promise<unknown>;
  readonly resolve: (answer: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Writes that count when so many replicas have them. `WAIT` holds up its connection, so one of them is for all writes that came while
 * the one before was under way.
 */
export class ReplicatedWrites {
  readonly #access: RedisAccess;
  readonly #replicas: number;
  #waiting: Waiting[] = [];
  #isRunning = false;

  constructor(access: RedisAccess, replicas: number) {
    this.#access = access;
    this.#replicas = replicas;
  }

  write(send: (commands: Commands) => Promise<unknown>): Promise<unknown> {
    if (this.#replicas === 0) return this.#access.commands().then(send);
    return new Promise((resolve, reject) => {
      this.#waiting.push({ send, resolve, reject });
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#waiting.length > 0) {
      // Those that are begun in the same turn belong together.
      await undefined;
      const writes = this.#waiting.splice(0);
      try {
        await this.#carryOut(writes);
      } catch (error) {
        for (const { reject } of writes) reject(error);
      }
    }
    this.#isRunning = false;
  }

  /** All on one connection: `WAIT` is for what was written on its own. */
  async #carryOut(writes: readonly Waiting[]): Promise<void> {
    const commands = await this.#access.commands();
    const results = await Promise.allSettled(writes.map(({ send }) => send(commands)));
    const wait = { timeoutMs: REPLICAS_MS + STORE_MS };
    const confirmed = numberOf(await commands.command(wait, "WAIT", this.#replicas, REPLICAS_MS));
    if (confirmed < this.#replicas)
      throw new RedisFailure(
        `Only ${confirmed} of ${this.#replicas} Redis replicas had the state after ${REPLICAS_MS} ms.`,
      );
    for (const [index, result] of results.entries()) {
      if (result.status === "fulfilled") writes[index]?.resolve(result.value);
      else writes[index]?.reject(result.reason);
    }
  }
}
