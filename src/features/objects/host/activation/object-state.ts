import { LimitExceededError } from "../../../../kernel/errors/errors.ts";
import { stateSizerOf } from "../../../../kernel/internal-symbols.ts";
import { inEmptyContext } from "../../../../kernel/user-code.ts";
import type { Value } from "../../../../kernel/values/value.ts";
import type { Key, ObjectRecord } from "../../store.ts";
import type { AnyDefinition } from "../../types.ts";
import type { ActivationHost } from "./activation-host.ts";
import {
  type Answers,
  callsIn,
  findAnswer,
  mayBeForgotten,
  type RememberedCall,
  STARTED_MARKER,
  withAnswer,
} from "./answers.ts";
import { applySchema, type LoadedState } from "./load-state.ts";
import type { MemoryAccount } from "./memory-account.ts";
import { encodeState, isSameState, isViewed, packState, STATE_LIMIT, unpackState } from "./record.ts";
import type { Saver } from "./saver.ts";
import { Immutable, lazyRecord, Snapshot } from "./snapshot.ts";

const NOT_DECODED: unique symbol = Symbol("not decoded");
/** Calls without an `id` remove expired ids at most this often, because that decodes all of them. */
const TRIM_MS = 3_600_000;

type StateHost = Pick<ActivationHost<unknown>, "cluster" | "definition" | "store">;

/** The state that reads see while `record` is the last saved record. */
interface ReadView {
  readonly record: ObjectRecord | undefined;
  readonly snapshot: Snapshot;
  readonly error?: Error | undefined;
  /** True if the snapshot differs from the record, so a read has to wait for a save. */
  readonly isUnsaved?: boolean;
}

/**
 * The state of one activation. Between calls it exists only in encoded form, and each call that uses it decodes its own copy. So a
 * call sees exactly what it would see after a reload: nothing frozen, no reference to anything outside. The encoded
 * state and the remembered answers are views of the latest record. The exception is an `immutableState`, which calls and reads share.
 */
export class ObjectState {
  /** The activation runs this code until it stops, even if its host gets another definition. */
  readonly definition: AnyDefinition;
  /** True if the store had no state when the activation started. */
  readonly isNew: boolean;
  /** True if the state was handed over by a host on which the object was only viewed. */
  readonly wasViewed: boolean;
  /** The digest of the running call's arguments, if it has an `id`. It is saved with the answer. */
  argumentsDigest: number | undefined;
  /** The ids of the failed calls before the running one in its sequence. They are saved with its answer. */
  failedIds: readonly string[] | undefined;
  /** False while the state is the one that `state()` returned. */
  isChanged: boolean;
  isForgotten = false;
  /** The state as of the last commit. */
  committed: Snapshot;
  answers: Answers;
  readonly #host: StateHost;
  readonly #saver: Saver;
  readonly #account: MemoryAccount;
  /** The running call's decoded copy of the state. */
  #value: unknown = NOT_DECODED;
  /** Size of the committed state if it has its own buffer. Zero if it is a view of the latest record. */
  #extraBytes: number;
  /** Estimated size of the committed state, if the latest record encodes it only on demand. */
  #unencodedBytes: number | undefined;
  #trimAtMs = 0;
  #isUnsaved: boolean;
  #schemaError: Error | undefined;
  #readView: ReadView | undefined;
  /** The record that holds the initial state, if it was saved only for a read and no call has used it. */
  #savedForRead: ObjectRecord | undefined;

