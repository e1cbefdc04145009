import { type Clock, monotonicNow } from "../../../kernel/clock.ts";
import type { Outcome } from "../../../kernel/errors.ts";
import type { ObjectCounts } from "../../counts.ts";
import type { Claimed, ObjectId, ObjectRecord } from "../../store.ts";
import { type StoreAnswer, saveTimeoutMs } from "../../stores/client/ask-store.ts";
import type { StoreJob } from "../../stores/client/backlog.ts";
import { LateReply } from "../../stores/client/late-reply.ts";
import { readSave } from "../../stores/client/replies.ts";
import type { StoreClient } from "../../stores/client/store-client.ts";
import { type Save, SaveLine } from "./save-queue.ts";

/** Retry backoff for failed saves. */
const AGAIN_MS = { first: 50, last: 5_000 } as const;

type SaveResult = "saved" | "superseded";

/** The activation whose changes a `Saver` saves. */
export interface SaverOwner {
  readonly id: ObjectId;
  readonly clock: Clock;
  readonly counts: ObjectCounts;
  /** Undefined if the type has no store. Changes then count as saved immediately. */
  readonly store: StoreClient | undefined;
  /** Called after a save has completed and its waiters have run. */
  onSaved(): void;
  /** Called when a later owner has claimed the object, so that no further save can succeed. */
  onSuperseded(): void;
  /** Called when a save attempt fails. It will be retried. */
  onSaveFailed(error: unknown): void;
}

/** The changes that the caller was waiting for were not saved, or may not have been. */
export class NotSavedError extends Error {
  constructor(readonly outcome: Outcome) {
    super("The state of the object was not saved.");
  }
}

/** Writes the changes of one activation to its store, and runs the callbacks that wait for them. */
export class Saver {
  readonly #owner: SaverOwner;
  readonly #turn: bigint;
  readonly #line: SaveLine;
  #isOver = false;
  #isSaving = false;
  /** The first attempt of a save while it is queued. It includes all changes made until it is sent. */
  #queued: StoreJob<SaveResult> | undefined;
  /** When the last caller gives up, on the monotonic clock. */
  #awaitedUntilMs = 0;

  constructor(owner: SaverOwner, { record, turn }: Claimed) {
    this.#owner = owner;
    this.#turn = turn;
    this.#line = new SaveLine(record);
  }

  /** The record after the last change. */
  get latest(): ObjectRecord | undefined {
    return this.#line.latest;
  }

  /** The last record that the store confirmed. Only this one may be revealed to others. */
  get saved(): ObjectRecord | undefined {
    return this.#line.saved;
  }

  get isSaved(): boolean {
    return this.#line.isSaved;
  }

  /** True if no more saves will be made. */
  get isOver(): boolean {
    return this.#line.isOver;
  }

  /** Number of callbacks waiting for a save. */
  get waiting(): number {
    return this.#line.waiting;
  }

  /** Position in the store's queue of the save that the next change would join. Undefined if no save is queued. */
  get place(): number | undefined {
    return this.#queued?.place;
  }

  /** Records the deadline of a new call, so that the queued save does not count as abandoned before then. */
  awaitUntil(expiresAtMs: number): void {
    if (expiresAtMs <= this.#awaitedUntilMs) return;
    this.#awaitedUntilMs = expiresAtMs;
    if (this.#queued !== undefined) this.#owner.store?.saves.resume(this.#queued);
  }

  change(record: ObjectRecord | undefined): void {
    this.#line.change(record);
    const { store } = this.#owner;
    if (store === undefined) {
      this.#line.begin();
      this.#confirm();
    } else if (!this.#isSaving) {
      this.#isSaving = true;
      void this.#saveAll(store);
    }
  }

  /** Calls `saved` once all changes so far are in the store, immediately if they already are. */
  whenSaved(saved: () => void, failed: (outcome: Outcome) => void): void {
    this.#line.whenSaved(saved, failed);
  }

  /** Resolves once all changes so far are in the store. @throws NotSavedError */
  allSaved(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#line.whenSaved(resolve, (outcome) => reject(new NotSavedError(outcome)));
    });
  }

  /** Deletes the store entry of an object that never had a state. The entry holds only the claim. */
  tidy(): void {
    if (this.#owner.store !== undefined && this.saved === undefined && !this.#line.hasChanged)
      this.change(undefined);
  }

  /** Stops saving, and fails all waiters. */
  end(): void {
    this.#isOver = true;
    this.#line.abandon(false);
  }

  #confirm(): void {
    this.#line.confirm();
    this.#owner.onSaved();
  }

  /** Never rejects. */
  async #saveAll(client: StoreClient): Promise<void> {
    const { clock, counts } = this.#owner;
    const line = this.#line;
    while (!line.isSaved && !line.isOver) {
      let save: Save | undefined;
      const sinceMs = monotonicNow(clock);
      this.#queued = {
        isRetry: false,
        isWanted: () => !line.isOver,
        // A change that no caller waited for, such as one made by an alarm, keeps its position in the queue.
        isAbandonedAt: (atMs) => sinceMs < this.#awaitedUntilMs && this.#awaitedUntilMs < atMs,
        bytes: () => bytesOf(line.latest),
        timeoutMs: () => saveTimeoutMs(0, bytesOf(line.latest)),
        send: (request) => {
          this.#queued = undefined;
          save = line.begin();
          return save && client.store.save(this.#owner.id, this.#turn, save.seq, save.record, request);
        },
        read: readSave,
      };
      const first = await client.saves.ask(this.#queued);
      if (first === undefined || save === undefined) break;
      const result = "answer" in first ? first.answer : await this.#retry(client, save, first);
      if (result === "saved") counts.saves += 1;
      else if (result === "superseded") counts.failedSaves += 1;
      if (this.#isOver) break;
      if (result === "saved") this.#confirm();
      else {
        line.abandon(true);
        this.#owner.onSuperseded();
      }
    }
    this.#isSaving = false;
  }

  /** Retries a save until the store replies to any attempt, even one that timed out. Returns undefined if the saver has ended. */
  async #retry(
    client: StoreClient,
    { record, seq }: Save,
    first: StoreAnswer<SaveResult>,
  ): Promise<SaveResult | undefined> {
    const { clock, counts, id } = this.#owner;
    const late = new LateReply<SaveResult>();
    let timeouts = 0;
    const job: StoreJob<SaveResult> = {
      isRetry: true,
      isWanted: () => !this.#isOver && late.reply === undefined,
      bytes: () => bytesOf(record),
      timeoutMs: () => saveTimeoutMs(timeouts, bytesOf(record)),
      send: (request) => {
        this.#line.repeat();
        return client.store.save(id, this.#turn, seq, record, request);
      },
      read: readSave,
    };
    let asked: StoreAnswer<SaveResult> | undefined = first;
    for (let failures = 0; asked !== undefined && "failure" in asked; failures += 1) {
      counts.failedSaves += 1;
      this.#owner.onSaveFailed(asked.failure);
      if (this.#isOver) return undefined;
      if (asked.late !== undefined) timeouts += 1;
      late.expect(asked);
      await late.pause(clock, client.backoffMs(AGAIN_MS, failures));
      if (this.#isOver) return undefined;
      asked = late.reply ?? (await late.or(client.saves.ask(job)));
    }
    return asked?.answer;
  }
}

function bytesOf(record: ObjectRecord | undefined): number {
  return record?.state.length ?? 0;
}
