import { evictOldest } from "../../../kernel/collections/evict-oldest.ts";
import type { Row, TableFeed } from "./feed.ts";
import type { NodesTable, TimelineEvent } from "./tables.ts";

/** A node that went down, the entries that this node purged as a result, and when the node came back. */
interface LostNode {
  readonly id: string;
  readonly name: string;
  /** Why the node went down, in the form of an exit reason. */
  readonly reason: unknown;
  /** Set if its own connection has closed, so that no network split is to blame. */
  readonly wentAway?: true;
  /** When the node went down, in ISO 8601, by this machine's wall clock. */
  readonly at: string;
  /** Numbers of registrations and memberships that were purged, across all scopes that the service exposes. */
  readonly names: number;
  readonly members: number;
  /** When a node with this name came up again, whether the same incarnation or a new one. */
  readonly backAt?: string;
}

interface PurgeCounts {
  names: number;
  members: number;
}

/** Only this many recent nodes are kept, so that a rolling restart of a large cluster is not replayed in full to every new page. */
const MAX_LOST_NODES = 100;

/**
 * The nodes that went down recently. The cluster's tables forget them, so without this table a new viewer could not see a
 * partition. It is built from timeline events, which come from separate watches: a node's entries may be purged before or after
 * its down event.
 */
export class LostNodesTable {
  readonly #rows = new Map<string, LostNode>();
  /** Purge counts for nodes whose down event has not arrived yet. */
  readonly #purged = new Map<string, PurgeCounts>();
  readonly #dirty = new Set<string>();
  readonly #defer: (run: () => void) => void;
  readonly #nodes: Pick<NodesTable, "has" | "hasName">;
  readonly #feed: Pick<TableFeed, "append">;

  /** @param later runs a function at the end of this event loop turn, so that a purge of many names is emitted as one change */
  constructor(
    later: (run: () => void) => void,
    nodes: Pick<NodesTable, "has" | "hasName">,
    feed: Pick<TableFeed, "append">,
  ) {
    this.#defer = later;
    this.#nodes = nodes;
    this.#feed = feed;
  }

  *rows(): Iterable<Row> {
    for (const [key, row] of this.#rows) yield { key, text: () => JSON.stringify(row) };
  }

  apply(table: string, { event, data }: TimelineEvent, at: string): void {
    if (table === "nodes" && event === "down") this.#down(data, at);
    else if (table === "nodes" && event === "up") this.#up(String(data["name"]), at);
    else if (table === "names" && event === "unregistered") this.#purge(data["reason"], "names");
    else if (table === "groups" && event === "left") this.#purge(data["reason"], "members");
  }

  #down({ id, name, reason, wentAway }: TimelineEvent["data"], at: string): void {
    const key = String(id);
    const purged = this.#purged.get(key) ?? { names: 0, members: 0 };
    this.#purged.delete(key);
    // The node's next incarnation may have come up before this down event.
    const back = this.#nodes.hasName(String(name)) ? { backAt: at } : {};
    const mark = wentAway === true ? ({ wentAway } as const) : {};
    // Delete first, so that the row moves to the end of the insertion order.
    this.#rows.delete(key);
    this.#rows.set(key, { id: key, name: String(name), reason, at, ...purged, ...back, ...mark });
    evictOldest(this.#rows, MAX_LOST_NODES);
    this.#markDirty(key);
  }

  #up(name: string, at: string): void {
    for (const [id, row] of this.#rows) {
      if (row.name !== name || row.backAt !== undefined) continue;
      this.#rows.set(id, { ...row, backAt: at });
      this.#markDirty(id);
    }
  }

  #purge(reason: unknown, what: keyof PurgeCounts): void {
    const { kind, node } = (reason ?? {}) as { readonly kind?: unknown; readonly node?: unknown };
    if (kind !== "nodeDown") return;
    const id = String(node);
    const row = this.#rows.get(id);
    // If the node is still listed as live, its down event is yet to come, and an existing row is from an earlier outage.
    if (row !== undefined && !this.#nodes.has(id)) {
      this.#rows.set(id, { ...row, [what]: row[what] + 1 });
      this.#markDirty(id);
      return;
    }
    const purged = this.#purged.get(id) ?? { names: 0, members: 0 };
    purged[what] += 1;
    this.#purged.set(id, purged);
    evictOldest(this.#purged, MAX_LOST_NODES);
  }

  #markDirty(id: string): void {
    if (this.#dirty.size === 0) this.#defer(() => this.#emitChanges());
    this.#dirty.add(id);
  }

  #emitChanges(): void {
    for (const id of this.#dirty) {
      const row = this.#rows.get(id);
      if (row !== undefined) this.#feed.append({ key: id, event: "lost", text: JSON.stringify(row) });
    }
    this.#dirty.clear();
  }
}
