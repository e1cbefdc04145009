import { monotonicNow } from "../../kernel/clock.ts";
import { CallFailedError, InvalidArgumentError, messageOf } from "../../kernel/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import { quote } from "../../kernel/quote.ts";
import { checkFunction, checkMethodOptions, keysOf, toWaitOptions } from "../../runtime/option-checks.ts";
import type { WaitingOptions } from "../../runtime/types.ts";
import type { Cluster } from "../cluster.ts";
import { checkKey, SHARDS, shardOf } from "../shards.ts";
import type { Key, KeyPage, KeyQuery, ObjectRecord } from "../store.ts";
import { HostLink, type RequestLimits } from "./host-link.ts";
import { importLines } from "./import.ts";
import { formatLine, savedStateOf } from "./line.ts";
import type { ChangeResult } from "./protocol.ts";
import type {
  SavedState,
  StateExportOptions,
  StateImportOptions,
  StateImportResult,
  StateLines,
  StateListOptions,
  States,
} from "./types.ts";

/** Long enough for an object to finish its running call, `onStop` and its last save. */
const REQUEST_MS = 30_000;
const PAGE_KEYS = { byDefault: 100, max: 1_000 } as const;
/** A page is returned after this long even if it is not full, as when few keys have the prefix. */
const FILL_MS = 1_000;
const MAX_SHARDS_AT_ONCE = 64;
/** An export reads this many states at once, and fewer after it has met large ones. */
const EXPORT_WINDOW = { states: 32, bytes: 16 * 1_048_576 } as const;

const WAITING = { timeoutMs: true, signal: true } as const;
const OPTIONS = {
  list: keysOf<StateListOptions>({ ...WAITING, prefix: true, after: true, limit: true }),
  get: keysOf<WaitingOptions>(WAITING),
  delete: keysOf<WaitingOptions>(WAITING),
  export: keysOf<StateExportOptions>({ ...WAITING, prefix: true }),
  import: keysOf<StateImportOptions>({ ...WAITING, overwrite: true, onProgress: true }),
};

/** Where a listing continues: the shard, which is 0 for a type with a store, and the cursor of the store or shard. */
type Position = readonly [shard: number, after?: string | undefined];

/** Implements `node.states()`. */
export class TypeStates implements States {
  readonly #cluster: Cluster;
  readonly #type: string;
  readonly #link: HostLink;

  constructor(cluster: Cluster, type: string, ownerOf: (shard: number) => Pid | undefined) {
    this.#cluster = cluster;
    this.#type = type;
    this.#link = new HostLink(cluster, type, ownerOf);
  }

  async list(options?: StateListOptions): Promise<KeyPage> {
    const limits = limitsOf("list", options);
    const { after, limit = PAGE_KEYS.byDefault, prefix } = options ?? {};
    if (!(Number.isInteger(limit) && limit >= 1 && limit <= PAGE_KEYS.max))
      throw new InvalidArgumentError("limit", limit, `a whole number from 1 to ${PAGE_KEYS.max}`);
    const query = { prefix: checkPrefix(prefix), after, limit };
    return this.#page(query, this.#link.describe(false).isStored, limits);
  }

  async get(key: Key, options?: WaitingOptions): Promise<SavedState | undefined> {
    const limits = limitsOf("get", options);
    const record = await this.#read(checkKey(key), this.#link.describe(false).isStored, limits);
    return record && savedStateOf(key, record);
  }

