import type { Outcome } from "../../../kernel/errors.ts";
import type { ObjectRecord } from "../../store.ts";

export interface Save {
  readonly seq: number;
  readonly record: ObjectRecord | undefined;
}

interface Waiting {
  /** It may go on when this version is saved. */
  readonly version: number;
  readonly saved: () => void;
  readonly failed: (outcome: Outcome) => void;
}

/**
 * What one activation has saved, and what has to wait for that: answers and effects leave only when all that they tell of is safe.
 * One save is under way at a time, and the next one takes all changes since. Synchronous: whoever owns it talks to the store.
 */
export class SaveLine {
  /** After the last change, and in the store: all that anybody else may be told of. */
  latest: ObjectRecord | undefined;
  saved: ObjectRecord | undefined;
  #version = 0;
  #savedVersion = 0;
  #seq = 0;
  #underWay: { readonly save: Save; readonly version: number; tries: number } | undefined;
  #waiting: Waiting[] = [];
  #isOver = false;

  constructor(record: ObjectRecord | undefined) {
    this.latest = record;
    this.saved = record;
  }

  get isSaved(): boolean {
    return this.#savedVersion === this.#version;
  }

  /** Nothing more will be saved. */
  get isOver(): boolean {
    return this.#isOver;
  }

  /** How many wait for a save. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /** Whether anything was ever changed: it is saved, or may be, or waits to be sent. */
  get hasChanged(): boolean {
    return this.#version > 0;
  }

  change(record: ObjectRecord | undefined): void {
    this.latest = record;
    this.#version += 1;
  }

  /** Runs `saved` when all changes until now are in the store: at once, if they are. Those who wait go on in order. */
  whenSaved(saved: () => void, failed: (outcome: Outcome) => void): void {
    if (this.isSaved) saved();
    else if (this.#isOver) failed("unsaved");
    else this.#waiting.push({ version: this.#version, saved, failed });
  }

  /** What to send to the store now. Undefined: nothing has changed, or a save is under way. */
  begin(): Save | undefined {
    if (this.#underWay !== undefined || this.isSaved || this.#isOver) return undefined;
    this.#seq += 1;
    const save = { seq: this.#seq, record: this.latest };
    this.#underWay = { save, version: this.#version, tries: 1 };
    return save;
  }

  /** The store did not say what became of the save. It is sent once more, as it was: the store may have it. */
  repeat(): void {
    if (this.#underWay === undefined) return;
    this.#underWay.tries += 1;
  }

  /** The store has it. */
  confirm(): void {
    if (this.#underWay === undefined) return;
    const { save, version } = this.#underWay;
    this.#underWay = undefined;
    this.saved = save.record;
    this.#savedVersion = version;
    const first = this.#waiting.findIndex((waiting) => waiting.version > version);
    const ready = this.#waiting.splice(0, first === -1 ? this.#waiting.length : first);
    for (const { saved } of ready) saved();
  }

  /**
   * Nothing more will be saved: a later owner has the object, or the store has not answered for too long.
   *
   * @param isRefused the store said that the save under way is not in the state. That only counts for its first try: an earlier one
   *   may have arrived, and been read by the later owner
   */
  abandon(isRefused: boolean): void {
    const underWay = this.#underWay;
    this.#underWay = undefined;
    this.#isOver = true;
    const isCertain = isRefused && underWay?.tries === 1;
    for (const { failed, version } of this.#waiting.splice(0)) {
      const wasSent = underWay !== undefined && version <= underWay.version;
      failed(wasSent && !isCertain ? "unknown" : "unsaved");
    }
  }
}
