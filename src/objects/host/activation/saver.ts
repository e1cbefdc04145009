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

/** How long until a save that failed is tried again, at first and at last. */
const AGAIN_MS = { first: 50, last: 5_000 } as const;

type SaveResult = "saved" | "superseded";

/** Whose changes are saved. */
export interface SaverOwner {
  readonly id: ObjectId;
  readonly clock: Clock;
  readonly counts: ObjectCounts;
  /** Undefined: what is changed is saved at once, in memory. */
  readonly store: StoreClient | undefined;
  /** A save is through, and what waited for it has gone on. */
  onSaved(): void;
  /** A later owner has the object: nothing can be saved any more. */
  onSuperseded(): void;
  /** A try has failed, and there will be another. */
  onSaveFailed(error: unknown): void;
}

/** What was waited for is not in the state, or may not be. */
export class NotSavedError extends Error {
  constructor(readonly outcome: Outcome) {
    super("The state of the object was not saved.");
  }
}

/** Brings the changes of one activation to its store, and lets go what waits for that. */
export class Saver {
  readonly #owner: SaverOwner;
  readonly #turn: bigint;
  readonly #line: SaveLine;
  #isOver = false;
  #isSaving = false;
  /** The first try of a save, until it is sent. It takes all changes until then. */
  #queued: StoreJob<SaveResult> | undefined;
  /** When the last caller gives up, on the monotonic clock. */
  #awaitedUntilMs = 0;

  constructor(owner: SaverOwner, { record, turn }: Claimed) {
    this.#owner = owner;
    this.#turn = turn;
    this.#line = new SaveLine(record);
  }

  /** After the last change. */
  get latest(): ObjectRecord | undefined {
    return this.#line.latest;
  }

  /** All that anybody else may be told of. */
  get saved(): ObjectRecord | undefined {
    return this.#line.saved;
  }

  get isSaved(): boolean {
    return this.#line.isSaved;
  }

  /** Nothing more will be saved. */
  get isOver(): boolean {
    return this.#line.isOver;
  }

  /** How many wait for a save. */
  get waiting(): number {
    return this.#line.waiting;
  }

  /** Set while a save waits in the store's queue that the next change would share. */
  get place(): number | undefined {
    return this.#queued?.place;
  }

  /** A call has come whose caller waits until then. */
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

  /** Runs `saved` when all changes until now are in the store: at once, if they are. */
  whenSaved(saved: () => void, failed: (outcome: Outcome) => void): void {
    this.#line.whenSaved(saved, failed);
  }

  /** The same as a promise. @throws NotSavedError */
  allSaved(): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#line.whenSaved(resolve, (outcome) => reject(new NotSavedError(outcome)));
    });
  }

  /** An object without a state need not stay in the store, which has noted who took it over. */
  tidy(): void {
    if (this.#owner.store !== undefined && this.saved === undefined && !this.#line.hasChanged)
      this.change(undefined);
  }

  /** Nothing is saved from here on. Who waits is told so. */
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
        // A change that no caller waited for, such as that of an alarm, keeps its place.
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

  /** Repeats a save until the store replies to any of its tries, also one that has timed out. Undefined: the saver has ended. */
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
