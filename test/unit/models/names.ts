import assert from "node:assert/strict";
import type { ClusterNode, NameEvent, Names, Registration, Selector } from "../../../src/index.ts";
import { assertSameItems, type Cluster, type ModelProcess } from "./cluster.ts";
import { isSelected, KEYS, metaOf, SCOPES, type Scopes, SELECTORS } from "./scopes.ts";
import type { Operations } from "./sequence.ts";
import type { Mirror, Watches } from "./watches.ts";

interface Entry {
  readonly scope: string;
  readonly name: string;
  readonly process: ModelProcess;
  meta: number;
}

/** The arguments of one write: `node` calls `names`, and reaches `process`. */
interface Write extends Entry {
  readonly node: ClusterNode;
  readonly names: Names;
  readonly held: Entry | undefined;
}

function rowOf({ name, pid, meta }: Pick<Registration, "name" | "pid" | "meta">): string {
  return `${name}: ${pid} meta=${Number(meta)}`;
}

function rowsOf(entries: readonly Entry[]): string[] {
  return entries.map(({ name, meta, process }) => rowOf({ name, meta, pid: process.pid }));
}

function apply(mirror: Mirror, event: NameEvent): void {
  if ("registrations" in event) {
    mirror.rows.clear();
    for (const registration of event.registrations) mirror.add(registration.name, rowOf(registration));
  } else if (event.kind === "registered") mirror.add(event.registration.name, rowOf(event.registration));
  else if (event.kind === "updated") mirror.update(event.registration.name, rowOf(event.registration));
  else if (event.kind === "unregistered") mirror.remove(event.registration.name);
}

