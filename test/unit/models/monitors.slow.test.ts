import assert from "node:assert/strict";
import { test } from "vitest";
import type { ClusterNode, Down, Monitor } from "../../../src/index.ts";
import { Cluster, failureDetection, type Model, type ModelProcess } from "./cluster.ts";
import { type Operations, runSequences } from "./sequence.ts";
import { Watches } from "./watches.ts";

/** A process, a node, or undefined for a free name. */
type Target = (Partial<ModelProcess> & { readonly node: ClusterNode }) | undefined;

interface ModelMonitor {
  readonly label: string;
  readonly watcher: ClusterNode;
  readonly target: Target;
  readonly handle: Monitor;
  readonly signal: AbortSignal | undefined;
  isCancelled: boolean;
  expected?: string | undefined;
  actual?: string;
}

const NAMES = ["a", "b"];

function describe({ node, pid, reason }: Down): string {
  if (reason.kind === "noSuchProcess" && pid === undefined) return "free name";
  // Which of these a watcher gets depends on how the node ended, and on whether the watcher ever saw it.
  const isLost = ["nodeDown", "shutdown", "noSuchProcess"].includes(reason.kind);
  return `${pid ?? node} ${isLost ? "lost" : reason.kind}`;
}

/** A monitor fires with the first thing that happens to its target, unless it was cancelled. Other monitors do not affect it. */
class MonitorModel implements Model {
  readonly #cluster: Cluster;
  readonly #watches: Watches;
  readonly #nodes: ClusterNode[] = [];
  readonly #monitors: ModelMonitor[] = [];
  readonly operations: Operations = [
    [4, () => this.#monitor(this.#cluster.pickNode(), this.#cluster.pickProcess())],
    [1, () => this.#monitorAny(this.#cluster.processes)],
    [1, () => this.#monitorAny(this.#nodes.map((node) => ({ node })))],
    [3, () => this.#monitorAny(this.#cluster.sim.nodes.map((node) => ({ node })))],
    [4, () => this.#monitorAgain()],
    [2, () => this.#monitorName()],
    [1, () => this.#moveName()],
    [8, () => this.#cancel()],
    [1, () => this.#cluster.abort()],
    [3, () => this.#cluster.exit()],
    [1, () => this.#watchNodes()],
    [1, () => this.#watches.closeOne()],
  ];

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
    this.#watches = new Watches(cluster);
  }

  onStart(node: ClusterNode): void {
    this.#nodes.push(node);
  }

  onChange(): void {
    for (const monitor of this.#monitors) {
      if (monitor.actual === undefined && monitor.signal?.aborted === true) monitor.isCancelled = true;
      if (monitor.isCancelled) monitor.expected = undefined;
      else monitor.expected ??= this.#causeOf(monitor);
    }
  }

  verify(node: ClusterNode): void {
    const monitors = this.#monitors.filter(({ watcher }) => watcher === node);
    for (const { actual, expected, label } of monitors)
      assert.equal(actual, expected, `${label} gave ${actual} instead of ${expected}`);
    const stats = node.stats();
    const watchedHere = this.#monitors
      .filter((each) => isOpen(each) && each.target?.node === node && each.target.pid !== undefined)
      .filter(({ watcher }) => watcher !== node && this.#cluster.sees(node, watcher))
      .map(({ target, watcher }) => `${watcher.id} ${target?.pid}`);
    assert.equal(stats.cluster["monitors.watchesHeld"], new Set(watchedHere).size);
    assert.equal(stats.monitors, monitors.filter(isOpen).length);
    this.#watches.verify(node);
  }

  #causeOf({ target, watcher }: ModelMonitor): string | undefined {
    if (target === undefined) return "free name";
    if (!this.#cluster.sees(watcher, target.node)) return `${target.pid ?? target.node.id} lost`;
    return target.exitKind && `${target.pid} ${target.exitKind}`;
  }

  #monitor(watcher: ClusterNode, target: Target, name?: string): void {
    const address = name === undefined ? target && (target.pid ?? { node: target.node.id }) : { name };
    if (address === undefined) return;
    const label = `monitor ${this.#cluster.nextId()}`;
    const signal = this.#cluster.maybeSignal();
    this.#cluster.log(watcher.name, "starts", label, "of", address, { signal: signal !== undefined });
    const handle = watcher.monitor(address, { signal });
    const monitor: ModelMonitor = { label, watcher, target, handle, signal, isCancelled: false };
    this.#monitors.push(monitor);
    void handle.down.then((down) => {
      monitor.actual = describe(down);
    });
  }

  /** The target may have ended long ago. */
  #monitorAny(targets: readonly Target[]): void {
    this.#monitor(this.#cluster.pickNode(), this.#cluster.pickRecent(targets));
  }

  #monitorAgain(): void {
    const earlier = this.#pickMonitor();
    if (earlier !== undefined) this.#monitor(earlier.watcher, earlier.target);
  }

  #monitorName(): void {
    const watcher = this.#cluster.pickNode();
    const name = this.#cluster.sim.pick(NAMES);
    const holder = this.#cluster.processes.find(({ pid }) => pid === watcher.names.whereis(name)?.pid);
    this.#monitor(watcher, holder, name);
  }

  /** Changes no monitor: each stays with the process that held the name when it started. */
  async #moveName(): Promise<void> {
    const cluster = this.#cluster;
    const { node, pid } = cluster.pickProcess();
    if (cluster.isLossy || cluster.sim.nodes.some((other) => !cluster.sees(node, other))) return;
    const name = cluster.sim.pick(NAMES);
    cluster.log("reregister", name, pid);
    await node.names.reregister(name, pid);
  }

  #cancel(): void {
    const monitor = this.#pickMonitor();
    if (monitor === undefined) return;
    this.#cluster.log("cancel", monitor.label);
    assert.equal(monitor.handle.cancel(), isOpen(monitor));
    monitor.isCancelled ||= isOpen(monitor);
  }

  #pickMonitor(): ModelMonitor | undefined {
    const node = this.#cluster.pickNode();
    const monitors = this.#monitors.filter(({ watcher }) => watcher === node);
    return this.#cluster.pickRecent(this.#cluster.chance(0.7) ? monitors.filter(isOpen) : monitors.slice(-4));
  }

  #watchNodes(): void {
    const node = this.#cluster.pickNode();
    this.#watches.open(node, "nodes", {
      open: (options) => node.watchNodes(options),
      apply(mirror, event) {
        if ("nodes" in event) for (const { id, state } of event.nodes) mirror.add(id, `${id} ${state}`);
        else if (event.kind === "down") mirror.remove(event.node.id);
        else if (event.kind !== "gap") mirror.rows.set(event.node.id, `${event.node.id} ${event.kind}`);
      },
      expected: () =>
        this.#nodes.filter((other) => this.#cluster.sees(node, other)).map(({ id }) => `${id} up`),
    });
  }
}

function isOpen({ actual, isCancelled }: ModelMonitor): boolean {
  return actual === undefined && !isCancelled;
}

test("monitors match their model", () =>
  runSequences(Cluster, { seeds: 6, options: { failureDetection } }, (cluster) =>
    cluster.run(new MonitorModel(cluster)),
  ));
