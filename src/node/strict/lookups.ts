import { HashTable } from "../../kernel/collections/hash-table.ts";
import { IndeterminateError } from "../../kernel/errors/errors.ts";
import { MalformedError } from "../../kernel/errors/malformed.ts";
import { monotonicNow } from "../../kernel/time/clock.ts";
import { copyWithMeta } from "../../kernel/values/value.ts";
import type { Vote } from "../../lease/requests.ts";
import type { WaitOptions, Waits } from "../../runtime/waiting/waits.ts";
import type { NodeCore } from "../core.ts";
import { type CommandTable, LookupCommand } from "./commands.ts";
import type { LeaseDriver } from "./driver.ts";
import { readHolder } from "./holder.ts";
import { nameOfKey } from "./key.ts";
import type { KnownHolders } from "./known-holders.ts";
import type { StrictHolder } from "./types.ts";

/** This node's own leases, by key. */
interface OwnLeases {
  get(key: string): { readonly token: bigint } | undefined;
}

/** Finds out who holds a strict name, and records that in `KnownHolders`. */
export class HolderLookups implements CommandTable {
  readonly #core: NodeCore;
  readonly #driver: LeaseDriver;
  readonly #known: KnownHolders;
  readonly #own: OwnLeases;
  readonly #pending = new HashTable<number, LookupCommand>();

  constructor(core: NodeCore, driver: LeaseDriver, known: KnownHolders, own: OwnLeases) {
    this.#core = core;
    this.#driver = driver;
    this.#known = known;
    this.#own = own;
  }

  get waits(): Waits {
    return this.#core.waits;
  }

  get size(): number {
    return this.#pending.size;
  }

  get(command: number): LookupCommand | undefined {
    return this.#pending.get(command);
  }

  begin(id: number, key: string, wait: WaitOptions): Promise<StrictHolder | undefined> {
    const command = new LookupCommand(this, id, key, wait);
    this.#pending.set(id, command);
    this.#driver.feedBatched({ kind: "lookup", command: id, name: key, timeoutMs: wait.timeoutMs });
    return command.promise;
  }

  /** @param vote undefined if the name is free */
  onFound(command: number, vote: Vote | undefined): void {
    const pending = this.#pending.get(command);
    if (pending === undefined) return;
    if (vote === undefined) {
      if (this.#own.get(pending.key) === undefined) this.#known.free(pending.key);
      pending.resolve(undefined);
      return;
    }
    const holder = this.learnHolder(pending.key, vote);
    if (holder instanceof Error) pending.reject(holder);
    else pending.resolve(copyWithMeta(holder));
  }

  /** Decodes and records the holder in a vote. */
  learnHolder(key: string, vote: Vote): StrictHolder | IndeterminateError {
    let holder: StrictHolder;
    try {
      holder = readHolder(vote);
    } catch (error) {
      if (!(error instanceof MalformedError)) throw error;
      this.#core.counts.messages.malformed += 1;
      return new IndeterminateError(nameOfKey(key).name, { cause: error });
    }
    const isHeldHere = this.#own.get(key)?.token === holder.token;
    this.#known.record(key, holder, monotonicNow(this.#core.clock), isHeldHere);
    return holder;
  }

  forget(command: number): void {
    this.#pending.delete(command);
  }

  cancel(command: number): void {
    this.#driver.feedBatched({ kind: "cancel", command });
  }

  timeoutError(wait: WaitOptions, command: number): Error {
    return this.#driver.timeoutError(wait, command);
  }
}
