import { BoundedQueue } from "../../kernel/collections/bounded-queue.ts";
import type { ByteBudget } from "../../kernel/memory/byte-budget.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";
import type { NodeCore } from "../core.ts";
import { RETRY_MS } from "../strict/limits.ts";

/** A route returns this much, and then waits until the bus has it. The news of the move must not queue behind a whole mailbox. */
const BATCH = { maxBytes: 1024 * 1024, shareOfOutbox: 1 / 4 } as const;

/** A returned send, the failure of a call, or the answer to `closeRoute`. */
export interface Return {
  readonly bytes: number;
  readonly isSend: boolean;
  /** Returns false if the outbox has no room. */
  transmit(): boolean;
}

interface RouteQueue {
  readonly waiting: BoundedQueue<Return>;
  batchBytes: number;
}

/** Paces what a former holder returns to other nodes, in order for each route. A mailbox can be larger than the outbox. */
export class ReturnQueues {
  /** Resolves when the bus has accepted all returns. Undefined if it has. */
  pending: Promise<void> | undefined;
  readonly #core: NodeCore;
  readonly #budget: ByteBudget;
  readonly #byRoute = new Map<string, RouteQueue>();
  #maxBatchBytes: number;

  constructor(core: NodeCore, budget: ByteBudget) {
    this.#core = core;
    this.#budget = budget;
    this.#maxBatchBytes = Math.min(BATCH.maxBytes, core.limits.outboundBytes * BATCH.shareOfOutbox);
  }

  hasWaiting(route: string): boolean {
    return (this.#byRoute.get(route)?.waiting.length ?? 0) > 0;
  }

  /** @throws LimitExceededError for a send. The caller's `limits.pendingCalls` bounds the others */
  add(route: string, item: Return): void {
    if (!item.isSend && !this.hasWaiting(route) && item.transmit()) return;
    if (item.isSend && !this.#budget.hasRoom(item.bytes))
      throw this.#budget.error("Too many messages are waiting to go back to their senders");
    const queue = this.#byRoute.get(route) ?? {
      waiting: new BoundedQueue<Return>(),
      batchBytes: 0,
    };
    this.#byRoute.set(route, queue);
    queue.waiting.push(item);
    this.#budget.take(item.bytes);
    if (queue.waiting.length === 1) this.#fillBatch(queue);
    this.pending ??= this.#run();
  }

  /** Stops pacing, because the node is about to stop. */
  hurry(): void {
    this.#maxBatchBytes = Number.POSITIVE_INFINITY;
    for (const queue of this.#byRoute.values()) this.#fillBatch(queue);
  }

  close(): void {
    for (const { waiting } of this.#byRoute.values())
      for (const item of waiting) {
        this.#budget.release(item.bytes);
        if (item.isSend) this.#core.discard("stopped");
        else item.transmit();
      }
    this.#byRoute.clear();
  }

  /** It needs no timeout: the outbox empties, or failure detection declares the senders down. */
  async #run(): Promise<void> {
    const { machine, outbox } = this.#core;
    for (let isMoving = true; this.#byRoute.size > 0; ) {
      await this.#pause(isMoving ? 0 : RETRY_MS.first);
      for (const queue of this.#byRoute.values()) queue.batchBytes = 0;
      const isConfirmed = await outbox.confirm().then(
        () => true,
        () => false,
      );
      isMoving = false;
      for (const [route, queue] of this.#byRoute) {
        this.#fillBatch(queue);
        if (queue.batchBytes > 0) isMoving = true;
        else if (queue.waiting.length === 0 && (isConfirmed || machine.nodes().length === 1))
          this.#byRoute.delete(route);
      }
    }
    this.pending = undefined;
  }

  #fillBatch(queue: RouteQueue): void {
    while (queue.batchBytes < this.#maxBatchBytes) {
      const item = queue.waiting.peek();
      if (item?.transmit() !== true) return;
      queue.waiting.shift();
      queue.batchBytes += item.bytes;
      this.#budget.release(item.bytes);
    }
  }

  #pause(ms: number): Promise<void> {
    return new Promise((resolve) => new Deadline(this.#core.deadlines, resolve).set(ms));
  }
}
