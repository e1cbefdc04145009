import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import {
  fromMemberMeta,
  type PresenceEvent,
  type Presences,
} from "../../../../src/features/pubsub/presence.ts";
import type { Presence } from "../../../../src/features/pubsub/types.ts";
import type { NameEvent } from "../../../../src/global/types.ts";
import type { GroupEvent, Member as GroupMember } from "../../../../src/groups/types.ts";
import type { Pid } from "../../../../src/kernel/ids.ts";
import type { NodeEvent, NodeView } from "../../../../src/monitor/types.ts";
import type { Registration } from "../../../../src/resolve/types.ts";
import type { WatchIterator } from "../../../../src/runtime/types.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import { findFirstMapDifference } from "../../checking/map-difference.ts";
import { describeNameConflictOutcome, describeUnregisterReason } from "../../coverage/coverage-recorder.ts";
import { PUBSUB_TOPICS } from "../plans/generate.ts";
import { nodeIndexOf, type SimulationRecorder } from "../simulation-recorder.ts";
import type { ExitReasonChecker } from "./exit-reasons.ts";

/** The node and the presence tracker to watch. */
export interface WatchedNodeAndPresence {
  readonly node: ClusterNode;
  readonly presence: Presence;
}

export interface WatchEventReplayerOptions {
  readonly exitReasonChecker: ExitReasonChecker;
  readonly onMembershipEvent?: ((event: NodeEvent) => void) | undefined;
  /** Watch only one name and one group. By default, the plan decides this for each node. */
  readonly usesWatchFilter?: boolean | undefined;
  /** How long the reader takes for each event. */
  readonly delayPerEventMs?: number | undefined;
  /** Aborting this signal closes the watches. */
  readonly signal?: AbortSignal | undefined;
}

/** More resyncs than this at one instant of virtual time count as an endless loop. */
const MAX_WATCH_RESYNCS = 100;

/** The name and group that filtered watches use. */
const WATCH_FILTER = { name: "x", group: "g" } as const;

/** Rebuilds a node's names, groups, peers and presences from watch events, to compare them with the node's own tables. */
export class WatchEventReplayer {
  readonly registeredNames = new Map<string, string>();
  readonly groups = new Map<string, string>();
  readonly nodes = new Map<string, string>();
  /** The watched presences, by topic and `phx_ref`. */
  readonly presences = new Map<string, string>();
  /** The topics whose watch has had its first event. */
  readonly loadedTopics = new Set<string>();
  readonly #runRecorder: SimulationRecorder;
  readonly #nodeInstance: NodeInstance;
  readonly #exitReasonChecker: ExitReasonChecker;
  readonly #watchFilter: typeof WATCH_FILTER | undefined;
  readonly #delayPerEventMs: number;
  readonly #watchIterators: WatchIterator<unknown>[] = [];
  #lastEventReadAtMs = 0;

