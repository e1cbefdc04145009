import type { GroupEvent, Member } from "../../groups/types.ts";
import type { RollcallError } from "../../kernel/errors.ts";
import { PresenceChanges, type PresenceEvent, PresenceTable, Said } from "../../pubsub/presence.ts";
import { EventStreams, type Watcher } from "../../runtime/event-streams.ts";
import type { WatchIterator } from "../../runtime/types.ts";
import type { NodeCore } from "../core.ts";
import type { ScopeGroups } from "../scope-groups.ts";

/**
 * The size of the LRU cache of tables for unwatched topics. Each table takes about as much memory as the members of its group. A
 * reader that cycles through more topics than this rebuilds a table from all members on each read.
 */
export const KEPT_TABLES = 1_000;

/** The presence tables of topics that are watched or were read. All readers and watchers of a topic share one table. */
export class PresenceTables {
  readonly #core: NodeCore;
  readonly #groups: ScopeGroups;
  readonly #byGroup = new Map<string, TopicTable>();
  /** The unwatched topics, least recently read first. */
  readonly #unwatched = new Set<string>();

  constructor(core: NodeCore, groups: ScopeGroups) {
    this.#core = core;
    this.#groups = groups;
  }

  /** Returns the topic's table. Undefined if there is no cached table and the group is empty. */
  read(group: string): PresenceTable | undefined {
    const known = this.#byGroup.get(group);
    if (known === undefined && this.#groups.count(group) === 0) return undefined;
    if (known?.isCertain !== true && !this.#isAtRest) return tableOf(this.#groups.members(group));
    const topic = known ?? this.#begin(group);
    if (!topic.isWatched) this.#keep(group, topic);
    return topic.table;
  }

  watch(group: string, signal: AbortSignal | undefined): WatchIterator<PresenceEvent> {
    const topic = this.#byGroup.get(group) ?? this.#begin(group);
    // Otherwise pending changes would appear both in the initial state and in a diff.
    topic.flush();
    try {
      return topic.streams.open(undefined, signal);
    } catch (error) {
      if (!topic.isWatched) this.#keep(group, topic);
      throw error;
    }
  }

  /**
   * True outside a step of the state machine. A read during a step (by a logger, for example) gets an uncached table, and a table
   * that a watch creates during a step is reconciled afterwards. Otherwise:
   * 1. A process ends in a step, and its exit is the next input. 2. A reader builds a table, which still has the process.
   * 3. The interest in changes is the input after that, so the exit is never reported to the table.
   */
  get #isAtRest(): boolean {
    let isAtRest = false;
    this.#core.pump.afterwards(() => {
      isAtRest = true;
    });
    return isAtRest;
  }

  #begin(group: string): TopicTable {
    const topic: TopicTable = this.#groups.streams.add(group, () => {
      const made = new TopicTable(this.#core, tableOf(this.#groups.members(group)), () => {
        if (made.isWatched) this.#unwatched.delete(group);
        else this.#keep(group, made);
      });
      return made;
    });
    this.#byGroup.set(group, topic);
    topic.isCertain = this.#isAtRest;
    if (!topic.isCertain) this.#core.pump.afterwards(() => this.#makeCertain(group, topic));
    return topic;
  }

  #makeCertain(group: string, topic: TopicTable): void {
    // The table may have been dropped in the meantime, or the node may have closed.
    if (topic.isCertain || this.#byGroup.get(group) !== topic) return;
    topic.catchUp(this.#groups.members(group));
  }

  /** Caches the table of an unwatched topic, unless it is empty, and evicts the least recently read table if needed. */
  #keep(group: string, topic: TopicTable): void {
    this.#unwatched.delete(group);
    if (topic.table.isEmpty) {
      this.#drop(group, topic);
      return;
    }
    this.#unwatched.add(group);
    const [longest] = this.#unwatched;
    if (this.#unwatched.size <= KEPT_TABLES || longest === undefined) return;
    this.#unwatched.delete(longest);
    const dropped = this.#byGroup.get(longest);
    if (dropped !== undefined) this.#drop(longest, dropped);
  }

  #drop(group: string, topic: TopicTable): void {
    this.#groups.streams.remove(topic, group);
    this.#byGroup.delete(group);
  }
}

class TopicTable implements Watcher<GroupEvent> {
  readonly table: PresenceTable;
  readonly streams: EventStreams<PresenceEvent>;
  isWatched = false;
  /** True if the table cannot have missed a change since it was built. */
  isCertain = false;
  readonly #core: NodeCore;
  readonly #changes = new PresenceChanges();
  readonly #onTurn: () => void;

  /** @param onTurn called when the first watcher arrives or the last one leaves, or when an unwatched table becomes empty */
  constructor(core: NodeCore, table: PresenceTable, onTurn: () => void) {
    this.#core = core;
    this.table = table;
    this.#onTurn = onTurn;
    this.streams = new EventStreams<PresenceEvent>({
      quota: core.watchQuota,
      watchQueue: core.limits.watchQueue,
      // The state as of the last emitted diff. Pending changes reach this reader in the next diff, like all other readers.
      snapshot: (kind) => ({ kind, presences: this.#changes.undoneIn(this.table).presences }),
      onInterest: (watched) => {
        this.isWatched = watched;
        onTurn();
      },
    });
  }

  push(event: GroupEvent): void {
    if (!("member" in event)) return;
    const { member } = event;
    const before = this.table.set(member.pid, event.kind === "left" ? undefined : new Said(member));
    if (this.isWatched) this.#note(member.pid, before);
    else if (this.table.isEmpty) this.#onTurn();
  }

  /** Reconciles the table with the group, to apply missed changes. @param members all current members */
  catchUp(members: readonly Member[]): void {
    this.isCertain = true;
    const present = new Map(members.map((member) => [member.pid, member]));
    for (const pid of new Set([...this.table.pids, ...present.keys()])) {
      const member = present.get(pid);
      const before = this.table.set(pid, member === undefined ? undefined : new Said(member));
      if (this.isWatched) this.#changes.note(pid, before);
    }
    this.flush();
    if (!this.isWatched && this.table.isEmpty) this.#onTurn();
  }

  flush(): void {
    if (this.#changes.isEmpty) return;
    const diff = this.#changes.take(this.table);
    if (diff !== undefined) this.streams.emit(undefined, { kind: "diff", ...diff });
  }

  end(error?: RollcallError): void {
    this.isCertain = true;
    this.flush();
    this.streams.close(error);
  }

  #note(...change: Parameters<PresenceChanges["note"]>): void {
    const isFirst = this.#changes.isEmpty;
    this.#changes.note(...change);
    // Batch all changes of one step into one diff, because a node that goes down can remove thousands of entries.
    if (isFirst) this.#core.pump.afterwards(() => this.flush());
  }
}

function tableOf(members: readonly Member[]): PresenceTable {
  const table = new PresenceTable();
  for (const member of members) table.set(member.pid, new Said(member));
  return table;
}
