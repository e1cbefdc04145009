import type { Presences } from "../../../../src/features/pubsub/presence.ts";
import type { NodeEvent } from "../../../../src/monitor/types.ts";
import type { Process } from "../../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import { nodeIndexOf, type SimulationRecorder } from "../simulation-recorder.ts";
import type { TestApp } from "../test-app.ts";
import { PairFaults, PRESENCE_REPAIR_MS } from "./presence-bounds.ts";

/** The longest chain of frames that a change needs: a request, an answer, a check, its answer, and waits for the window. */
const FRAMES_PER_EXCHANGE = 6;

/** One version of a presence. An update ends it and begins another. */
export interface PresenceVersion {
  readonly ref: string;
  readonly owner: TestApp;
  readonly topic: string;
  readonly key: string;
  readonly meta: number;
  readonly fromMs: number;
  untilMs: number | undefined;
}

/** Returns the time up to which a view must show the changes of this owner, or undefined if it need not show any. */
export type Horizon = (owner: TestApp) => number | undefined;

/** Records every presence that was ever tracked, and compares what nodes show with that. */
export class PresenceHistory {
  /** The time that one exchange of presences takes without faults. */
  readonly lagMs: number;
  readonly #record: SimulationRecorder;
  readonly #byTopic = new Map<string, Map<string, PresenceVersion>>();
  readonly #byProcess = new Map<Process, PresenceVersion[]>();
  /** When each node's view of another node last changed. `*` stands for all other nodes. */
  readonly #membershipChanges = new Map<NodeInstance, Map<string, number>>();
  readonly #faultsByPair = new Map<string, PairFaults>();

  constructor(record: SimulationRecorder) {
    this.#record = record;
    this.lagMs = FRAMES_PER_EXCHANGE * record.maxMessageDeliveryMs;
  }

  /** Records all current presences of a process. */
  recordPresences(
    owner: TestApp,
    process: Process,
    current: readonly Pick<PresenceVersion, "ref" | "topic" | "key" | "meta">[],
  ): void {
    const { nowMs } = this.#record.cluster;
    if (!this.#byProcess.has(process))
      process.signal.addEventListener("abort", () => this.recordPresences(owner, process, []));
    const before = this.#byProcess.get(process) ?? [];
    const versions = current.map(
      (each) =>
        before.find(({ ref }) => ref === each.ref) ?? { ...each, owner, fromMs: nowMs, untilMs: undefined },
    );
    for (const version of before) if (!versions.includes(version)) version.untilMs = nowMs;
    this.#byProcess.set(process, versions);
    for (const version of versions)
      this.#byTopic.set(
        version.topic,
        (this.#byTopic.get(version.topic) ?? new Map()).set(version.ref, version),
      );
  }

  recordMembershipEvent(observer: NodeInstance, event: NodeEvent): void {
    const changes = this.#membershipChanges.get(observer) ?? new Map<string, number>();
    this.#membershipChanges.set(observer, changes);
    changes.set("node" in event ? event.node.id : "*", this.#record.cluster.nowMs);
  }

  /** Since when the node has tracked the topic without a break. Undefined if it does not track it. */
  trackedSinceMs(program: TestApp, topic: string): number | undefined {
    for (const { fromMs, owner, untilMs } of this.#byTopic.get(topic)?.values() ?? [])
      if (owner === program && untilMs === undefined) return fromMs;
    return undefined;
  }

  /** True if both nodes run, and `observer` has seen `peer` as up since this time. */
  isUpSince(observer: TestApp, peer: TestApp, sinceMs: number): boolean {
    if (observer.simulatedNode.state !== "running" || peer.simulatedNode.state !== "running") return false;
    const changes = this.#membershipChanges.get(observer.simulatedNode);
    return (
      Math.max(changes?.get(peer.node.id) ?? 0, changes?.get("*") ?? 0) < sinceMs &&
      observer.node.nodes().some(({ id, state }) => id === peer.node.id && state === "up")
    );
  }

  /** True if, from this time until now, nothing can have kept the presences of two nodes from each other. */
  isInSyncSince(one: TestApp, other: TestApp, sinceMs: number): boolean {
    const upSinceMs = sinceMs - PRESENCE_REPAIR_MS.noticed - this.lagMs;
    return (
      this.isUpSince(one, other, upSinceMs) &&
      this.isUpSince(other, one, upSinceMs) &&
      !this.faultsBetween(one, other).mayBeUnrepaired(sinceMs, this.#record.cluster.nowMs)
    );
  }

  faultsBetween(one: TestApp, other: TestApp): PairFaults {
    const pair = [nodeIndexOf(one.simulatedNode.name), nodeIndexOf(other.simulatedNode.name)] as const;
    const faults = this.#faultsByPair.get(pair.join()) ?? new PairFaults(this.#record.plan, pair, this.lagMs);
    this.#faultsByPair.set(pair.join(), faults);
    return faults;
  }

  /** Checks what a node shows of a topic. Its own presences must be current, and those of others as recent as `horizon` says. */
  checkView(invariant: string, viewer: TestApp, topic: string, view: Presences, horizon: Horizon): void {
    const record = this.#record;
    const versions = this.#byTopic.get(topic) ?? new Map<string, PresenceVersion>();
    const report = (rule: string, what: string): void =>
      record.reportViolation(rule, `${topic} on ${viewer.node.id} ${what}`);
    const shown = new Set<string>();
    for (const [key, { metas }] of Object.entries(view))
      for (const { meta, phx_ref } of metas) {
        const version = versions.get(phx_ref);
        if (version?.key !== key || version.meta !== meta || shown.has(phx_ref))
          report("a topic shows only what was tracked in it", `has ${key} ${phx_ref}`);
        shown.add(phx_ref);
      }
    const known = new Set(viewer.node.nodes().map(({ id }) => id));
    const horizons = new Map<TestApp, number | undefined>([[viewer, Number.POSITIVE_INFINITY]]);
    for (const { fromMs, key, owner, ref, untilMs } of versions.values()) {
      const isShown = shown.has(ref);
      if (isShown && !known.has(owner.node.id))
        report("a node that is down has no presences", `has ${key} of ${owner.node.id}`);
      if (isShown && owner !== viewer) record.recordCoverage("a presence of another node is shown");
      if (isShown === (untilMs === undefined)) continue;
      if (!horizons.has(owner)) horizons.set(owner, horizon(owner));
      const changedAtMs = untilMs ?? fromMs;
      if (changedAtMs >= (horizons.get(owner) ?? Number.NEGATIVE_INFINITY)) continue;
      report(
        owner === viewer ? "a presence shows its latest update" : invariant,
        `${isShown ? "still has" : "lacks"} ${key} ${ref} of ${owner.node.id}, changed at ${changedAtMs.toFixed(1)} ms`,
      );
    }
  }
}