  constructor(
    record: SimulationRecorder,
    member: NodeInstance,
    { node, presence }: WatchedNodeAndPresence,
    options: WatchEventReplayerOptions,
  ) {
    const { exitReasonChecker, onMembershipEvent, delayPerEventMs: paceMs = 0, signal } = options;
    const isFiltered = options.usesWatchFilter ?? record.plan.watchingOne?.includes(nodeIndexOf(member.name));
    this.#runRecorder = record;
    this.#nodeInstance = member;
    this.#exitReasonChecker = exitReasonChecker;
    this.#delayPerEventMs = paceMs;
    this.#watchFilter = isFiltered === true ? WATCH_FILTER : undefined;
    this.#readEvents("names", node.names.watch(this.#watchFilter?.name, { signal }), (event) =>
      this.#applyNameEvent(event),
    );
    this.#readEvents("groups", node.groups.watch(this.#watchFilter?.group, { signal }), (event) =>
      this.#applyGroupEvent(event),
    );
    this.#readEvents("nodes", node.watchNodes({ signal }), (event) => {
      this.#applyNodeEvent(event);
      onMembershipEvent?.(event);
    });
    for (const topic of PUBSUB_TOPICS)
      this.#readEvents("presences", presence.watch(topic, { signal }), (event) =>
        this.#applyPresenceEvent(topic, event),
      );
  }

  /** The number of watches that were opened. */
  get watchCount(): number {
    return this.#watchIterators.length;
  }

  /** True if a slow reader may still have unread events. */
  get mayHaveUnreadEvents(): boolean {
    return (
      this.#delayPerEventMs > 0 &&
      this.#runRecorder.cluster.nowMs <= this.#lastEventReadAtMs + this.#delayPerEventMs
    );
  }

  /** Closes the first `count` watches. */
  closeWatches(count = this.watchCount): void {
    for (const watch of this.#watchIterators.slice(0, count)) void watch.return();
  }

  /** Checks that the state rebuilt from watch events matches the node's tables. */
  checkMatchesNodeState(targets: WatchedNodeAndPresence): void {
    const difference = this.diffWithNodeState(targets);
    if (difference !== undefined)
      this.#runRecorder.reportViolation("watch events add up to the node's tables", difference);
  }

  /** Describes the first difference between the state rebuilt from watch events and the node's tables. */
  diffWithNodeState({ node, presence }: WatchedNodeAndPresence): string | undefined {
    let first: string | undefined;
    const compare = (
      what: string,
      actual: ReadonlyMap<string, string>,
      seen: ReadonlyMap<string, string>,
    ) => {
      const found = findFirstMapDifference(actual, seen);
      first ??=
        found &&
        `${what} on ${this.#nodeInstance.name}: ${found.key} is ${found.leftValue}, watched as ${found.rightValue}`;
    };
    const only = this.#watchFilter;
    const names = new Map(
      [...node.names.list()].filter(({ name }) => only === undefined || name === only.name).map(toNameEntry),
    );
    const groups = new Map(
      node.groups
        .list()
        .filter((group) => only === undefined || group === only.group)
        .flatMap((group) => node.groups.members(group).map((member) => toGroupEntry(group, member))),
    );
    const nodes = new Map(node.nodes().map(toNodeEntry));
    compare("names", names, this.registeredNames);
    compare("groups", groups, this.groups);
    // With bus routing no groups back the presences, and a watch begins only when its topic is loaded.
    const isBus = this.#runRecorder.plan.routing === "bus";
    const topics = PUBSUB_TOPICS.filter((topic) => !isBus || this.loadedTopics.has(topic));
    const presencesOf = (topic: string) =>
      isBus ? toPresenceEntries(topic, presence.list(topic)) : presencesFromGroupMembers(node, topic);
    const presences = new Map(topics.flatMap(presencesOf));
    compare("presences", presences, this.presences);
    // `list()` and `watch()` share one table, so compare each with the underlying group members.
    for (const topic of topics) {
      const listed = presence.list(topic);
      const byKey = Object.keys(listed).map(
        (key) => [key, { metas: presence.getByKey(topic, key) }] as const,
      );
      const actual = new Map(presencesOf(topic));
      compare("presences, listed", actual, new Map(toPresenceEntries(topic, listed)));
      compare("presences by key", actual, new Map(toPresenceEntries(topic, Object.fromEntries(byKey))));
    }
    compare("nodes", nodes, this.nodes);
    return first;
  }

  #readEvents<E extends NameEvent | GroupEvent | NodeEvent | PresenceEvent>(
    what: string,
    events: WatchIterator<E>,
    apply: (event: E) => void,
  ): void {
    const record = this.#runRecorder;
    this.#watchIterators.push(events);
    const read = async (): Promise<void> => {
      let isFirst = true;
      let resyncs = { atMs: 0, count: 0 };
      for await (const event of events) {
        if (isFirst !== (event.kind === "state"))
          record.reportViolation(
            "a watch starts with a snapshot",
            `${what} on ${this.#nodeInstance.name}: ${event.kind}`,
          );
        isFirst = false;
        if (event.kind === "resync") {
          record.recordCoverage("a watcher falls behind");
          const { nowMs } = record.cluster;
          resyncs = { atMs: nowMs, count: resyncs.atMs === nowMs ? resyncs.count + 1 : 1 };
          // Stop reading, because an endless series of resyncs would block the simulation.
          if (resyncs.count > MAX_WATCH_RESYNCS) {
            record.reportViolation(
              "a slow watcher gets a single resync",
              `${what} on ${this.#nodeInstance.name}`,
            );
            return;
          }
        }
        record.recordTraceEvent(
          this.#nodeInstance.name,
          `sees ${formatEvent(event)}`,
          what === "nodes" ? "nodeEvent" : "seen",
        );
        apply(event);
        this.#lastEventReadAtMs = record.cluster.nowMs;
        // This timer would count as one that the stopped node has leaked.
        if (this.#delayPerEventMs > 0 && this.#nodeInstance.state === "running")
          await new Promise<void>((resolve) =>
            this.#nodeInstance.clock.after(this.#delayPerEventMs, resolve),
          );
      }
    };
    read().catch((error: unknown) => {
      record.recordTraceEvent(this.#nodeInstance.name, `${what}: the watch ends with ${String(error)}`);
    });
  }

  #applyNameEvent(event: NameEvent): void {
    switch (event.kind) {
      case "state":
      case "resync":
        this.registeredNames.clear();
        for (const registration of event.registrations)
          this.registeredNames.set(...toNameEntry(registration));
        return;
      case "registered":
      case "updated": {
        const [name, entry] = toNameEntry(event.registration);
        const before = this.registeredNames.get(name);
        const isHeld = before?.startsWith(`${event.registration.pid} `) === true;
        if (event.kind === "updated" ? !isHeld : before !== undefined)
          this.#runRecorder.reportViolation(
            "a name is free, then registered, then updated",
            `${event.kind} ${entry} on ${this.#nodeInstance.name}, where ${name} was ${before}`,
          );
        this.registeredNames.set(name, entry);
        return;
      }
      case "unregistered": {
        this.#runRecorder.recordCoverage(`a name ends: ${describeUnregisterReason(event.reason)}`);
        this.#exitReasonChecker.checkReportedReason(
          this.#nodeInstance.name,
          event.registration.pid,
          event.reason,
        );
        const [name, entry] = toNameEntry(event.registration);
        const before = this.registeredNames.get(name);
        if (before !== entry)
          this.#runRecorder.reportViolation(
            "only what was registered is unregistered",
            `${name} of ${entry} on ${this.#nodeInstance.name}, where it was ${before}`,
          );
        this.registeredNames.delete(name);
        return;
      }
      case "clash":
        this.#runRecorder.recordCoverage(
          `a verdict is reported: ${describeNameConflictOutcome(event.verdict)}`,
        );
        return;
    }
  }

  #applyGroupEvent(event: GroupEvent): void {
    switch (event.kind) {
      case "state":
      case "resync":
        this.groups.clear();
        for (const [group, members] of event.groups)
          for (const member of members) this.groups.set(...toGroupEntry(group, member));
        return;
      case "joined":
      case "updated":
        this.groups.set(...toGroupEntry(event.group, event.member));
        return;
      case "left":
        this.#exitReasonChecker.checkReportedReason(this.#nodeInstance.name, event.member.pid, event.reason);
        if (!this.groups.delete(toGroupEntry(event.group, event.member)[0]))
          this.#runRecorder.reportViolation(
            "only a member leaves a group",
            `${event.group} on ${this.#nodeInstance.name}`,
          );
        return;
    }
  }

  #applyPresenceEvent(topic: string, event: PresenceEvent): void {
    if (event.kind !== "diff") {
      this.loadedTopics.add(topic);
      for (const key of [...this.presences.keys()])
        if (key.startsWith(`${topic} `)) this.presences.delete(key);
      for (const entry of toPresenceEntries(topic, event.presences)) this.presences.set(...entry);
      return;
    }
    const joins = toPresenceEntries(topic, event.joins);
    const leaves = toPresenceEntries(topic, event.leaves);
    if (joins.length > 0 && leaves.length > 0) this.#runRecorder.recordCoverage("a diff of joins and leaves");
    if (leaves.length > 1) this.#runRecorder.recordCoverage("a diff of several leaves");
    for (const [key, entry] of joins) {
      if (this.presences.has(key))
        this.#runRecorder.reportViolation(
          "an existing presence does not join again",
          `${entry} on ${this.#nodeInstance.name}`,
        );
      this.presences.set(key, entry);
    }
    for (const [key, entry] of leaves) {
      if (!this.presences.delete(key))
        this.#runRecorder.reportViolation(
          "only an existing presence leaves",
          `${entry} on ${this.#nodeInstance.name}`,
        );
    }
  }

  #applyNodeEvent(event: NodeEvent): void {
    switch (event.kind) {
      case "state":
      case "resync":
        this.nodes.clear();
        for (const node of event.nodes) this.nodes.set(...toNodeEntry(node));
        return;
      case "down":
        this.nodes.delete(event.node.id);
        return;
      case "up":
      case "suspect":
        this.nodes.set(...toNodeEntry(event.node));
        return;
      case "gap":
        return;
    }
  }
}

