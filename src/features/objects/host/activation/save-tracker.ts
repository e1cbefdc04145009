import { appended } from "../../../../kernel/collections/appended.ts";
import type { Outcome } from "../../../../kernel/errors/errors.ts";
import type { ObjectRecord } from "../../store.ts";

export interface Save {
  readonly seq: number;
  readonly record: ObjectRecord | undefined;
}

interface Waiter {
  /** The version that must be saved before this waiter continues. */
  readonly version: number;
  readonly saved: () => void;
  readonly failed: (outcome: Outcome) => void;
}

/**
 * Tracks which changes of one activation are saved, and holds back replies and effects until their changes are. One save is in
 * flight at a time, and the next one includes all changes since. This class is synchronous: `Saver` talks to the store.
 */
export class SaveTracker {
  /** The record after the last change, and the last one that the store confirmed. Only the latter may be revealed to others. */
  latest: ObjectRecord | undefined;
  saved: ObjectRecord | undefined;
  /** The number of the last save that the store confirmed, or 0. */
  savedSeq = 0;
  /** True if no more saves will be made. */
  isClosed = false;
  #version = 0;
  #savedVersion = 0;
  #inFlight: { readonly save: Save; readonly version: number; tries: number } | undefined;
  #waiting: Waiter[] | undefined;

  constructor(record: ObjectRecord | undefined) {
    this.latest = record;
    this.saved = record;
  }

  get isSaved(): boolean {
    return this.#savedVersion === this.#version;
  }

  /** Number of callbacks waiting for a save. */
  get waiting(): number {
    return this.#waiting?.length ?? 0;
  }

  /** True if the record was ever changed, whether or not the change has been saved. */
  get hasChanged(): boolean {
    return this.#version > 0;
  }

  change(record: ObjectRecord | undefined): void {
    this.latest = record;
    this.#version += 1;
  }

  /** Calls `saved` once all changes so far are in the store, immediately if they already are. Callbacks run in order. */
  whenSaved(saved: () => void, failed: (outcome: Outcome) => void): void {
    if (this.isSaved) saved();
    else if (this.isClosed) failed("unsaved");
    else this.#waiting = appended(this.#waiting, { version: this.#version, saved, failed });
  }

  /** Returns the next save to send to the store. Undefined if nothing has changed or a save is in flight. */
  begin(): Save | undefined {
    if (this.#inFlight !== undefined || this.isSaved || this.isClosed) return undefined;
    const save = { seq: this.savedSeq + 1, record: this.latest };
    this.#inFlight = { save, version: this.#version, tries: 1 };
    return save;
  }

  /** Records that the save in flight is being resent unchanged. The store did not confirm it, but may have applied it. */
  recordRetry(): void {
    if (this.#inFlight === undefined) return;
    this.#inFlight.tries += 1;
  }

  /** Records that the store confirmed the save in flight, and runs the callbacks that were waiting for it. */
  confirm(): void {
    if (this.#inFlight === undefined) return;
    const { save, version } = this.#inFlight;
    this.#inFlight = undefined;
    this.saved = save.record;
    this.savedSeq = save.seq;
    this.#savedVersion = version;
    const ready = this.#waiting ?? [];
    const first = ready.findIndex((waiting) => waiting.version > version);
    this.#waiting = first === -1 ? undefined : ready.splice(first);
    for (const { saved } of ready) saved();
  }

  /**
   * Stops saving and fails all waiters, because a later owner has the object or the activation has stopped.
   *
   * @param isRefused the store rejected the save in flight. This proves that it was not applied only on the first attempt: an
   * earlier attempt may have arrived, and been read by the later owner
   */
  abandon(isRefused: boolean): void {
    const inFlight = this.#inFlight;
    this.#inFlight = undefined;
    this.isClosed = true;
    const isCertain = isRefused && inFlight?.tries === 1;
    for (const { failed, version } of this.#waiting?.splice(0) ?? []) {
      const wasSent = inFlight !== undefined && version <= inFlight.version;
      failed(wasSent && !isCertain ? "unknown" : "unsaved");
    }
  }
}