  async delete(key: Key, options?: WaitingOptions): Promise<boolean> {
    const limits = limitsOf("delete", options);
    checkKey(key);
    this.#link.describe(false);
    return (await this.#change(key, undefined, true, limits)) === "changed";
  }

  async *export(options?: StateExportOptions): AsyncGenerator<string, void, undefined> {
    const limits = limitsOf("export", options);
    const prefix = checkPrefix(options?.prefix);
    const { isStored } = this.#link.describe(false);
    const unreadable = new UnreadableStates();
    let width = 1;
    let after: string | undefined;
    do {
      const page = await this.#page({ prefix, after, limit: PAGE_KEYS.max }, isStored, limits);
      for (const reason of page.unreadable ?? []) unreadable.add(reason);
      for (const rest = [...page.keys]; rest.length > 0; ) {
        const keys = rest.splice(0, width);
        const records = await Promise.all(
          keys.map((key) => this.#readForExport(key, isStored, limits, unreadable)),
        );
        const largest = Math.max(1, ...records.map((record) => record?.state.length ?? 0));
        width = Math.min(2 * width, EXPORT_WINDOW.states, Math.ceil(EXPORT_WINDOW.bytes / largest));
        for (const [index, key] of keys.entries()) {
          const record = records[index];
          // Without a record, the object was deleted after it was listed.
          const line = record && unreadable.skip(key, () => formatLine(key, record));
          if (line !== undefined) yield line;
        }
      }
      after = page.next;
    } while (after !== undefined);
    unreadable.throwIfAny();
  }

  async import(lines: StateLines, options?: StateImportOptions): Promise<StateImportResult> {
    const limits = limitsOf("import", options);
    const { onProgress = () => undefined, overwrite = false } = options ?? {};
    if (typeof overwrite !== "boolean")
      throw new InvalidArgumentError("overwrite", overwrite, "true or false");
    return importLines(lines, {
      ...this.#link.describe(true),
      type: this.#type,
      signal: limits.signal,
      onProgress: checkFunction(onProgress, "onProgress", "a function"),
      save: (key, record) => this.#change(key, record, overwrite, limits),
    });
  }

  async #page(
    { after, limit, prefix }: KeyQuery,
    isStored: boolean,
    limits: RequestLimits,
  ): Promise<KeyPage> {
    const { clock } = this.#cluster;
    const endsAtMs = monotonicNow(clock) + FILL_MS;
    const shards = isStored ? 1 : SHARDS;
    const operation = `Listing the states of ${quote(this.#type)}`;
    const keys: Key[] = [];
    const unreadable: string[] = [];
    let [shard, cursor] = after === undefined ? [0] : positionOf(after, shards);
    let width = 1;
    do {
      const room = limit - keys.length;
      const pages = Array.from({ length: Math.min(width, shards - shard) }, (_, index) => {
        const query = { prefix, after: index === 0 ? cursor : undefined, limit: room };
        if (isStored) return this.#link.ask({ kind: "list", query }, undefined, operation, limits);
        return this.#link.ask(
          { kind: "list", query, shard: shard + index },
          shard + index,
          operation,
          limits,
        );
      });
      width = Math.min(2 * width, MAX_SHARDS_AT_ONCE);
      for (const page of (await Promise.all(pages)) as KeyPage[]) {
        if (keys.length + page.keys.length > limit) {
          width = 1;
          break;
        }
        keys.push(...page.keys);
        unreadable.push(...(page.unreadable ?? []));
        cursor = page.next;
        if (cursor !== undefined) break;
        shard += 1;
      }
    } while (shard < shards && keys.length < limit && monotonicNow(clock) < endsAtMs);
    return {
      keys,
      ...(shard < shards && { next: Buffer.from(`${shard},${cursor ?? ""}`).toString("base64url") }),
      ...(unreadable.length > 0 && { unreadable }),
    };
  }

  async #read(key: Key, isStored: boolean, limits: RequestLimits): Promise<ObjectRecord | undefined> {
    const shard = isStored ? undefined : shardOf(this.#type, key);
    const operation = `Reading the state of ${this.#type}(${quote(key)})`;
    return (await this.#link.ask({ kind: "read", key }, shard, operation, limits)) as
      | ObjectRecord
      | undefined;
  }

  async #readForExport(
    key: Key,
    isStored: boolean,
    limits: RequestLimits,
    unreadable: UnreadableStates,
  ): Promise<ObjectRecord | undefined> {
    try {
      return await this.#read(key, isStored, limits);
    } catch (error) {
      if (!(error instanceof CallFailedError)) throw error;
      unreadable.addFailure(error);
      return undefined;
    }
  }

  async #change(
    key: Key,
    record: ObjectRecord | undefined,
    overwrite: boolean,
    limits: RequestLimits,
  ): Promise<ChangeResult> {
    const operation = `${record === undefined ? "Deleting" : "Saving"} the state of ${this.#type}(${quote(key)})`;
    const request = { kind: "change", key, record, overwrite } as const;
    return (await this.#link.ask(request, shardOf(this.#type, key), operation, limits)) as ChangeResult;
  }
}

/** More failed reads than this mean that the store is down, not that single objects are damaged. */
const MAX_FAILED_READS = 20;
const MAX_REASONS = 5;

/** Collects what an export had to leave out, so that one damaged object does not prevent the backup of the others. */
class UnreadableStates {
  readonly #reasons: string[] = [];
  #count = 0;
  #failures = 0;

  add(reason: string): void {
    this.#count += 1;
    if (this.#reasons.length < MAX_REASONS) this.#reasons.push(reason);
  }

  addFailure(error: Error): void {
    this.#failures += 1;
    if (this.#failures > MAX_FAILED_READS) throw error;
    this.add(error.message);
  }

  skip(key: Key, format: () => string): string | undefined {
    try {
      return format();
    } catch (error) {
      this.add(`Key ${quote(key)}: ${messageOf(error)}`);
      return undefined;
    }
  }

  throwIfAny(): void {
    if (this.#count === 0) return;
    const what = this.#count === 1 ? "1 state" : `${this.#count} states`;
    throw new Error(`The export is incomplete: ${what} could not be read. ${this.#reasons.join(" ")}`);
  }
}

function limitsOf(method: keyof typeof OPTIONS, options: WaitingOptions | undefined): RequestLimits {
  return toWaitOptions(method, checkMethodOptions(options, method, OPTIONS[method]), REQUEST_MS);
}

function checkPrefix(prefix: unknown = ""): string {
  if (typeof prefix === "string" && prefix.isWellFormed()) return prefix;
  throw new InvalidArgumentError("prefix", prefix, "a string (valid Unicode)");
}

function positionOf(after: unknown, shards: number): Position {
  const text = typeof after === "string" ? Buffer.from(after, "base64url").toString() : "";
  const [, shard, cursor] = /^(\d+),(.*)$/s.exec(text) ?? [];
  if (Number(shard) < shards) return [Number(shard), cursor || undefined];
  throw new InvalidArgumentError("after", after, "`next` of the previous page");
}
