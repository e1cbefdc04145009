import type { NameEvent } from "../../../src/global/types.ts";
import type { GroupEvent, Member } from "../../../src/groups/types.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Registration } from "../../../src/resolve/types.ts";
import type { InvariantChecker } from "../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../state-machine/cluster.ts";
import type { SimulatedNode } from "../state-machine/node.ts";

const INVARIANT_WATCH_EVENTS_MATCH_STATE = "watch events match the tables";

/** The state that a watcher builds from its events. */
interface StateBuiltFromEvents {
  readonly registeredNames: Map<string, Registration>;
  /** Keyed by group and pid. */
  readonly groupMembers: Map<string, Member>;
}

/** Applying all watch events in order reproduces the node's tables, and no event is a duplicate. */
export class WatchEventReplayChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #replayedStateByNode = new Map<SimulatedNode, StateBuiltFromEvents>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "watching") this.#startWatching(node);
    const view = this.#replayedStateByNode.get(node);
    if (view === undefined) return;
    for (const effect of effects) {
      if (effect.kind === "nameEvent") this.#onNameRegistryEvent(node, view, effect.event);
      else if (effect.kind === "groupEvent") this.#onGroupEvent(node, view, effect.event);
    }
  }

  checkAtEndOfRun(): void {
    for (const node of this.#cluster.runningNodes) {
      const view = this.#replayedStateByNode.get(node);
      if (view !== undefined) this.#compareWithNodeState(node, view);
    }
  }

  #startWatching(node: SimulatedNode): void {
    const view: StateBuiltFromEvents = { registeredNames: new Map(), groupMembers: new Map() };
    this.#replayedStateByNode.set(node, view);
    for (const registration of node.stateMachine.names(DEFAULT_SCOPE)?.list() ?? [])
      view.registeredNames.set(registration.name, registration);
    for (const [group, members] of node.stateMachine.groups(DEFAULT_SCOPE)?.snapshot() ?? [])
      for (const member of members) view.groupMembers.set(`${group} ${member.pid}`, member);
  }

  #onNameRegistryEvent(
    node: SimulatedNode,
    { registeredNames }: StateBuiltFromEvents,
    event: NameEvent,
  ): void {
    if (event.kind !== "registered" && event.kind !== "updated" && event.kind !== "unregistered") return;
    const { name, pid } = event.registration;
    const before = registeredNames.get(name)?.pid;
    const expected = event.kind === "registered" ? undefined : pid;
    if (before !== expected)
      this.#cluster.throwInvariantViolation(
        INVARIANT_WATCH_EVENTS_MATCH_STATE,
        `${name} ${event.kind} on ${node.id}: it was ${before}'s`,
      );
    if (event.kind === "updated" && registeredNames.get(name)?.meta === event.registration.meta)
      this.#cluster.throwInvariantViolation(
        INVARIANT_WATCH_EVENTS_MATCH_STATE,
        `${name} updated on ${node.id}: nothing of it has changed`,
      );
    if (event.kind === "unregistered") registeredNames.delete(name);
    else registeredNames.set(name, event.registration);
  }

  #onGroupEvent(node: SimulatedNode, { groupMembers }: StateBuiltFromEvents, event: GroupEvent): void {
    if (event.kind !== "joined" && event.kind !== "updated" && event.kind !== "left") return;
    const key = `${event.group} ${event.member.pid}`;
    if (groupMembers.has(key) === (event.kind === "joined"))
      this.#cluster.throwInvariantViolation(
        INVARIANT_WATCH_EVENTS_MATCH_STATE,
        `${key} ${event.kind} on ${node.id}: a duplicate event, or one for an unknown member`,
      );
    const known = groupMembers.get(key);
    if (event.kind === "updated" && known?.joins === event.member.joins && known.meta === event.member.meta)
      this.#cluster.throwInvariantViolation(
        INVARIANT_WATCH_EVENTS_MATCH_STATE,
        `${key} updated on ${node.id}: nothing of it has changed`,
      );
    if (event.kind === "left") groupMembers.delete(key);
    else groupMembers.set(key, event.member);
  }

  #compareWithNodeState(node: SimulatedNode, view: StateBuiltFromEvents): void {
    const world: SimulatedCluster = this.#cluster;
    const names = node.stateMachine.names(DEFAULT_SCOPE);
    let shown = 0;
    for (const { name, pid, meta } of names?.list() ?? []) {
      shown += 1;
      const reported = view.registeredNames.get(name);
      if (reported?.pid !== pid || reported.meta !== meta)
        world.throwInvariantViolation(
          INVARIANT_WATCH_EVENTS_MATCH_STATE,
          `${name} is ${pid} with ${meta} on ${node.id}, but events give ${reported?.pid} with ${reported?.meta}`,
        );
    }
    if (shown !== view.registeredNames.size)
      world.throwInvariantViolation(
        INVARIANT_WATCH_EVENTS_MATCH_STATE,
        `${shown} names on ${node.id}, but events give ${view.registeredNames.size}`,
      );
    const groups = node.stateMachine.groups(DEFAULT_SCOPE);
    shown = 0;
    for (const group of groups?.list() ?? []) {
      for (const { pid, joins, meta } of groups?.members(group) ?? []) {
        shown += 1;
        const reported = view.groupMembers.get(`${group} ${pid}`);
        if (reported?.joins !== joins || reported.meta !== meta)
          world.throwInvariantViolation(
            INVARIANT_WATCH_EVENTS_MATCH_STATE,
            `${pid} in ${group}: ${joins}, ${meta} on ${node.id}, but events give ${reported?.joins}, ${reported?.meta}`,
          );
      }
    }
    if (shown !== view.groupMembers.size)
      world.throwInvariantViolation(
        INVARIANT_WATCH_EVENTS_MATCH_STATE,
        `${shown} members on ${node.id}, but events give ${view.groupMembers.size}`,
      );
  }
}
