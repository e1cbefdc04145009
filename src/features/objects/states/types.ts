import type { WaitingOptions } from "../../../runtime/types.ts";
import type { Key, KeyPage } from "../store.ts";

/** The saved state of one object. */
export interface SavedState {
  readonly key: Key;
  /** The `version` of the definition that wrote the state. The state is not upgraded, and not checked against a schema. */
  readonly version: number;
  /** When the object's alarm is due, in milliseconds since 1970. */
  readonly alarmMs?: number;
  readonly state: unknown;
}

/** The options of `states.list`. */
export interface StateListOptions extends WaitingOptions {
  /** Only keys that start with this. Of an array key, the first string counts. */
  readonly prefix?: string | undefined;
  /** `next` of the previous page. */
  readonly after?: string | undefined;
  /** The most keys on the page, from 1 to 1,000. Default: 100. */
  readonly limit?: number | undefined;
}

/** The options of `states.export`. By default, it exports all states. */
export interface StateExportOptions extends WaitingOptions {
  /** Only keys that start with this. Of an array key, the first string counts. */
  readonly prefix?: string | undefined;
  /** Only this object, if it has a state. Not together with `prefix`. */
  readonly key?: Key | undefined;
}

/** The options of `states.import`. */
export interface StateImportOptions extends WaitingOptions {
  /** Replaces the states that objects already have. Default: false. */
  readonly overwrite?: boolean | undefined;
  /** Accepts lines that name another type. Default: false. */
  readonly anyType?: boolean | undefined;
  /** The most input to keep in the temporary file. Default: 1 TiB. */
  readonly inputBytes?: number | undefined;
  /** Called after each state. `total` is undefined while the lines are being checked. */
  readonly onProgress?: ((done: number, total: number | undefined) => void) | undefined;
}

/** The result of `states.import`. */
export interface StateImportResult {
  /** Objects whose state was saved. */
  readonly imported: number;
  /** Objects that already had exactly this state, version and alarm. */
  readonly unchanged: number;
  /** Objects that kept a different state, because `overwrite` was not set. */
  readonly skipped: number;
}

/** JSON Lines or indented JSON objects, whole or in chunks of any size, such as a file's read stream or the result of `export()`. */
export type StateLines =
  | string
  | Uint8Array
  | Iterable<string | Uint8Array>
  | AsyncIterable<string | Uint8Array>;

/**
 * The saved states of one object type, through the nodes that host it. `list`, `get` and `export` start no object and change
 * nothing. `timeoutMs` (default: 30,000) applies to each request to a host, not to a whole export or import.
 *
 * All methods throw `NotHostedError` if no node hosts the type, `NotSupportedError` if its store or a host cannot do it, and
 * `CallFailedError` if the store fails. Without a store, a listing or export throws `NodeDownError` if a host is lost meanwhile.
 */
export interface States {
  /** Returns a page of the keys that have a state, in no particular order. A page may be short or empty although it has `next`. */
  list(options?: StateListOptions): Promise<KeyPage>;
  /** Returns undefined if the object has no state. */
  get(key: Key, options?: WaitingOptions): Promise<SavedState | undefined>;
  /**
   * Deletes an object's state and alarm. A running object first finishes the calls in its queue, and stops.
   *
   * @returns false if it had no state
   */
  delete(key: Key, options?: WaitingOptions): Promise<boolean>;
  /**
   * Yields one line of JSON for each state, with its line break. After the last line, it throws if any state was unreadable.
   * Whitespace marks the first and last line, by which `import` refuses an export that did not finish. To import a selection of the
   * lines, remove it with `JSON.stringify(JSON.parse(line))`.
   */
  export(options?: StateExportOptions): AsyncGenerator<string, void, undefined>;
  /**
   * Checks all lines, then saves their states. Large input is kept in a temporary file meanwhile; if that fails, 128 MiB fit in
   * memory. Bytes may be UTF-8 or UTF-16. A huge bigint or regular expression blocks the event loop, as it does in an export.
   *
   * @throws InvalidArgumentError naming the first bad line, or for an export that did not finish; nothing has changed then
   * @throws LimitExceededError if there is no room for the input; nothing has changed then
   */
  import(lines: StateLines, options?: StateImportOptions): Promise<StateImportResult>;
}
