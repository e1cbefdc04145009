import assert from "node:assert/strict";
import { test } from "vitest";
import {
  AlreadyTrackedError,
  type ClusterNode,
  createPresence,
  createPubSub,
  NotTrackedError,
  type PresenceEvent,
  type Presences,
  type Routing,
} from "../../../src/index.ts";
import { assertSameItems, Cluster, failureDetection, type Model, type ModelProcess } from "./cluster.ts";
import { type Operations, runSequences } from "./sequence.ts";
import { type Mirror, Watches } from "./watches.ts";

interface Entry {
  readonly process: ModelProcess;
  readonly topic: string;
  readonly key: string;
  ref: string;
  updates: number;
}

const TOPICS = ["a", "b"];
const KEYS = ["ann", "bob"];

function rowsOf(presences: Presences): string[] {
  return Object.entries(presences).flatMap(([key, { metas }]) => {
    assert(metas.length > 0, `${key} is listed without a presence`);
    return metas.map((meta) => `${key} ${meta.phx_ref} updates=${meta["updates"]}`);
  });
}

function apply(mirror: Mirror, event: PresenceEvent): void {
  if (event.kind !== "diff") mirror.rows.clear();
  for (const row of rowsOf(event.kind === "diff" ? event.joins : event.presences)) mirror.add(row, row);
  if (event.kind === "diff") for (const row of rowsOf(event.leaves)) mirror.remove(row);
}

/** A node lists one presence for each topic and key of each live process that it reaches. */
class PresenceModel implements Model {
  readonly #cluster: Cluster;
  readonly #routing: Routing;
  readonly #watches: Watches;
  readonly repairMs: number | undefined;
  #entries: Entry[] = [];
  readonly operations: Operations = [
    [7, () => this.#track()],
    [3, () => this.#update()],
    [2, () => this.#updateAll()],
    [5, () => this.#untrack()],
    [3, () => this.#watch()],
    [3, () => this.#watches.closeOne()],
    [1, () => this.#cluster.abort()],
    [1, () => this.#cluster.exit()],
  ];

  constructor(cluster: Cluster, routing: Routing) {
    this.#cluster = cluster;
    this.#routing = routing;
    this.repairMs = routing === "bus" ? 4_000 : undefined;
    this.#watches = new Watches(cluster);
  }

  onStart(node: ClusterNode): void {
    this.#presence(node);
  }

  async verify(node: ClusterNode): Promise<void> {
    this.#watches.verify(node);
    const presence = this.#presence(node);
    const topic = this.#cluster.sim.pick(TOPICS);
    for (const fetched of await Promise.all([presence.fetch(topic), presence.fetch(topic)]))
      assertSameItems(rowsOf(fetched), this.#seenBy(node, topic), `presences in ${topic}`);
  }

  #presence(node: ClusterNode) {
    return createPresence(createPubSub(node, { routing: this.#routing }));
  }

  #seenBy(node: ClusterNode, topic: string): string[] {
    return this.#entries
      .filter((each) => each.topic === topic && this.#cluster.seesAlive(node, each.process))
      .map(({ key, ref, updates }) => `${key} ${ref} updates=${updates}`);
  }

  #choose() {
    const { sim } = this.#cluster;
    const [process, topic, key] = [this.#cluster.pickProcess(), sim.pick(TOPICS), sim.pick(KEYS)];
    const entry = this.#entries.find(
      (each) => each.process === process && each.topic === topic && each.key === key,
    );
    return { process, topic, key, entry, presence: this.#presence(process.node) };
  }

  #track(): void {
    const { process, topic, key, entry, presence } = this.#choose();
    this.#cluster.log("track", process.pid, topic, key);
    const track = () => presence.track(process.pid, topic, key, { updates: 0 });
    if (entry === undefined) this.#entries.push({ process, topic, key, ref: track().phx_ref, updates: 0 });
    else assert.throws(track, AlreadyTrackedError);
  }

  /** Changes without an `await` between them are announced together. */
  #updateAll(): void {
    const node = this.#cluster.pickNode();
    for (const entry of this.#entries)
      if (entry.process.node === node && entry.process.exitKind === undefined)
        this.#update({ ...entry, entry, presence: this.#presence(node) });
  }

  #update({ process, topic, key, entry, presence } = this.#choose()): void {
    this.#cluster.log("update", process.pid, topic, key);
    const update = () =>
      presence.update(process.pid, topic, key, (meta) => ({ ...meta, updates: Number(meta["updates"]) + 1 }));
    if (entry === undefined) {
      assert.throws(update, NotTrackedError);
      return;
    }
    const meta = update();
    assert.equal(meta.phx_ref_prev, entry.ref);
    assert.notEqual(meta.phx_ref, entry.ref);
    entry.ref = meta.phx_ref;
    entry.updates += 1;
  }

  #untrack(): void {
    const { process, presence, ...chosen } = this.#choose();
    const [topic, key] = [chosen.topic, chosen.key].slice(0, this.#cluster.sim.pick([0, 1, 2, 2, 2]));
    this.#cluster.log("untrack", process.pid, topic, key);
    presence.untrack(process.pid, topic, key);
    this.#entries = this.#entries.filter(
      (each) =>
        each.process !== process || each.topic !== (topic ?? each.topic) || each.key !== (key ?? each.key),
    );
  }

  #watch(): void {
    const { process, topic, presence } = this.#choose();
    this.#watches.open(process.node, topic, {
      open: (options) => presence.watch(topic, options),
      apply,
      expected: () => this.#seenBy(process.node, topic),
    });
  }
}

test.each(["table", "bus"] as const)("presence matches its model, with %s routing", (routing) =>
  runSequences(Cluster, { seeds: 2, options: { failureDetection } }, (cluster) =>
    cluster.run(new PresenceModel(cluster, routing)),
  ),
);
