import assert from "node:assert/strict";
import type { ClusterNode, WatchIterator } from "../../../src/index.ts";
import { assertSameItems, type Cluster } from "./cluster.ts";

/** The table that a reader builds from events. An event that is repeated or out of order fails. */
export class Mirror {
  readonly rows = new Map<string, string>();
  readonly #versions = new Map<string, number>();

  /** Fails if a key returns to an older version, as it does when changes are applied twice. */
  advance(key: string, version: number): void {
    assert(version >= (this.#versions.get(key) ?? 0), `A watch saw ${key} go back to ${version}`);
    this.#versions.set(key, version);
  }

  add(key: string, row: string): void {
    assert(!this.rows.has(key), `A watch added ${row} twice`);
    this.rows.set(key, row);
  }

  update(key: string, row: string): void {
    assert(this.rows.has(key), `A watch updated ${row}, which it had not added`);
    this.rows.set(key, row);
  }

  remove(key: string): void {
    assert(this.rows.delete(key), `A watch removed ${key}, which it had not added`);
  }
}

interface WatchDefinition<Event> {
  open(options: { readonly signal: AbortSignal | undefined }): WatchIterator<Event>;
  apply(mirror: Mirror, event: Event): void;
  /** Returns the rows that the model has now. */
  expected(): readonly string[];
}

interface Watch {
  readonly node: ClusterNode;
  close(): unknown;
  verify(): void;
}

/** The model of every kind of watch: its events add up to the current state, until it is closed or aborted. */
export class Watches {
  readonly #cluster: Cluster;
  readonly #watches = new Set<Watch>();

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  open<Event>(node: ClusterNode, what: string, { open, apply, expected }: WatchDefinition<Event>): void {
    const cluster = this.#cluster;
    const label = `watch ${cluster.nextId()} of ${what}`;
    const signal = cluster.maybeSignal();
    cluster.log(node.name, "opens", label, { signal: signal !== undefined });
    const events = open({ signal });
    const mirror = new Mirror();
    let isClosed = false;
    let hasEnded = false;
    void (async () => {
      for await (const event of events) apply(mirror, event);
      hasEnded = true;
    })();
    const watch: Watch = {
      node,
      close: () => {
        cluster.log("close", label);
        isClosed = true;
        return events.return?.();
      },
      verify: () => {
        assert.equal(hasEnded, isClosed || signal?.aborted === true, `The end of ${label}`);
        if (hasEnded) this.#watches.delete(watch);
        else assertSameItems(mirror.rows.values(), expected(), label);
      },
    };
    this.#watches.add(watch);
  }

  closeOne(): unknown {
    return this.#cluster.pickRecent(this.#on(this.#cluster.pickNode()))?.close();
  }

  verify(node: ClusterNode): void {
    for (const watch of this.#on(node)) watch.verify();
  }

  #on(node: ClusterNode): Watch[] {
    return [...this.#watches].filter((watch) => watch.node === node);
  }
}