/** A name has one holder among the nodes that reach each other. When a split ends, the lowest pid keeps it. */
export class NameModel {
  readonly #cluster: Cluster;
  readonly #scopes: Scopes;
  readonly #watches: Watches;
  readonly #entries = new Set<Entry>();
  readonly #notices: { readonly process: ModelProcess; readonly text: string }[] = [];
  readonly operations: Operations = [
    [5, () => this.#write("register", (write) => this.#register(write))],
    [3, () => this.#write("reregister", (write) => this.#reregister(write))],
    [2, () => this.#write("transfer", (write) => this.#transfer(write))],
    [2, () => this.#write("unregister if held by", (write) => this.#unregister(write))],
    [2, () => this.#write("update twice at once", (write) => this.#updateTwice(write))],
    [4, () => this.#writeOwn()],
    [2, () => this.#watch()],
  ];

  constructor(cluster: Cluster, scopes: Scopes, watches: Watches) {
    this.#cluster = cluster;
    this.#scopes = scopes;
    this.#watches = watches;
  }

  onChange(): void {
    for (const entry of this.#entries) {
      const { name, process, scope } = entry;
      if (!this.#cluster.seesAlive(process.node, process)) this.#entries.delete(entry);
      else if (this.#seenBy(process.node, scope, name).some((rival) => rival.process.pid < process.pid))
        this.#lose(entry, "nameClash");
    }
  }

  verify(node: ClusterNode): void {
    const alive = this.#cluster.processes.filter((process) => this.#cluster.seesAlive(node, process));
    for (const scope of SCOPES) {
      const { names } = this.#scopes.on(node, scope);
      const all = this.#seenBy(node, scope);
      assertSameItems([...names.list()].map(rowOf), rowsOf(all), `names in ${scope}`);
      assertSameItems(KEYS.flatMap((name) => names.whereis(name) ?? []).map(rowOf), rowsOf(all), "whereis");
      assert.equal(names.count(), all.length);
      assert.equal(names.count({ node: node.id }), all.filter(({ process }) => process.node === node).length);
      for (const process of alive) {
        const held = all.filter((each) => each.process === process).map(({ name }) => name);
        assertSameItems(names.namesOf(process.pid), held, `names of ${process.pid} in ${scope}`);
      }
    }
    for (const process of alive.filter((each) => each.node === node))
      assertSameItems(
        process.notices.map((notice) => "name" in notice && `${notice.kind} ${notice.scope} ${notice.name}`),
        this.#notices.filter((each) => each.process === process).map(({ text }) => text),
        `notices of ${process.pid}`,
      );
  }

  #seenBy(node: ClusterNode, scope: string, selector?: string | Selector): Entry[] {
    return [...this.#entries]
      .filter((each) => each.scope === scope && isSelected(each.name, selector))
      .filter(({ process }) => this.#cluster.seesAlive(node, process));
  }

  #lose(entry: Entry, kind: "nameClash" | "nameTakenOver"): void {
    this.#entries.delete(entry);
    this.#notices.push({ process: entry.process, text: `${kind} ${entry.scope} ${entry.name}` });
  }

  /** The result of a write depends on the caller's replica, so that must be up to date. */
  async #write(what: string, run: (write: Write) => Promise<void>): Promise<void> {
    const cluster = this.#cluster;
    const [node, process] = [cluster.pickNode(), cluster.pickProcess()];
    if (cluster.isLossy || !cluster.seesAlive(node, process)) return;
    await cluster.delivered();
    const used = cluster.chance(0.6) ? cluster.pickRecent([...this.#entries]) : undefined;
    const { scope, name } = used ?? { scope: this.#scopes.pick(), name: cluster.sim.pick(KEYS) };
    const meta = cluster.sim.pick([1, 2]);
    const [held] = this.#seenBy(node, scope, name);
    const { names } = this.#scopes.on(node, scope);
    cluster.log(`${node.name}:`, what, process.pid, scope, name, { meta });
    await run({ node, names, scope, name, process, meta, held });
    const own = [names.whereis(name) ?? []].flat().map(rowOf);
    assertSameItems(own, rowsOf(this.#seenBy(node, scope, name)), "the caller's view of its write");
  }

  async #register({ names, scope, name, process, meta, held }: Write): Promise<void> {
    const registered = names.register(name, process.pid, { meta: metaOf(meta) });
    if (held === undefined) this.#entries.add({ scope, name, process, meta });
    else if (held.process === process) held.meta = meta;
    else return assert.rejects(registered, { code: "NAME_TAKEN" });
    await registered;
  }

  async #reregister({ names, scope, name, process, meta, held }: Write): Promise<void> {
    await names.reregister(name, process.pid, { meta: metaOf(meta) });
    if (held?.process === process) this.#entries.delete(held);
    else if (held !== undefined) this.#lose(held, "nameTakenOver");
    this.#entries.add({ scope, name, process, meta });
  }

  async #transfer({ names, name, process, held }: Write): Promise<void> {
    const transferred = names.transfer(name, process.pid);
    if (held === undefined) return assert.rejects(transferred, { code: "NO_SUCH_NAME" });
    await transferred;
    if (held.process === process) return;
    this.#lose(held, "nameTakenOver");
    this.#entries.add({ ...held, process });
  }

  async #unregister({ names, name, process, held }: Write): Promise<void> {
    assert.equal(await names.unregister(name, { pid: process.pid }), held?.process === process);
    if (held?.process === process) this.#entries.delete(held);
  }

  async #updateTwice({ names, scope, name, process, held }: Write): Promise<void> {
    if (held === undefined) return;
    const writers = [names, this.#scopes.on(process.node, scope).names];
    await Promise.all(writers.map((each) => each.update(name, (meta) => metaOf(Number(meta) + 1))));
    held.meta += 2;
    await this.#cluster.delivered();
  }

  /** The holder's node needs no other node for these writes, so they also work while messages are lost. */
  async #writeOwn(): Promise<void> {
    const node = this.#cluster.pickNode();
    const entry = this.#cluster.pickRecent([...this.#entries].filter(({ process }) => process.node === node));
    if (entry === undefined) return;
    const { names } = this.#scopes.on(node, entry.scope);
    const isUpdate = this.#cluster.chance(0.7);
    this.#cluster.log(`${node.name}:`, isUpdate ? "update" : "unregister", entry.scope, entry.name);
    if (isUpdate) {
      await names.update(entry.name, (meta) => metaOf(Number(meta) + 1));
      entry.meta += 1;
    } else assert.equal(await names.unregister(entry.name), this.#entries.delete(entry));
  }

  #watch(): void {
    const [node, scope] = [this.#cluster.pickNode(), this.#scopes.pick()];
    const selector = this.#cluster.sim.pick(SELECTORS);
    this.#watches.open(node, `names ${JSON.stringify({ scope, selector })}`, {
      open: (options) => this.#scopes.on(node, scope).names.watch(selector, options),
      apply,
      expected: () => rowsOf(this.#seenBy(node, scope, selector)),
    });
  }
}
