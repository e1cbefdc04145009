import { EMPTY } from "../kernel/collections/appended.ts";
import { getOrCreate } from "../kernel/collections/get-or-create.ts";
import { HashTable } from "../kernel/collections/hash-table.ts";
import type { ExitReason } from "../kernel/exit-reason.ts";
import { type Pid, serialOfPid } from "../kernel/ids.ts";
import { copyString } from "../kernel/validation/text.ts";
import { Value } from "../kernel/values/value.ts";
import { endOfLoser, informLoser } from "./clash/loser.ts";
import type { CommandOf } from "./commands/task.ts";
import { forgetResolver, type NameContext } from "./context.ts";
import type { Command } from "./messages.ts";
import { inheritSuperseded, mergeSuperseded, splitSuperseded } from "./table/causality.ts";
import { type NameEntry, pidOf, toSuccessor } from "./table/name-entry.ts";
import {
  isTombstone,
  type NameEnd,
  type NamePut,
  type SettledClash,
  type Successor,
  type Superseded,
  type SupersededHow,
  TOMBSTONE_SERIAL,
} from "./table/name-ops.ts";
import type { Notice } from "./types.ts";

/** Writes this node's own name entries, for commands, exits and the verdicts of clashes. No other class writes them. */
export class OwnEntries {
  readonly #context: NameContext;
  /** Resolver id of each name that was registered with its own resolver. */
  readonly #resolvers = new HashTable<string, number>();
  /** For each name that arrived by `transfer`, the key of its resolver. */
  readonly #definitions = new HashTable<string, string>();
  /** Names that their holder got by `transfer` or `reregister`. A waiting `register` leaves their metadata alone. */
  readonly #received = new HashTable<string, true>();
  /** How often each name was registered again by its holder. Those callers rely on the registration too, whatever its id has become. */
  readonly #repeats = new HashTable<string, { readonly firstId: number; count: number }>();
  /** Names for which this node has a tombstone. */
  readonly #tombstones = new Set<string>();

  constructor(context: NameContext) {
    this.#context = context;
  }

  get(name: string): NameEntry | undefined {
    const entry = this.#context.table.entryOf(this.#context.node.self, name);
    return entry === undefined || isTombstone(entry) ? undefined : entry;
  }

  resolverOf(name: string): number {
    return this.#resolvers.get(name) ?? 0;
  }

  definitionOf(name: string): string | undefined {
    return this.#definitions.get(name);
  }

  /** Returns the key of the resolver that the name must keep in a transfer, unless that is the scope's. */
  resolverKey({ definition, name }: CommandOf<"transfer">): string | undefined {
    const { log, node } = this.#context;
    return node.resolvers?.keyOf(log.scope, this.resolverOf(name), this.definitionOf(name), definition);
  }

  wasReceived(name: string): boolean {
    return this.#received.has(name);
  }

  /**
   * Writes a new registration. It supersedes the registrations being taken over, as seen by the arbiters and by this node, and
   * everything those superseded. Without a takeover it supersedes no entry that is still visible here: such an entry is either
   * about to be removed, or a clash for the resolver.
   */
  register(
    command: Command,
    pid: Pid,
    meta: Value,
    claim: number,
    superseded: readonly Superseded[],
    former: NameEntry | undefined,
  ): number {
    const { self } = this.#context.node;
    const { name } = command;
    const called = command.kind === "register" ? command.call?.takeover : undefined;
    const moved = command.kind === "transfer" ? former : command.kind === "adopt" ? command : undefined;
    const inherited = this.#context.table.entryOf(self, name)?.supersedes ?? EMPTY;
    const replaced = superseded.length === 0 ? inherited : mergeSuperseded(inherited, superseded, self);
    if (this.#tombstones.size > 0) this.#tombstones.delete(name);
    const { supersedes, ended } = splitSuperseded(this.#context, name, replaced);
    const id = this.#context.log.write({
      kind: "namePut",
      name: copyString(name),
      id: 0,
      serial: serialOfPid(pid),
      meta,
      stamp: called?.stamp ?? this.#context.node.nextStamp(),
      claim,
      supersedes,
      reason: undefined,
      settled: undefined,
      successor: undefined,
      ended,
      was: 0,
      takeover: called?.caller === self || (called ?? moved?.takeover),
    });
    if (former !== undefined && pidOf(former) !== pid) {
      this.#notify(pidOf(former), { kind: "nameTakenOver", name, scope: this.#context.log.scope, by: pid });
    }
    return id;
  }

