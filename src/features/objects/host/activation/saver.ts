import type { Outcome } from "../../../../kernel/errors/errors.ts";
import type { BackoffRange } from "../../../../kernel/random.ts";
import { shareSpans, type WorkSpan } from "../../../../kernel/telemetry/span-context.ts";
import { type Clock, monotonicNow } from "../../../../kernel/time/clock.ts";
import type { Span } from "../../../../runtime/telemetry/tracer.ts";
import type { ObjectCounts } from "../../counts.ts";
import type { Claimed, ObjectId, ObjectRecord, StoreRequest } from "../../store.ts";
import type { StoreJob } from "../../stores/client/backlog.ts";
import { LateReply } from "../../stores/client/late-reply.ts";
import { readSave } from "../../stores/client/replies.ts";
import { type StoreResult, saveTimeoutMs, sendInSpan } from "../../stores/client/send-to-store.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import { hintAlarm } from "../alarms/search-hints.ts";
import type { TypeObserver } from "../type-telemetry.ts";
import { type Save, SaveTracker } from "./save-tracker.ts";

const RETRY_MS = { first: 50, last: 5_000 } as const;
/** An object that stops has little time left, and a longer pause could skip the store's return. */
const LAST_RETRY_MS = { first: 50, last: 500 } as const;

type SaveResult = "saved" | "superseded";

/** The activation whose changes a `Saver` saves. */
export interface SaverOwner {
  readonly id: ObjectId;
  readonly clock: Clock;
  readonly counts: ObjectCounts;
  readonly observer: TypeObserver;
  /** The running call or hook. */
  readonly turn: { readonly span?: Span | undefined } | undefined;
  /** Undefined if the type has no store. Changes then count as saved immediately. */
  readonly store: StoreClient | undefined;
  /** Called after a save has completed and its waiters have run. */
  onSaved(): void;
  /** Called when a later owner has claimed the object, so that no further save can succeed. */
  onSuperseded(): void;
  warn(message: string, error: unknown, span: WorkSpan | undefined): void;
}

/** The changes that the caller was waiting for were not saved, or may not have been. */
export class NotSavedError extends Error {
  constructor(readonly outcome: Outcome) {
    super("The state of the object was not saved.");
  }
}

/** Writes the changes of one activation to its store, and runs the callbacks that wait for them. */
export class Saver extends SaveTracker {
  /** What the store gets in place of a deletion. */
  remnant: ObjectRecord | undefined;
  readonly #owner: SaverOwner;
  readonly #turn: bigint;
  #isSaving = false;
  #isRetrying = false;
  #retryMs: BackoffRange = RETRY_MS;
  /** Ends the pause before a retry. */
  #backoff: AbortController | undefined;
  /** The `onRetry` callbacks of pending `allSaved` calls. */
  #retryListeners: Set<() => void> | undefined;
  /** The first attempt of a save while it is queued. It includes all changes made until it is sent. */
  #queued: StoreJob<SaveResult> | undefined;
  /** When the last caller gives up, on the monotonic clock. */
  #awaitedUntilMs = 0;

  constructor(
    owner: SaverOwner,
    { record, remnant, turn }: Claimed & { readonly remnant?: ObjectRecord | undefined },
  ) {
    super(record);
    this.remnant = remnant;
    this.#owner = owner;
    this.#turn = turn;
  }

  /** The store's claim number. Undefined without a store. */
  get turn(): bigint | undefined {
    return this.#owner.store && this.#turn;
  }

  /** Position in the store's queue of the save that the next change would join. Undefined if no save is queued. */
  get queuePosition(): number | undefined {
    return this.#queued?.position;
  }