function toNameEntry({ name, pid, meta }: Registration): [string, string] {
  return [name, `${pid} ${JSON.stringify(meta)}`];
}

function toNodeEntry({ id, state }: NodeView): [string, string] {
  return [id, state];
}

export function toGroupEntry(group: string, { pid, joins, meta }: GroupMember): [string, string] {
  return [`${group} ${pid}`, `${joins} ${JSON.stringify(meta)}`];
}

export function toPresenceEntries(topic: string, presences: Presences): readonly [string, string][] {
  return Object.entries(presences).flatMap(([key, { metas }]) =>
    metas.map((meta): [string, string] => [
      `${topic} ${meta.phx_ref}`,
      `${topic} ${key} ${JSON.stringify(meta)}`,
    ]),
  );
}

/** @param onlyPid return only the presences of this process */
export function presencesFromGroupMembers(
  node: ClusterNode,
  topic: string,
  of?: Pid,
): readonly [string, string][] {
  return node.groups
    .members(`presence:default:${topic}`)
    .filter(({ pid }) => of === undefined || pid === of)
    .flatMap(({ meta }) => fromMemberMeta(meta))
    .flatMap(({ key, meta }) => toPresenceEntries(topic, Object.fromEntries([[key, { metas: [meta] }]])));
}

/** Formats an event as one line, for the fingerprint and the trace. */
function formatEvent(event: NameEvent | GroupEvent | NodeEvent | PresenceEvent): string {
  const reason = "reason" in event ? `: ${event.reason.kind}` : "";
  if ("registration" in event)
    return `${event.kind} ${event.registration.name} ${event.registration.pid}${reason}`;
  if ("member" in event) return `${event.kind} ${event.group} ${event.member.pid}${reason}`;
  if ("node" in event) return `${event.kind} ${event.node.id}${reason}`;
  if (event.kind === "diff")
    return `diff of ${Object.keys(event.joins).join()} and, gone, ${Object.keys(event.leaves).join()}`;
  return event.kind;
}
