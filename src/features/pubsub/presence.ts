import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { compareText, type Pid } from "../../kernel/ids.ts";
import { isPlainObject } from "../../kernel/validation/unknown-fields.ts";

/** The metadata of one presence, with a reference that identifies this version of it. Phoenix clients read the same fields. */
export interface PresenceMeta {
  /** Unique across the cluster for each `track` and `update`. Comparing this field is enough to compare presences. */
  readonly phx_ref: string;
  /** After an `update`, the `phx_ref` of the version that this one replaced. */
  readonly phx_ref_prev?: string | undefined;
  readonly [field: string]: unknown;
}

/**
 * Presences by key. A key has one meta for each process that is present under it. The object has no prototype, so keys such as
 * `constructor` do not appear to be present.
 */
export type Presences<Meta = unknown> = Readonly<
  Record<string, { readonly metas: readonly (PresenceMeta & Meta)[] }>
>;

/**
 * An event for a watcher of a topic's presences: first the current state, then diffs. An update is a leave and a join in one
 * diff.
 */
export type PresenceEvent =
  | { readonly kind: "state" | "resync"; readonly presences: Presences }
  | { readonly kind: "diff"; readonly joins: Presences; readonly leaves: Presences };

/** The presence of one process under one key. */
export interface PresenceEntry {
  readonly key: string;
  readonly meta: PresenceMeta;
}

/** Encodes a process's presences in a topic as its member metadata in the topic's group. */
export function toMemberMeta(entries: readonly PresenceEntry[]): unknown {
  return entries.map(({ key, meta }) => {
    const { phx_ref: ref, phx_ref_prev: before, ...fields } = meta;
    return [key, fields, ref, ...(before === undefined ? [] : [before])];
  });
}

/** Decodes member metadata. Returns an empty list if it is malformed, since any process can join the group with any metadata. */
export function fromMemberMeta(meta: unknown): readonly PresenceEntry[] {
  if (!Array.isArray(meta)) return [];
  const entries: PresenceEntry[] = [];
  for (const each of meta as readonly unknown[]) {
    if (!Array.isArray(each)) return [];
    const [key, fields, ref, before] = each as readonly unknown[];
    if (typeof key !== "string" || typeof ref !== "string" || !isPlainObject(fields)) return [];
    entries.push({ key, meta: makeMeta(fields, ref, typeof before === "string" ? before : undefined) });
  }
  return entries;
}

/** Builds a frozen meta. Any `phx_ref` or `phx_ref_prev` in `fields` is ignored. */
export function makeMeta(fields: object, ref: string, before: string | undefined): PresenceMeta {
  const { phx_ref: _ref, phx_ref_prev: _before, ...rest } = fields as Readonly<Record<string, unknown>>;
  return Object.freeze({
    ...rest,
    phx_ref: ref,
    ...(before === undefined ? {} : { phx_ref_prev: before }),
  });
}

type Entries = readonly PresenceEntry[];
const NONE: Entries = [];

/** Where to read a fresh copy of each meta in a diff that may have mutable parts, such as a Date. */
const origins = new WeakMap<PresenceMeta, { readonly process: ProcessPresences; readonly index: number }>();

/** Copies a diff for one reader. A state is built for its reader already. */
export function copyPresenceEvent(event: PresenceEvent): PresenceEvent {
  if (event.kind !== "diff") return event;
  return { kind: "diff", joins: copyPresences(event.joins), leaves: copyPresences(event.leaves) };
}

function copyPresences(shared: Presences): Presences {
  const fresh = new Map<ProcessPresences, Entries>();
  const copyMeta = (meta: PresenceMeta) => {
    const origin = origins.get(meta);
    if (origin === undefined) return meta;
    return getOrCreate(fresh, origin.process, () => origin.process.read())[origin.index]?.meta;
  };
  const copy = Object.create(null);
  for (const key in shared) copy[key] = { metas: shared[key]?.metas.map(copyMeta) };
  return copy;
}

/** The decoded presences of one process in one topic. */
export class ProcessPresences {
  /** For internal lookups and comparisons. Users get the result of `read`. */
  readonly entries: Entries;
  readonly #member: { readonly meta: unknown } | undefined;

  /** @param member the group member; its `meta` getter returns a fresh copy each time if the metadata cannot be frozen */
  constructor(member: { readonly meta: unknown }) {
    const { meta } = member;
    this.entries = fromMemberMeta(meta);
    this.#member = member.meta === meta ? undefined : member;
  }

  /** Returns the entries for one reader, with fresh copies of any mutable parts. */
  read(): Entries {
    return this.#member === undefined ? this.entries : fromMemberMeta(this.#member.meta);
  }