  /** Records the deadline of a new call, so that the queued save does not count as abandoned before then. */
  extendDeadline(expiresAtMs: number): void {
    if (expiresAtMs <= this.#awaitedUntilMs) return;
    this.#awaitedUntilMs = expiresAtMs;
    if (this.#queued !== undefined) this.#owner.store?.saves.resume(this.#queued);
  }

  override change(record: ObjectRecord | undefined): void {
    super.change(record);
    const { id, observer, store, turn } = this.#owner;
    if (store !== undefined) observer.startSave(id, turn);
    if (store === undefined) {
      this.begin();
      this.confirm();
    } else if (!this.#isSaving) {
      this.#isSaving = true;
      void this.#saveAll(store);
    }
  }

  /**
   * Resolves once all changes so far are in the store.
   *
   * @param onRetry called if an attempt to save them fails or times out, or already has
   * @throws NotSavedError
   */
  allSaved(onRetry?: () => void): Promise<void> {
    if (this.#isRetrying) onRetry?.();
    else if (onRetry !== undefined && !this.isSaved) {
      this.#retryListeners ??= new Set();
      this.#retryListeners.add(onRetry);
    }
    return new Promise((resolve, reject) => {
      const saved = (): void => {
        if (onRetry !== undefined) this.#retryListeners?.delete(onRetry);
        resolve();
      };
      this.whenSaved(saved, (outcome) => reject(new NotSavedError(outcome)));
    });
  }

  /** Deletes the store entry of an object that never had a state. The entry holds only the claim. */
  deleteIfEmpty(): void {
    if (this.#owner.store !== undefined && this.saved === undefined && !this.hasChanged)
      this.change(undefined);
  }

  /** Retries a failed save at once, and often from now on, because the object stops. */
  hurry(): void {
    this.#retryMs = LAST_RETRY_MS;
    this.#backoff?.abort();
  }

  override confirm(): void {
    super.confirm();
    this.#owner.onSaved();
  }

  /** Never rejects. */
  async #saveAll(client: StoreClient): Promise<void> {
    const { clock, counts, id, observer } = this.#owner;
    while (!this.isSaved && !this.isClosed) {
      let save: Save | undefined;
      let spans: readonly Span[] | undefined;
      let span: WorkSpan | undefined;
      const sinceMs = monotonicNow(clock);
      this.#queued = {
        isRetry: false,
        isWanted: () => !this.isClosed,
        // A change that no caller waited for, such as one made by an alarm, keeps its position in the queue.
        isAbandonedAt: (atMs) => sinceMs < this.#awaitedUntilMs && this.#awaitedUntilMs < atMs,
        bytes: () => bytesOf(this.latest),
        timeoutMs: () => saveTimeoutMs(0, bytesOf(this.latest)),
        send: (request) => {
          this.#queued = undefined;
          save = this.begin();
          spans = save && observer.takeSaves(id);
          span = spans && shareSpans(spans);
          return save && this.#send(client, save, span, request);
        },
        read: readSave,
      };
      const first = await client.saves.submit(this.#queued);
      if (first === undefined || save === undefined) break;
      const result = "answer" in first ? first.answer : await this.#retry(client, save, span, first);
      this.#isRetrying = false;
      if (spans !== undefined) endSaves(spans, result === "saved");
      if (result === "saved") observer.metrics.saveLatency.record(monotonicNow(clock) - sinceMs);
      if (result === "saved") counts.saves += 1;
      else if (result === "superseded") counts.failedSaves += 1;
      if (this.isClosed) break;
      if (result === "saved") this.confirm();
      else {
        this.abandon(true);
        this.#owner.onSuperseded();
      }
    }
    endSaves(observer.takeSaves(id), this.isSaved);
    this.#retryListeners = undefined;
    this.#isSaving = false;
  }

  #send(
    { store }: StoreClient,
    { record = this.remnant, seq }: Save,
    span: WorkSpan | undefined,
    request: StoreRequest,
  ): unknown {
    hintAlarm(this.#owner.clock, record);
    return sendInSpan(span, request, () => store.save(this.#owner.id, this.#turn, seq, record, request));
  }

  /** Retries a save until the store replies to any attempt, even one that timed out. Returns undefined if the saver is closed. */
  async #retry(
    client: StoreClient,
    save: Save,
    span: WorkSpan | undefined,
    first: StoreResult<SaveResult>,
  ): Promise<SaveResult | undefined> {
    const { clock, counts } = this.#owner;
    const { record } = save;
    this.#isRetrying = true;
    for (const listener of this.#retryListeners ?? []) listener();
    const late = new LateReply<SaveResult>();
    let timeouts = 0;
    const job: StoreJob<SaveResult> = {
      isRetry: true,
      isWanted: () => !this.isClosed && late.reply === undefined,
      bytes: () => bytesOf(record),
      timeoutMs: () => saveTimeoutMs(timeouts, bytesOf(record)),
      send: (request) => {
        this.recordRetry();
        return this.#send(client, save, span, request);
      },
      read: readSave,
    };
    let attempt: StoreResult<SaveResult> | undefined = first;
    for (let failures = 0; attempt !== undefined && "failure" in attempt; failures += 1) {
      counts.failedSaves += 1;
      this.#owner.warn("An object could not be saved. The save will be retried.", attempt.failure, span);
      if (this.isClosed) return undefined;
      if (attempt.late !== undefined) timeouts += 1;
      late.expect(attempt);
      this.#backoff = new AbortController();
      await late.pause(clock, client.backoffMs(this.#retryMs, failures), this.#backoff.signal);
      this.#backoff = undefined;
      if (this.isClosed) return undefined;
      attempt = late.reply ?? (await late.race(client.saves.submit(job)));
    }
    return attempt?.answer;
  }
}

function endSaves(spans: readonly Span[], isSaved: boolean): void {
  for (const span of spans) {
    if (isSaved) span.end();
    else span.fail(undefined, "OBJECT_MOVED");
  }
}

function bytesOf(record: ObjectRecord | undefined): number {
  return record?.state.length ?? 0;
}
