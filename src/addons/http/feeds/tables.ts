import type {
  GroupEvent,
  Member,
  NameEvent,
  NodeEvent,
  NodeView,
  Registration,
  StrictHolder,
  StrictNameEvent,
} from "../../../index.ts";
import { lockNameOf, permitOf } from "../../../kernel/permit-names.ts";
import { toJson } from "../../web/json.ts";
import type { LockRow } from "../../web/lock-rows.ts";
import type { Internals } from "../sessions/internals.ts";
import type { Row, TableFeed } from "./feed.ts";
import { type Page, PagedMap, type PageQuery } from "./paged-map.ts";

/*
 * Copies of the node's tables, built from its watch events. They are updated together with the feeds, so that a snapshot is
 * consistent with the changes that follow it. Row values are shared with the node's own tables.
 */

/** One event of the timeline. */
export interface TimelineEvent {
  readonly event: string;
  readonly key: string;
  readonly data: Readonly<Record<string, unknown>>;
}

/** Created once per change and shared by all snapshots, because thousands of clients may reconnect at once after a restart. */
class TableRow<T> implements Row {
  readonly key: string;
  readonly value: T;
  readonly #format: RowFormatter<T>;

  constructor(key: string, value: T, format: RowFormatter<T>) {
    this.key = key;
    this.value = value;
    this.#format = format;
  }

  text(): string {
    return JSON.stringify(this.#format(this.key, this.value));
  }
}

type RowFormatter<T> = (key: string, value: T) => unknown;

export type EmitToTimeline = (timelineName: TimelineEvent) => void;

/** Emits a change to the table's feed and to the timeline. */
function emitChange(feed: TableFeed, emit: EmitToTimeline, { event, key, data }: TimelineEvent): void {
  feed.append({ key, event, text: JSON.stringify(data) });
  emit({ event, key, data });
}

class Table<T> {
  protected readonly byKey = new PagedMap<TableRow<T>>();
  readonly #format: RowFormatter<T>;

  constructor(format: RowFormatter<T>) {
    this.#format = format;
  }

  get size(): number {
    return this.byKey.size;
  }

  rows(): Iterable<TableRow<T>> {
    return this.byKey.values();
  }

  page(query: PageQuery): Page<readonly [key: string, row: TableRow<T>]> {
    return this.byKey.page(query);
  }

