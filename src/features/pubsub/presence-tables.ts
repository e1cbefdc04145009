import type { RollcallError } from "../../kernel/errors/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { NodeCore } from "../../node/core.ts";
import type { WatchIterator } from "../../runtime/types.ts";
import { EventStreams, type Watcher } from "../../runtime/watches/event-streams.ts";
import {
  copyPresenceEvent,
  PresenceChanges,
  type PresenceEvent,
  PresenceTable,
  ProcessPresences,
} from "./presence.ts";
import type { MemberEvent, PresenceMember, PresenceStore } from "./presence-store.ts";

/**
 * The size of the LRU cache of tables for unwatched topics. Each table takes about as much memory as the members of its group. A
 * reader that cycles through more topics than this rebuilds a table from all members on each read.
 */
export const MAX_CACHED_TABLES = 1_000;

/** The presence tables of topics that are watched or were read. All readers and watchers of a topic share one table. */
export class PresenceTables {
  readonly #core: NodeCore;
  readonly #store: PresenceStore;
  readonly #byGroup = new Map<string, TopicTable>();
  /** The unwatched topics, least recently read first. */
  readonly #unwatched = new Set<string>();

  constructor(core: NodeCore, store: PresenceStore) {
    this.#core = core;
    this.#store = store;
  }

  /** Returns the topic's table. Undefined if there is no cached table and the group is empty. */
  read(group: string): PresenceTable | undefined {
    const known = this.#byGroup.get(group);
    if (known === undefined && this.#store.count(group) === 0) return undefined;
    if (known?.isInSync !== true && !this.#isMachineIdle) return tableOf(this.#store.members(group));
    const topic = known ?? this.#createTable(group);
    if (!topic.isWatched) this.#cacheUnwatched(group, topic);
    return topic.table;
  }

  watch(group: string, signal: AbortSignal | undefined): WatchIterator<PresenceEvent> {
    this.#store.checkCapacity(group, undefined, undefined);
    const topic = this.#byGroup.get(group) ?? this.#createTable(group);
    // Otherwise pending changes would appear both in the initial state and in a diff.
    topic.flush();
    try {
      const stream = topic.streams.open(undefined, signal, "presence.watch", group);
      this.#store.startWatch?.(group, stream);
      return stream;
    } catch (error) {
      if (!topic.isWatched) this.#cacheUnwatched(group, topic);
      throw error;
    }
  }

  /**
   * True outside a step of the state machine. A read during a step (by a logger, for example) gets an uncached table, and a table
   * that a watch creates during a step is reconciled afterwards. Otherwise:
   * 1. A process ends in a step, and its exit is the next input. 2. A reader builds a table, which still has the process.
   * 3. The interest in changes is the input after that, so the exit is never reported to the table.
   */
  get #isMachineIdle(): boolean {
    let isIdle = false;
    this.#store.whenIdle(() => {
      isIdle = true;
    });
    return isIdle;
  }

  #createTable(group: string): TopicTable {
    const topic: TopicTable = this.#store.streams.add(group, () => {
      let release: (() => void) | undefined;
      const created = new TopicTable(this.#core, this.#store, tableOf(this.#store.members(group)), () => {
        const previous = release;
        release = created.isWatched ? this.#store.hold?.(group) : undefined;
        previous?.();
        if (created.isWatched) this.#unwatched.delete(group);
        else this.#cacheUnwatched(group, created);
      });
      return created;
    });
    this.#byGroup.set(group, topic);
    topic.isInSync = this.#isMachineIdle;
    if (!topic.isInSync) this.#store.whenIdle(() => this.#reconcile(group, topic));
    return topic;
  }

  #reconcile(group: string, topic: TopicTable): void {
    // The table may have been dropped in the meantime, or the node may have closed.
    if (topic.isInSync || this.#byGroup.get(group) !== topic) return;
    topic.catchUp(this.#store.members(group));
  }

  /** Caches the table of an unwatched topic, unless it is empty, and evicts the least recently read table if needed. */
  #cacheUnwatched(group: string, topic: TopicTable): void {
    this.#unwatched.delete(group);
    if (topic.table.isEmpty) {
      this.#drop(group, topic);
      return;
    }
    this.#unwatched.add(group);
    if (this.#unwatched.size <= MAX_CACHED_TABLES) return;
    const [oldest = group] = this.#unwatched;
    this.#unwatched.delete(oldest);
    const dropped = this.#byGroup.get(oldest);
    if (dropped !== undefined) this.#drop(oldest, dropped);
  }

  #drop(group: string, topic: TopicTable): void {
    this.#store.streams.remove(topic, group);
    this.#byGroup.delete(group);
  }
}

class TopicTable implements Watcher<MemberEvent> {
  readonly table: PresenceTable;
  readonly streams: EventStreams<PresenceEvent>;
  isWatched = false;
  /** True if the table cannot have missed a change since it was built. */
  isInSync = false;
  readonly #store: PresenceStore;
  readonly #changes = new PresenceChanges();
  readonly #onUsageChange: () => void;

  /** @param onUsageChange called when the first watcher arrives or the last one leaves, or when an unwatched table becomes empty */
  constructor(core: NodeCore, store: PresenceStore, table: PresenceTable, onUsageChange: () => void) {
    this.#store = store;
    this.table = table;
    this.#onUsageChange = onUsageChange;
    this.streams = new EventStreams<PresenceEvent>({
      copy: copyPresenceEvent,
      quota: core.watchQuota,
      // The state as of the last emitted diff. Pending changes reach this reader in the next diff, like all other readers.
      snapshot: (kind) => ({ kind, presences: this.#changes.tableBefore(this.table).presences }),
      onInterest: (watched) => {
        this.isWatched = watched;
        onUsageChange();
      },
    });
  }

  push(event: MemberEvent): void {
    if (!("member" in event)) return;
    const isFirst = this.#changes.isEmpty;
    this.#set(event.member.pid, event.kind === "left" ? undefined : event.member);
    // Batch all changes of one step into one diff, because a node that goes down can remove thousands of entries.
    if (this.isWatched && isFirst) this.#store.whenIdle(() => this.flush());
    else if (!this.isWatched && this.table.isEmpty) this.#onUsageChange();
  }

  /** Reconciles the table with the group, to apply missed changes. @param members all current members */
  catchUp(members: readonly PresenceMember[]): void {
    this.isInSync = true;
    const present = new Map(members.map((member) => [member.pid, member]));
    for (const pid of new Set([...this.table.pids, ...present.keys()])) this.#set(pid, present.get(pid));
    this.flush();
    if (!this.isWatched && this.table.isEmpty) this.#onUsageChange();
  }

  flush(): void {
    if (this.#changes.isEmpty) return;
    const diff = this.#changes.takeDiff(this.table);
    if (diff !== undefined) this.streams.emit(undefined, { kind: "diff", ...diff });
  }

  end(error?: RollcallError): void {
    this.isInSync = true;
    this.flush();
    this.streams.close(error);
  }

  #set(pid: Pid, member: PresenceMember | undefined): void {
    const before = this.table.set(pid, member && new ProcessPresences(member));
    if (this.isWatched) this.#changes.note(pid, before);
  }
}

function tableOf(members: readonly PresenceMember[]): PresenceTable {
  const table = new PresenceTable();
  for (const member of members) table.set(member.pid, new ProcessPresences(member));
  return table;
}
