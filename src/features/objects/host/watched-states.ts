import { type Clock, monotonicNow } from "../../../kernel/clock.ts";
import { readStored } from "../stores/client/replies.ts";
import { STORE_MS } from "../stores/client/send-to-store.ts";
import type { StoreClient } from "../stores/client/store-client.ts";
import type { WatchedActivation } from "./activation/waiting-reads.ts";

/** A host reads one state a second, and less often if they are large, because S3 charges for each request and byte. */
const PACE = { readMs: 1_000, bytesPerMs: 16, burstMs: 10_000 } as const;
/** A store rarely loses only one state, so this many further reads do not wait. */
const READS_AFTER_LOSS = 100;

/**
 * Finds the watched objects whose store was emptied or restored. Their owner would otherwise learn that only from its next save, and
 * until then show a state that no longer exists. It needs no timer, because each watch asks again every 10 s.
 */
export class WatchedStates {
  readonly #client: StoreClient;
  readonly #clock: Clock;
  readonly #mayBeSplit: () => boolean;
  /** Oldest first. */
  readonly #due = new Set<WatchedActivation>();
  /** Activations for which the store's `read` has proved wrong. It may be a stub, or an unrelated method of a user's store. */
  readonly #misread = new WeakSet<WatchedActivation>();
  #paidAtMs = Number.NEGATIVE_INFINITY;
  #freeReads = 0;
  #isRunning = false;

  constructor(client: StoreClient, clock: Clock, mayBeSplit: () => boolean) {
    this.#client = client;
    this.#clock = clock;
    this.#mayBeSplit = mayBeSplit;
  }

  /** Called when a watch has waited in vain for a save. */
  add(activation: WatchedActivation): void {
    if (typeof this.#client.store.read !== "function" || this.#misread.has(activation)) return;
    this.#due.add(activation);
    if (!this.#isRunning) void this.#run();
  }

  delete(activation: WatchedActivation): void {
    this.#due.delete(activation);
  }

  /** Never rejects. */
  async #run(): Promise<void> {
    this.#isRunning = true;
    for (const activation of this.#due) {
      const nowMs = monotonicNow(this.#clock);
      if (this.#freeReads > 0) this.#freeReads -= 1;
      else if (this.#paidAtMs > nowMs) break;
      else {
        const costMs = PACE.readMs + (activation.saver.saved?.state.length ?? 0) / PACE.bytesPerMs;
        this.#paidAtMs = Math.max(this.#paidAtMs, nowMs - PACE.burstMs) + costMs;
      }
      await this.#check(activation);
      this.#due.delete(activation);
    }
    this.#isRunning = false;
  }

  async #check(activation: WatchedActivation): Promise<void> {
    const { id, saver } = activation;
    const { saved, savedSeq } = saver;
    const isUnchanged = (): boolean =>
      activation.isSettled && activation.isCurrent && saver.savedSeq === savedSeq;
    const result = await this.#client.searches.submit({
      isRetry: false,
      isWanted: isUnchanged,
      bytes: () => saved?.state.length ?? 0,
      timeoutMs: () => STORE_MS,
      send: (request) => this.#client.store.read?.(id, request),
      read: readStored,
    });
    if (result === undefined || "failure" in result || !isUnchanged()) return;
    const stored = result.answer;
    if (stored === undefined) {
      if (saved === undefined) return;
      // An emptied store refuses this save, and the object is then reloaded.
      this.#misread.add(activation);
      saver.change(saved);
      await saver.allSaved().catch(() => (this.#freeReads = READS_AFTER_LOSS));
    } else if (saved === undefined || Buffer.compare(stored.state, saved.state) !== 0) {
      // The other side of a split may have saved that state. A reload would take the object from it, and fail its next call.
      if (this.#mayBeSplit()) return;
      this.#freeReads = READS_AFTER_LOSS;
      // A backup may have this activation's claim, so that a save would overwrite the restored state.
      saver.end();
      activation.onSuperseded();
    }
  }
}