  constructor(host: StateHost, saver: Saver, account: MemoryAccount, loaded: LoadedState) {
    const { answers, isUnsaved, schemaError, state } = loaded;
    this.definition = loaded.definition;
    this.isNew = saver.saved === undefined;
    this.isChanged = !this.isNew;
    this.wasViewed = isViewed(saver.saved);
    this.#host = host;
    this.#saver = saver;
    this.committed = new Snapshot(state);
    this.#account = account;
    this.#extraBytes = this.isNew || state.buffer !== saver.saved?.state.buffer ? state.length : 0;
    this.answers = answers;
    this.#isUnsaved = isUnsaved;
    this.#schemaError = schemaError;
    this.#readView = {
      record: saver.saved,
      snapshot: this.committed,
      error: this.validationError,
      isUnsaved,
    };
    this.#updateMemory();
  }

  get value(): unknown {
    if (this.#value !== NOT_DECODED) return this.#value;
    // Such a state counts as in use only once the call assigns it.
    if (stateSizerOf(this.definition) !== undefined) return this.committed.readOnly();
    this.#value = this.committed.mutableCopy();
    return this.#value;
  }

  set value(value: unknown) {
    this.#value = value;
  }

  /** True if the host has got another definition since this state was loaded. */
  get isOutdated(): boolean {
    return this.definition !== this.#host.definition;
  }

  /** True if the running call has accessed the state. */
  get isInUse(): boolean {
    return this.#value !== NOT_DECODED;
  }

  /** The schema error of the stored state, until a call repairs it. Undefined for a new object, whose initial state need not fit. */
  get validationError(): Error | undefined {
    return this.isNew ? undefined : this.#schemaError;
  }

  /** True if the object is new, and has had only reads and failed calls. */
  get isUntouched(): boolean {
    const { latest } = this.#saver;
    return isViewed(latest) || ((this.isNew || this.wasViewed) && latest === this.#savedForRead);
  }

  /** True if the state was deleted from the store, or was deleted before it was ever saved. */
  get isDeleted(): boolean {
    return this.isForgotten && this.#saver.saved === undefined;
  }

  /** Discards the decoded copy at the end of a call, along with any uncommitted changes. */
  release(): void {
    this.#value = NOT_DECODED;
    this.argumentsDigest = undefined;
    this.failedIds = undefined;
  }

  /** Returns what the object remembers of a call. A repeat that it may have forgotten counts as started. */
  answerTo(id: string, firstSentMs: number | undefined): RememberedCall | undefined {
    const known = findAnswer(this.answers, id);
    if (known !== undefined || firstSentMs === undefined) return known;
    const { wallMs } = this.#host.cluster.core.clock.now();
    return mayBeForgotten(this.answers, firstSentMs, wallMs) ? [id, STARTED_MARKER] : undefined;
  }

  /**
   * Saves the running call's changes, if there are any.
   *
   * @param answer is stored with the state
   * @param mustSave saves the answer even if nothing has changed
   * @returns true if there was something to save
   * @throws InvalidArgumentError, LimitExceededError if the state cannot be saved; nothing has changed in that case
   */
  commit(alarmMs: number | undefined, answer: RememberedCall | undefined, mustSave: boolean): boolean {
    if (this.isForgotten) return false;
    if (answer === undefined && this.#commitUnencoded(alarmMs)) return true;
    const encoded = this.#encode();
    const changed = encoded === undefined || isSameState(encoded, this.committed) ? undefined : encoded;
    const saves = changed !== undefined || mustSave || alarmMs !== this.#saver.latest?.alarmMs;
    const error = saves ? this.#schemaError : this.validationError;
    if (encoded === undefined && error !== undefined) throw error;
    if (saves) this.#save(alarmMs, answer, changed);
    if (encoded !== undefined) this.#schemaError = undefined;
    this.isChanged ||= changed !== undefined;
    return saves;
  }

  /** Saves that a call has failed. If that is impossible, the next call of its sequence saves it in `failedIds`. */
  saveFailure(failure: RememberedCall): void {
    if (this.isForgotten || this.#schemaError !== undefined) return;
    const { isUntouched } = this;
    // Only a call that takes effect needs them. A client can send any number that fail.
    this.failedIds = undefined;
    try {
      this.#save(this.#saver.latest?.alarmMs, failure);
    } catch (error) {
      if (!(error instanceof LimitExceededError)) throw error;
    }
    // No call has succeeded that a repeat could follow, so the object may still be deleted as unused.
    if (isUntouched) this.#savedForRead = this.#saver.latest;
  }

  /** Saves the state if a reload could give a different one. Used before a call reveals the state to others. */
  ensureSaved(): void {
    this.#savedForRead = undefined;
    if (this.#isUnsaved && !this.isForgotten) this.#save(this.#saver.latest?.alarmMs, undefined);
  }

  /**
   * Deletes the state, even if it fails the schema. @throws if the call's final state, which `self.after` gets, cannot be encoded
   */
  forget(answer?: RememberedCall, remnantOf?: (answers: Answers) => ObjectRecord): void {
    if (this.isInUse) this.committed = new Snapshot(encodeState(this.#value).bytes);
    if (this.isForgotten) return;
    this.isForgotten = true;
    this.answers = this.#answersWith(answer);
    this.#unencodedBytes = undefined;
    this.#saver.remnant = remnantOf?.(this.answers);
    this.#saver.change(undefined);
  }

  /** The last saved state, read-only. @throws InvalidArgumentError if the schema refuses it */
  forReads(): unknown {
    const { latest, saved } = this.#saver;
    if (this.#readView === undefined || this.#readView.record !== saved) {
      if (saved === latest || saved === undefined) return this.committed.readOnly();
      this.#readView = { record: saved, snapshot: new Snapshot(unpackState(saved.state).state) };
    }
    if (this.#readView.error !== undefined) throw this.#readView.error;
    return this.#readView.snapshot.readOnly();
  }

  /** True if `forReads` currently returns a state that is not in the store. */
  get readsUnsaved(): boolean {
    return this.#readView?.isUnsaved === true && this.#readView.record === this.#saver.saved;
  }

  /** Called when a save completes. Releases the previous record. */
  onSaved(): void {
    if (this.#readView?.record !== this.#saver.saved) this.#readView = undefined;
    this.#updateMemory();
  }

  /** Like `ensureSaved`, but for a read or a failed call. `deleteIfEmpty` may delete the saved state again. */
  ensureSavedForRead(): void {
    if (!this.#isUnsaved) return;
    this.ensureSaved();
    if (this.isNew) this.#savedForRead = this.#saver.latest;
  }

  /**
   * Called on stop. Deletes a state that was only read if `state()` reproduces it, so that reading unknown keys cannot fill the
   * store.
   */
  deleteIfUnused(key: Key): Promise<void> | undefined {
    this.#saver.deleteIfEmpty();
    const isOnlyRead = (): boolean =>
      this.#saver.latest !== undefined &&
      (this.#savedForRead === this.#saver.latest ||
        (this.#host.store === undefined && !this.isChanged && this.answers === undefined));
    const compare = async (): Promise<void> => {
      const fresh = await inEmptyContext(() => this.definition.state(key), this.#host.cluster.core.clock);
      const stored = applySchema(this.definition, encodeState(fresh));
      if (isSameState(stored, this.committed) && isOnlyRead() && !this.#saver.isClosed)
        this.#saver.change(undefined);
    };
    // If `state()` fails now, the state stays saved.
    return isOnlyRead() ? compare().catch(() => undefined) : undefined;
  }

  /** Commits an immutable state with a record that encodes it when it is first read. @returns false if it must be encoded now */
  #commitUnencoded(alarmMs: number | undefined): boolean {
    const size = this.isInUse ? stateSizerOf(this.definition)?.(this.#value) : undefined;
    if (size === undefined || size > STATE_LIMIT.bytes || this.answers !== undefined) return false;
    if (!this.#account.admitsUnencoded(size - this.#bytes())) return false;
    this.committed = new Snapshot(new Immutable(this.#value));
    this.#unencodedBytes = size;
    this.#extraBytes = 0;
    this.#isUnsaved = false;
    this.isChanged = true;
    this.#saver.change(lazyRecord(this.definition.version ?? 1, alarmMs, this.committed));
    return true;
  }

  /** Encodes the running call's state and applies the schema. Returns undefined if it is unchanged since the last commit. */
  #encode(): Value | undefined {
    if (!this.isInUse) return undefined;
    const encoded = encodeState(this.#value);
    return isSameState(encoded, this.committed) ? undefined : applySchema(this.definition, encoded);
  }

  #answersWith(answer: RememberedCall | undefined): Answers {
    let answers = this.answers;
    if (answer === undefined && answers === undefined) return undefined;
    const { clock, limits } = this.#host.cluster.core;
    const { wallMs } = clock.now();
    if (answer === undefined && wallMs < this.#trimAtMs) return answers;
    if (answer === undefined) this.#trimAtMs = wallMs + TRIM_MS;
    const known = this.failedIds?.length ? new Set(callsIn(answers).map(([id]) => id)) : undefined;
    for (const id of this.failedIds ?? [])
      if (known?.has(id) === false)
        answers = withAnswer(answers, [id, STARTED_MARKER], undefined, limits.answerBytes, wallMs);
    return withAnswer(answers, answer, this.argumentsDigest, limits.answerBytes, wallMs);
  }

  #save(alarmMs: number | undefined, answer: RememberedCall | undefined, changed?: Value): void {
    const answers = this.#answersWith(answer);
    const isSame = changed === undefined && answers === this.answers && this.#extraBytes === 0;
    // If only the alarm has changed, the bytes are saved again without a copy.
    const state =
      (isSame ? this.#saver.latest?.state : undefined) ?? this.#pack(changed, answers, answer !== undefined);
    this.#isUnsaved = false;
    this.#unencodedBytes = undefined;
    this.#saver.change({ version: this.definition.version ?? 1, alarmMs, state });
    this.#updateMemory();
  }

  /** Makes the bytes of the next record, and points the state and the answers at them. @throws LimitExceededError */
  #pack(changed: Value | undefined, answers: Answers, hasAnswer: boolean): Uint8Array {
    const packed = packState((changed ?? this.committed).bytes, answers);
    // Saving an unchanged state must not fail.
    if (changed !== undefined || hasAnswer) this.#account.checkGrowth(packed.bytes.length - this.#bytes());
    if (changed !== undefined)
      this.committed = new Snapshot(
        stateSizerOf(this.definition) ? new Immutable(this.#value) : packed.state,
      );
    this.committed.bytes = packed.state;
    this.answers = packed.answers;
    this.#extraBytes = 0;
    return packed.bytes;
  }

  #bytes(): number {
    return (this.#unencodedBytes ?? this.#saver.latest?.state.length ?? 0) + this.#extraBytes;
  }

  #updateMemory(): void {
    const { isSaved, saved } = this.#saver;
    // Until the save completes, the last saved record and the one in flight take memory too.
    this.#account.resize(this.#bytes(), isSaved ? 0 : (saved?.state.length ?? 0) + this.#bytes());
  }
}
