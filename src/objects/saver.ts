import { type Clock, pause } from "../kernel/clock.ts";
import type { Outcome } from "../kernel/errors.ts";
import { doubled } from "../kernel/random.ts";
import { askStore, type StoreAnswer, saveTimeoutMs } from "./ask-store.ts";
import type { ObjectCounts } from "./counts.ts";
import { type Save, SaveLine } from "./save-line.ts";
import type { Claimed, ObjectId, ObjectRecord, ObjectStore } from "./store.ts";
import { readSave } from "./store-replies.ts";

/** How long until a save that failed is tried again, at first and at last. */
const AGAIN_MS = { first: 50, last: 5_000 } as const;

type SaveResult = "saved" | "superseded";

/** Whose changes are saved. */
export interface SaverOwner {
  readonly id: ObjectId;
  readonly clock: Clock;
  readonly counts: ObjectCounts;
  /** Undefined: what is changed is saved at once, in memory. */
  readonly store: ObjectStore | undefined;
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
    if (this.#owner.store !== undefined && this.saved === undefined && !this.#line.hasSaved)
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
  async #saveAll(store: ObjectStore): Promise<void> {
    const { counts } = this.#owner;
    for (let save = this.#line.begin(); save !== undefined && !this.#isOver; save = this.#line.begin()) {
      const first = await this.#try(store, save, 0);
      const result = "answer" in first ? first.answer : await this.#retry(store, save, first);
      if (result === "saved") counts.saves += 1;
      else if (result === "superseded") counts.failedSaves += 1;
      if (this.#isOver) break;
      if (result === "saved") this.#confirm();
      else {
        this.#line.abandon(true);
        this.#owner.onSuperseded();
      }
    }
    this.#isSaving = false;
  }

  /** Repeats a save until the store replies to any of its tries, also one that has timed out. Undefined: the saver has ended. */
  async #retry(
    store: ObjectStore,
    save: Save,
    first: StoreAnswer<SaveResult>,
  ): Promise<SaveResult | undefined> {
    const { clock, counts } = this.#owner;
    let asked = first;
    let timeouts = 0;
    let late: StoreAnswer<SaveResult> | undefined;
    let onLate: ((answered: StoreAnswer<SaveResult>) => void) | undefined;
    const orLate = <T>(work: Promise<T>): Promise<T | StoreAnswer<SaveResult>> =>
      new Promise((resolve) => {
        onLate = resolve;
        void work.then(resolve);
      });
    for (let failures = 0; "failure" in asked; failures += 1) {
      counts.failedSaves += 1;
      this.#owner.onSaveFailed(asked.failure);
      if (this.#isOver) return undefined;
      if (asked.late !== undefined) timeouts += 1;
      void asked.late?.then((answered) => {
        late ??= answered;
        onLate?.(answered);
      });
      if (late === undefined) await orLate(pause(clock, doubled(AGAIN_MS, failures)));
      if (this.#isOver) return undefined;
      if (late === undefined) this.#line.repeat();
      asked = late ?? (await orLate(this.#try(store, save, timeouts)));
    }
    return asked.answer;
  }

  #try(store: ObjectStore, { record, seq }: Save, timeouts: number): Promise<StoreAnswer<SaveResult>> {
    const { clock, id } = this.#owner;
    const timeoutMs = saveTimeoutMs(timeouts, record?.state.length ?? 0);
    return askStore(
      clock,
      timeoutMs,
      (request) => store.save(id, this.#turn, seq, record, request),
      readSave,
    );
  }
}