  noteNewHolder(command: Command, resolver: number): void {
    const { name } = command;
    // The repeated requests applied to the previous registration.
    this.#repeats.delete(name);
    if (command.kind !== "transfer") this.#setResolver(name, resolver);
    else if (this.resolverKey(command) !== undefined) return;
    if ("definition" in command && command.definition !== undefined)
      this.#definitions.set(name, command.definition);
  }

  noteRepeat({ id, name }: NameEntry, resolver: number): void {
    if (resolver !== 0) this.#setResolver(name, resolver);
    getOrCreate(this.#repeats, name, () => ({ firstId: id, count: 0 })).count += 1;
  }

  noteReceived(name: string): void {
    // The entry's copy of the name costs no further memory.
    this.#received.set(this.get(name)?.name ?? name, true);
  }

  /** Records that the caller who got the registration `id` has given up. Returns the entry if no caller relies on it any more. */
  withdrawCaller(name: string, id: number): NameEntry | undefined {
    const entry = this.get(name);
    const repeats = this.#repeats.get(name);
    if (entry === undefined || id < (repeats?.firstId ?? entry.id)) return undefined;
    if (repeats === undefined || repeats.count === 0) return entry;
    repeats.count -= 1;
    return undefined;
  }

  /** Updates a registration's metadata, and returns the entry's log position. Writes nothing if the metadata is unchanged. */
  rewrite(entry: NameEntry, meta: Value): number {
    if (entry.meta.equals(meta)) return entry.sequence;
    return this.#context.log.write({
      ...entry.operation,
      meta,
      ...splitSuperseded(this.#context, entry.name, entry.supersedes),
    });
  }

  release(entry: NameEntry, reason: NameEnd): void {
    this.#setResolver(entry.name, 0);
    this.#end(entry, reason);
  }

  /** Ends an exiting process's entries that supersede others, which may need tombstones. True if any are left for `exit`. */
  prepareExit(pid: Pid, reason: ExitReason): boolean {
    const entries = this.#context.table.entriesOfSerial(this.#context.node.self, serialOfPid(pid));
    let left = 0;
    for (const entry of entries) {
      this.#setResolver(entry.name, 0);
      if (entry.supersedes.length > 0) this.#end(entry, { kind: "ended", reason });
      else left += 1;
    }
    return left > 0;
  }

  /** Called when a name's entries change. Yields if this node's entry was superseded, and drops a tombstone no longer needed. */
  nameTouched(name: string): void {
    const entry = this.get(name);
    if (entry !== undefined) {
      const by = this.#context.table.superseder(entry, name);
      if (by !== undefined) this.#yieldTo(entry, by.entry, by.how);
    } else if (this.#tombstones.has(name)) {
      this.#sweep(name);
    }
  }

  /** Drops the tombstones that have nothing left to supersede, because logs advanced or nodes went down. */
  sweep(): void {
    for (const name of this.#tombstones) this.#sweep(name);
  }

  /** Commits a verdict that keeps this registration. It now supersedes the losers and everything they superseded. */
  commitWinner(
    entry: NameEntry,
    losers: readonly Superseded[],
    meta: Value | undefined,
    settled: SettledClash,
    inherited: readonly Superseded[],
  ): void {
    const { supersedes, ended } = inheritSuperseded(this.#context, entry, inherited);
    this.#context.log.write({
      ...entry.operation,
      meta: meta ?? entry.meta,
      supersedes: [...supersedes, ...losers],
      settled,
      ended,
    });
  }