  /** Returns the entries for a diff, which `copyPresenceEvent` copies for each reader. */
  share(): Entries {
    if (this.#member !== undefined)
      for (const [index, { meta }] of this.entries.entries()) origins.set(meta, { process: this, index });
    return this.entries;
  }
}

/** The presences in one topic. Reading or changing a key takes time independent of the number of other keys. */
export class PresenceTable {
  readonly #byPid = new Map<Pid, ProcessPresences>();
  /** Pids by key. Most keys have a single process, which is stored without a Set. */
  readonly #byKey = new Map<string, Pid | Set<Pid>>();
  /** Cache of the sorted pids. Undefined if they must be sorted again. */
  #sortedPids: readonly Pid[] | undefined;

  get isEmpty(): boolean {
    return this.#byPid.size === 0;
  }

  get presences(): Presences {
    this.#sortedPids ??= [...this.#byPid.keys()].sort(compareText);
    return byKey(this.#sortedPids.map((pid) => this.of(pid)?.read() ?? NONE));
  }

  get pids(): Iterable<Pid> {
    return this.#byPid.keys();
  }

  of(pid: Pid): ProcessPresences | undefined {
    return this.#byPid.get(pid);
  }

  /** Returns a key's metas sorted by pid, so that the order is the same on all nodes. */
  metasOf(key: string): readonly PresenceMeta[] {
    const pids = this.#byKey.get(key) ?? [];
    const inOrder = typeof pids === "string" ? [pids] : [...pids].sort(compareText);
    const metas: PresenceMeta[] = [];
    for (const pid of inOrder)
      for (const entry of this.of(pid)?.read() ?? NONE) if (entry.key === key) metas.push(entry.meta);
    return metas;
  }

  /**
   * @param present the process's presences; undefined or empty removes the process
   * @returns the process's previous presences
   */
  set(pid: Pid, present: ProcessPresences | undefined): ProcessPresences | undefined {
    const before = this.#byPid.get(pid);
    for (const { key } of before?.entries ?? NONE) this.#removeKey(key, pid);
    const isPresent = present !== undefined && present.entries.length > 0;
    if (isPresent) this.#byPid.set(pid, present);
    else this.#byPid.delete(pid);
    if (isPresent !== (before !== undefined)) this.#sortedPids = undefined;
    for (const { key } of present?.entries ?? NONE) this.#addKey(key, pid);
    return before;
  }

  #addKey(key: string, pid: Pid): void {
    const pids = this.#byKey.get(key);
    if (pids === undefined) this.#byKey.set(key, pid);
    else if (typeof pids !== "string") pids.add(pid);
    else if (pids !== pid) this.#byKey.set(key, new Set([pids, pid]));
  }

  #removeKey(key: string, pid: Pid): void {
    const pids = this.#byKey.get(key);
    if (pids === undefined) return;
    if (typeof pids !== "string") {
      pids.delete(pid);
      if (pids.size > 0) return;
    }
    this.#byKey.delete(key);
  }
}

/** The changes to a presence table since the last diff was taken. */
export class PresenceChanges {
  /** The previous presences of each process that changed. */
  readonly #before = new Map<Pid, ProcessPresences | undefined>();

  get isEmpty(): boolean {
    return this.#before.size === 0;
  }

  note(pid: Pid, before: ProcessPresences | undefined): void {
    if (!this.#before.has(pid)) this.#before.set(pid, before);
  }

  /** Returns the table as it was before these changes. */
  tableBefore(table: PresenceTable): PresenceTable {
    if (this.isEmpty) return table;
    const before = new PresenceTable();
    for (const pid of table.pids) before.set(pid, table.of(pid));
    for (const [pid, present] of this.#before) before.set(pid, present);
    return before;
  }

  /** Returns the diff and clears the changes. Returns undefined if they cancel out. */
  takeDiff(table: PresenceTable): { readonly joins: Presences; readonly leaves: Presences } | undefined {
    const changed = [...this.#before].sort(([left], [right]) => compareText(left, right));
    this.#before.clear();
    const joins = changed.map(([pid, before]) => without(table.of(pid), before));
    const leaves = changed.map(([pid, before]) => without(before, table.of(pid)));
    const isEmpty = [...joins, ...leaves].every((entries) => entries.length === 0);
    return isEmpty ? undefined : { joins: byKey(joins), leaves: byKey(leaves) };
  }
}

/** @param inOrder each process's entries, in the order in which their metas should appear under a key */
export function byKey(inOrder: readonly Entries[]): Presences {
  const found: Record<string, { readonly metas: PresenceMeta[] }> = Object.create(null);
  for (const entries of inOrder) {
    for (const { key, meta } of entries) {
      const known = found[key];
      if (known === undefined) found[key] = { metas: [meta] };
      else known.metas.push(meta);
    }
  }
  return found;
}

function without(present: ProcessPresences | undefined, others: ProcessPresences | undefined): Entries {
  if (present === undefined) return NONE;
  if (others === undefined) return present.share();
  const refs = new Set(others.entries.map(({ meta }) => meta.phx_ref));
  return present.share().filter(({ meta }) => !refs.has(meta.phx_ref));
}
