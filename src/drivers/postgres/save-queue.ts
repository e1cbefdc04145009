import type { ObjectRecord, StoreRequest } from "../../features/objects/store.ts";
import { StoreTimeoutError, transferMs } from "../../features/objects/stores/deadline.ts";
import type { EncodedId } from "../../features/objects/stores/id.ts";
import { withDeadline } from "../../features/objects/stores/request.ts";
import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { inTraceOnly, shareSpans, spanOf, type WorkSpan } from "../../kernel/telemetry/span-context.ts";
import { monotonicNow, nextMicrotask } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import type { LOCKED } from "./locks.ts";

export interface Save {
  readonly id: EncodedId;
  readonly turn: bigint;
  readonly seq: number;
  readonly record: ObjectRecord | undefined;
  /** True if the object's row was locked at the last attempt. */
  readonly wasLocked: boolean;
}

export type SaveResult = "saved" | "superseded" | typeof LOCKED;

/** Sends a batch of saves in one statement, and returns a result for each. */
type SendSaves = (saves: readonly Save[], request: StoreRequest) => Promise<readonly SaveResult[]>;

/**
 * Limits on concurrent statements. More would mean smaller batches, and other code needs the pool too. A statement that takes
 * longer than `SLOW_MS` may be hung, so it no longer counts towards `usual`, and other objects can proceed.
 */
const STATEMENTS = { usual: 2, most: 8 } as const;
const SLOW_MS = 500;
/** Limits on the saves and bytes in one statement. A single larger state is sent alone. */
const MAX_SAVES = 500;
const MAX_BYTES = 4 * 2 ** 20;
/** Maximum number of objects remembered as having been in a failed statement. */
const MAX_SUSPECTS = 10_000;

interface QueuedSave extends Save {
  readonly object: string;
  readonly span: WorkSpan | undefined;
  readonly timeoutMs: number;
  readonly expiresAtMs: number;
  readonly resolve: (result: SaveResult) => void;
  readonly reject: (error: unknown) => void;
}

/** Batches saves. Those that arrive while statements are in flight are sent together in the next statement. */
export class SaveQueue {
  readonly #send: SendSaves;
  #waiting: QueuedSave[] = [];
  #running = 0;
  #slow = 0;
  /**
   * Objects whose last statement failed. One object can be the cause, so they are retried apart from the others: one at a time at
   * first, and twice as many after each success.
   */
  readonly #suspects = new Map<string, true>();
  #suspectBatchSize = 1;

  constructor(send: SendSaves) {
    this.#send = send;
  }

  save({ id, record, seq, turn, wasLocked }: Save, request: StoreRequest): Promise<SaveResult> {
    const { timeoutMs } = request;
    return new Promise((resolve, reject) => {
      const object = `${id.type}\0${id.key}`;
      const expiresAtMs = monotonicNow(realClock) + timeoutMs;
      this.#waiting.push({
        id,
        turn,
        seq,
        record,
        wasLocked,
        object,
        span: spanOf(request),
        timeoutMs,
        expiresAtMs,
        resolve,
        reject,
      });
      // Wait for more saves in this tick. If others were already waiting, they are all sent when a statement finishes.
      if (this.#waiting.length === 1) nextMicrotask(() => this.#sendWaiting());
    });
  }

  #sendWaiting(): void {
    while (this.#running - this.#slow < STATEMENTS.usual && this.#running < STATEMENTS.most) {
      const saves = this.#takeBatch();
      if (saves.length === 0) return;
      void this.#sendBatch(saves);
    }
  }

  async #sendBatch(saves: readonly QueuedSave[]): Promise<void> {
    let isSlow = false;
    this.#running += 1;
    const cancel = realClock.after(SLOW_MS, () => {
      isSlow = true;
      this.#slow += 1;
      this.#sendWaiting();
    });
    try {
      // The current context is that of whichever save made room for this batch.
      const results = await inTraceOnly(shareSpans(saves.map(({ span }) => span)), () =>
        withDeadline(timeoutOf(saves), (request) => this.#send(saves, request)),
      );
      for (const [index, result] of results.entries()) saves[index]?.resolve(result);
      const cleared = saves.filter(({ object }) => this.#suspects.delete(object));
      if (cleared.length > 0) this.#suspectBatchSize = Math.min(MAX_SAVES, 2 * cleared.length);
    } catch (error) {
      for (const { object, reject } of saves) {
        this.#suspects.set(object, true);
        reject(error);
      }
      this.#suspectBatchSize = 1;
      evictOldest(this.#suspects, MAX_SUSPECTS);
    } finally {
      cancel();
      this.#running -= 1;
      if (isSlow) this.#slow -= 1;
      this.#sendWaiting();
    }
  }

  /** Takes the next batch, with each object at most once, because a statement cannot update a row twice. Rejects expired saves. */
  #takeBatch(): readonly QueuedSave[] {
    if (this.#waiting.length === 0) return [];
    const nowMs = monotonicNow(realClock);
    const batch: QueuedSave[] = [];
    const left: QueuedSave[] = [];
    const objects = new Set<string>();
    let bytes = 0;
    let hasSuspects = false;
    for (const save of this.#waiting) {
      const length = save.record?.state.length ?? 0;
      const isSuspect = this.#suspects.has(save.object);
      const max = isSuspect ? this.#suspectBatchSize : MAX_SAVES;
      const hasRoom = batch.length < max && bytes + length <= MAX_BYTES;
      const fits = batch.length === 0 || (hasRoom && isSuspect === hasSuspects);
      if (save.expiresAtMs <= nowMs) save.reject(new StoreTimeoutError(save.timeoutMs));
      else if (!fits || objects.has(save.object)) left.push(save);
      else {
        batch.push(save);
        objects.add(save.object);
        bytes += length;
        hasSuspects = isSuspect;
      }
    }
    this.#waiting = left;
    return batch;
  }
}

/**
 * Returns a batch's timeout: the longest full timeout of its saves, ignoring time already queued, plus the other states' upload
 * time.
 */
function timeoutOf(saves: readonly QueuedSave[]): number {
  const lengths = saves.map(({ record }) => record?.state.length ?? 0);
  const otherBytes = lengths.reduce((sum, length) => sum + length, 0) - Math.max(...lengths);
  return Math.max(...saves.map(({ timeoutMs }) => timeoutMs)) + transferMs(otherBytes);
}