  protected put(key: string, value: T): void {
    this.byKey.set(key, new TableRow(key, value, this.#format));
  }

  protected replace(values: Iterable<readonly [key: string, value: T]>, feed: TableFeed): void {
    this.byKey.clear();
    for (const [key, value] of values) this.put(key, value);
    feed.restart();
  }
}

export function registrationJson({ meta, name, node, pid }: Registration) {
  return { name, pid, node, meta: toJson(meta) };
}

export function holderJson(name: string, { meta, node, pid, token }: StrictHolder) {
  return { name, pid, node, token: token.toString(), meta: toJson(meta) };
}

export function nodeJson({ id, name, scopes, state }: NodeView) {
  return { id, name, state, scopes: [...scopes] };
}

export class NamesTable extends Table<Registration> {
  constructor() {
    super((_name, registration) => registrationJson(registration));
  }

  apply(event: NameEvent, feed: TableFeed, emit: EmitToTimeline): void {
    switch (event.kind) {
      case "state":
      case "resync": {
        const { registrations } = event;
        this.replace(
          registrations.map((registration) => [registration.name, registration]),
          feed,
        );
        return;
      }
      case "registered":
      case "updated": {
        const { kind, registration } = event;
        const { name } = registration;
        this.put(name, registration);
        emitChange(feed, emit, { event: kind, key: name, data: registrationJson(registration) });
        return;
      }
      case "unregistered": {
        const { name, node, pid } = event.registration;
        this.byKey.delete(name);
        const data = { name, pid, node, reason: toJson(event.reason) };
        emitChange(feed, emit, { event: "unregistered", key: name, data });
        return;
      }
      case "clash": {
        const { contenders, name, verdict } = event;
        const data = {
          name,
          contenders: contenders.map(({ meta, node, pid }) => ({ pid, node, meta: toJson(meta) })),
          verdict: toJson(verdict),
        };
        emitChange(feed, emit, { event: "clash", key: name, data });
      }
    }
  }
}

export class GroupsTable {
  readonly #rows = new PagedMap<PagedMap<TableRow<Member>>>();
  readonly #internals: Internals | undefined;
  #members = 0;

  /** @param internals only for the default scope, which has all of Rollcall's own groups */
  constructor(internals?: Internals) {
    this.#internals = internals;
  }

  get groups(): number {
    return this.#rows.size;
  }

  get members(): number {
    return this.#members;
  }

  shows(group: string, isAdmin: boolean): boolean {
    return isAdmin || !this.#internals?.isRoom(group);
  }

  *rows(isAdmin: boolean): Iterable<Row> {
    for (const [group, members] of this.#rows) if (this.shows(group, isAdmin)) yield* members.values();
  }

  page(query: PageQuery, isAdmin: boolean): Page<readonly [group: string, { readonly size: number }]> {
    return this.#rows.page(query, (group) => this.shows(group, isAdmin));
  }

  pageOfMembers(group: string, query: PageQuery, isAdmin: boolean) {
    const members = this.shows(group, isAdmin) ? this.#rows.get(group) : undefined;
    const { items, ...rest } = members?.page(query) ?? { items: [] };
    return { items: items.map(([, { value }]) => this.#json(group, value)), ...rest };
  }

  apply(event: GroupEvent, feed: TableFeed, emit: EmitToTimeline): void {
    if ("groups" in event) {
      this.#rows.clear();
      this.#members = 0;
      for (const [group, members] of event.groups) {
        const rows = new PagedMap<TableRow<Member>>();
        for (const member of members) rows.set(member.pid, this.#rowOf(group, member));
        this.#rows.set(group, rows);
        this.#members += rows.size;
      }
      feed.restart();
      return;
    }
    const { group, member } = event;
    const members = this.#rows.get(group) ?? new PagedMap<TableRow<Member>>();
    this.#members -= members.size;
    if (event.kind === "left") members.delete(member.pid);
    else members.set(member.pid, this.#rowOf(group, member));
    this.#members += members.size;
    if (members.size === 0) this.#rows.delete(group);
    else this.#rows.set(group, members);
    const { node, pid } = member;
    const data =
      event.kind === "left"
        ? { group, pid, node, reason: toJson(event.reason), ...this.#markOf(group, member) }
        : this.#json(group, member);
    emitChange(feed, emit, { event: event.kind, key: group, data });
  }

  #rowOf(group: string, member: Member): TableRow<Member> {
    this.#internals?.recordMember(group, member);
    return new TableRow(group, member, this.#json);
  }

  readonly #json = (group: string, member: Member) => {
    const { joins, meta, node, pid } = member;
    return { group, pid, node, meta: toJson(meta), joins, ...this.#markOf(group, member) };
  };

  #markOf(group: string, member: Member) {
    return this.#internals?.isInternal(group, member) ? { internal: true } : undefined;
  }
}

/** If a listing differs from the table in more rows than this, watchers get a snapshot instead of each change. */
const MAX_LISTED_CHANGES = 1_000;

export type StrictChange = Extract<StrictNameEvent, { readonly name: string }>;

export class StrictNamesTable extends Table<StrictHolder> {
  constructor() {
    super(holderJson);
  }

  apply(event: StrictNameEvent, feed: TableFeed, emit: EmitToTimeline): void {
    if ("holders" in event) {
      // The node's cache lacks the rows that came from listings, so it cannot replace them.
      for (const [name, holder] of event.holders) if (!this.byKey.has(name)) this.put(name, holder);
      feed.restart();
      return;
    }
    const { holder, kind, name } = event;
    const known = this.byKey.get(name)?.value;
    // A listing and a lookup can both report the same change.
    if (kind === "registered") {
      if (known !== undefined && known.token >= holder.token) return;
      if (known !== undefined) this.apply({ kind: "unregistered", name, holder: known }, feed, emit);
      this.put(name, holder);
    } else if (known?.token === holder.token) this.byKey.delete(name);
    else return;
    feed.append({ key: name, event: kind, text: JSON.stringify(holderJson(name, holder)) });
    const [key, permit] = [lockNameOf(name), permitOf(name)];
    const data = { ...holderJson(key, holder), ...(permit > 0 && { permit }) };
    emit({ event: kind === "registered" ? "granted" : "ended", key, data });
  }

  /** Makes the table equal to `holders`, and emits the differences. */
  reconcile(holders: ReadonlyMap<string, StrictHolder>, feed: TableFeed, emit: EmitToTimeline): void {
    const changes: StrictChange[] = [];
    for (const { key: name, value: holder } of this.rows())
      if (holders.get(name)?.token !== holder.token) changes.push({ kind: "unregistered", name, holder });
    for (const [name, holder] of holders)
      if (this.byKey.get(name)?.value.token !== holder.token)
        changes.push({ kind: "registered", name, holder });
    if (changes.length > MAX_LISTED_CHANGES) this.replace(holders, feed);
    else for (const change of changes) this.apply(change, feed, emit);
  }
}

/** A lock, and the wall clock of this node when it was listed. */
interface ListedLock {
  readonly row: LockRow;
  readonly atMs: number;
}

/** Has times instead of durations, so that a row stays true while nothing changes. */
function lockJson(name: string, { atMs, row: { heldMs, holders, ...row } }: ListedLock) {
  const since = (ms: number | null) => (ms === null ? null : new Date(atMs - ms).toISOString());
  return {
    ...row,
    name,
    heldSince: since(heldMs),
    holders: holders.map(({ heldMs, isWriter, meta, node, permit, pid, token }) => {
      return { pid, node, token: `${token}`, meta: toJson(meta), permit, isWriter, heldSince: since(heldMs) };
    }),
  };
}

/** Everything in a row that can change, except for the growth of its durations. */
function stateOf({ holders, permits, summary, waiting, waitingAtLeast }: LockRow): string {
  const leases = holders.map(({ heldMs, permit, token }) => `${permit} ${token} ${heldMs === null}`);
  return [summary, permits?.total, waiting, waitingAtLeast, ...leases.sort()].join();
}

/** One row for each lock or other strict name, as of the last listing. */
export class LocksTable extends Table<ListedLock> {
  constructor() {
    super(lockJson);
  }

  /** Makes the table equal to `rows`, and emits the differences. */
  reconcile(rows: readonly LockRow[], atMs: number, feed: TableFeed): void {
    const names = new Set(rows.map(({ name }) => name));
    const removed = [...this.rows()].filter(({ key }) => !names.has(key));
    const changed = rows.filter((row) => {
      const known = this.byKey.get(row.name)?.value.row;
      return known === undefined || stateOf(known) !== stateOf(row);
    });
    for (const { key } of removed) this.byKey.delete(key);
    for (const row of changed) this.put(row.name, { row, atMs });
    if (removed.length + changed.length > MAX_LISTED_CHANGES) {
      feed.restart();
      return;
    }
    for (const { key } of removed)
      feed.append({ key, event: "removed", text: JSON.stringify({ name: key }) });
    for (const row of changed) {
      const text = JSON.stringify(lockJson(row.name, { row, atMs }));
      feed.append({ key: row.name, event: "updated", text });
    }
  }
}

export class NodesTable extends Table<NodeView> {
  constructor() {
    super((_id, node) => nodeJson(node));
  }

  has(id: string): boolean {
    return this.byKey.has(id);
  }

  hasName(name: string): boolean {
    for (const { value } of this.rows()) if (value.name === name) return true;
    return false;
  }

  count(state: NodeView["state"]): number {
    let count = 0;
    for (const { value } of this.rows()) if (value.state === state) count += 1;
    return count;
  }

  apply(event: NodeEvent, feed: TableFeed, emit: EmitToTimeline): void {
    if ("nodes" in event) {
      this.replace(
        event.nodes.map((node) => [node.id, node]),
        feed,
      );
      return;
    }
    const { kind, node } = event;
    if (kind === "gap") return;
    if (kind === "down") this.byKey.delete(node.id);
    else this.put(node.id, node);
    const data =
      kind === "down" ? { ...nodeJson(node), state: "down", reason: toJson(event.reason) } : nodeJson(node);
    emitChange(feed, emit, { event: kind, key: node.id, data });
  }
}
