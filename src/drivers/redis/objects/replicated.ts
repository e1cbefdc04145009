import { STORE_TIMEOUT_MS } from "../../../features/objects/stores/deadline.ts";
import type { RequestTime } from "../../../features/objects/stores/request.ts";
import { inTraceOnly, shareSpans, spanOf, type WorkSpan } from "../../../kernel/telemetry/span-context.ts";
import type { RedisAccess } from "./access.ts";
import { RedisFailure } from "./failure.ts";
import { numberOf } from "./replies.ts";
import type { Commands } from "./script.ts";

/** How long to wait for replicas. After that the write is reported as failed, although it may have been applied. */
const REPLICAS_MS = 2_000;

interface QueuedWrite {
  readonly span: WorkSpan | undefined;
  readonly send: (commands: Commands) => Promise<unknown>;
  readonly resolve: (answer: unknown) => void;
  readonly reject: (error: unknown) => void;
}

/**
 * Acknowledges writes only once enough replicas have them. `WAIT` blocks its connection, so all writes that arrive during one
 * `WAIT` share the next.
 */
export class ReplicatedWrites {
  readonly #access: RedisAccess;
  readonly #replicas: number;
  #waiting: QueuedWrite[] = [];
  #isRunning = false;

  constructor(access: RedisAccess, replicas: number) {
    this.#access = access;
    this.#replicas = replicas;
  }

  write(request: RequestTime, send: (commands: Commands) => Promise<unknown>): Promise<unknown> {
    if (this.#replicas === 0) return this.#access.commands().then(send);
    return new Promise((resolve, reject) => {
      this.#waiting.push({ span: spanOf(request), send, resolve, reject });
      if (!this.#isRunning) void this.#run();
    });
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    while (this.#waiting.length > 0) {
      // Yield, so that writes started in the same tick join one batch.
      await undefined;
      const writes = this.#waiting.splice(0);
      try {
        // The current context is that of the write that started this loop.
        await inTraceOnly(shareSpans(writes.map(({ span }) => span)), () => this.#writeBatch(writes));
      } catch (error) {
        for (const { reject } of writes) reject(error);
      }
    }
    this.#isRunning = false;
  }

  /** Sends the writes and their `WAIT` on one connection, because `WAIT` covers only its own connection's writes. */
  async #writeBatch(writes: readonly QueuedWrite[]): Promise<void> {
    const commands = await this.#access.commands();
    const results = await Promise.allSettled(
      writes.map(({ send, span }) => inTraceOnly(span, () => send(commands))),
    );
    const wait = { timeoutMs: REPLICAS_MS + STORE_TIMEOUT_MS };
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