  /** Commits a verdict that keeps no contender. The entry becomes a tombstone that supersedes all of them. */
  commitKeepNone(
    entry: NameEntry,
    losers: readonly NameEntry[],
    notify: boolean,
    settled: SettledClash,
  ): void {
    const how: SupersededHow = notify ? "clashFreed" : "clashDropped";
    const added = losers.map(({ owner, id }) => ({ owner, id, how }));
    const inherited = losers.flatMap((loser) => loser.supersedes);
    const { supersedes, ended } = inheritSuperseded(this.#context, entry, inherited);
    this.#setResolver(entry.name, 0);
    const reason: NameEnd = {
      kind: "ended",
      reason: { kind: "nameClash", name: entry.name, winner: undefined },
    };
    this.#writeTombstone(entry, { supersedes: [...supersedes, ...added], ended, reason, settled });
    if (notify)
      this.#notify(pidOf(entry), { kind: "nameClash", name: entry.name, scope: this.#context.log.scope });
  }

  /** Removes the entry, or leaves a tombstone if it must still supersede other registrations. */
  #end(entry: NameEntry, reason: NameEnd, successor?: Successor): void {
    const { name } = entry;
    const { supersedes, ended } = splitSuperseded(this.#context, name, entry.supersedes);
    if (supersedes.length > 0) this.#writeTombstone(entry, { supersedes, ended, reason, successor });
    else this.#context.log.write({ kind: "nameDrop", name, reason, successor, ended });
  }

  /**
   * Replaces the entry with a tombstone. 1. n1 holds a name as r; n2 takes it over as x, which supersedes r. 2. n2 releases x. 3.
   * n3 applies x and its release, and only then r. Without a tombstone of x that supersedes r, n3 would revive r.
   */
  #writeTombstone(
    entry: NameEntry,
    left: Pick<NamePut, "supersedes" | "ended" | "reason"> & Partial<Pick<NamePut, "settled" | "successor">>,
  ): void {
    this.#tombstones.add(entry.name);
    this.#context.log.write({
      ...entry.operation,
      serial: TOMBSTONE_SERIAL,
      was: entry.serial || entry.was,
      meta: Value.undefined,
      ...left,
    });
  }

  #sweep(name: string): void {
    const entry = this.#context.table.entryOf(this.#context.node.self, name);
    if (entry === undefined || !isTombstone(entry)) {
      this.#tombstones.delete(name);
    } else if (splitSuperseded(this.#context, name, entry.supersedes).supersedes.length === 0) {
      this.#tombstones.delete(name);
      this.#end(entry, { kind: "released" });
    }
  }

  #yieldTo(entry: NameEntry, by: NameEntry, how: SupersededHow): void {
    const winner = isTombstone(by) ? undefined : pidOf(by);
    this.#setResolver(entry.name, 0);
    this.#end(entry, endOfLoser(entry.name, winner, how), isTombstone(by) ? undefined : toSuccessor(by));
    informLoser(this.#context, pidOf(entry), by, how);
  }

  #setResolver(name: string, resolver: number): void {
    if (resolver === 0 && this.#repeats.size > 0) this.#repeats.delete(name);
    if (resolver === 0 && this.#received.size > 0) this.#received.delete(name);
    if (this.#definitions.size > 0) this.#definitions.delete(name);
    const former = this.#resolvers.get(name) ?? 0;
    if (former === resolver) return;
    forgetResolver(this.#context, former);
    if (resolver === 0) this.#resolvers.delete(name);
    else this.#resolvers.set(name, resolver);
  }

  #notify(pid: Pid, notice: Notice): void {
    this.#context.emit({ kind: "notify", pid, notice });
  }
}
