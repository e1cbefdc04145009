import type { NameEvent } from "../../../src/global/types.ts";
import type { GroupEvent } from "../../../src/groups/types.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode, TrackedRequest } from "../machine/node.ts";
import type { World } from "../machine/world.ts";

type Left = Extract<GroupEvent, { kind: "left" }>;
type Unregistered = Extract<NameEvent, { kind: "unregistered" }>;

const RULE = "who is said to have left has left";

/**
 * Nobody is said to have left a group more often than it did, or to have released a name that it has had all along: not even to who
 * has missed much, and reads anew who is there.
 */
export class NoFalseLeaveEvents implements Invariant {
  readonly #world: World;
  /** How often each member's own node saw it go, by group and pid; and each holder's, by name and pid. */
  readonly #went = new Map<string, number>();
  /** Since when each holder's own node has shown it under its name. */
  readonly #heldSinceMs = new Map<string, number>();
  readonly #told = new Map<SimNode, Map<string, number>>();

  constructor(world: World) {
    this.#world = world;
  }

  steppedVisibly(node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind === "groupEvent" && effect.event.kind === "left") this.#left(node, effect.event);
      else if (effect.kind === "nameEvent") this.#name(node, effect.event);
    }
  }

  #left(node: SimNode, { group, member, reason }: Left): void {
    const key = `${group} ${member.pid}`;
    const went = this.#went.get(key) ?? 0;
    if (member.node === node.id) {
      this.#went.set(key, went + 1);
      return;
    }
    if (reason.kind !== "released") return;
    const times = this.#tell(node, key);
    if (times > went) this.#world.fail(RULE, `${key}, on ${node.id}: ${times}, not ${went}`);
  }

  #name(node: SimNode, event: NameEvent): void {
    if (event.kind === "unregistered") this.#unregistered(node, event);
    if (event.kind !== "registered" || event.registration.node !== node.id) return;
    const { name, pid } = event.registration;
    this.#heldSinceMs.set(`name ${name} ${pid}`, this.#world.nowMs);
  }

  #unregistered(node: SimNode, { registration: { name, node: owner, pid }, reason }: Unregistered): void {
    const key = `name ${name} ${pid}`;
    if (owner === node.id) {
      this.#went.set(key, (this.#went.get(key) ?? 0) + 1);
      this.#heldSinceMs.delete(key);
      return;
    }
    if (reason.kind !== "released") return;
    const sinceMs = this.#heldSinceMs.get(key) ?? 0;
    const holder = this.#world.nodeOf(owner)?.machine.names(DEFAULT_SCOPE)?.whereis(name);
    if (holder?.pid !== pid) return;
    // Where names clash, a holder may be hidden on its own node, and so may be its end.
    const hasClashed = this.#world.resolverCalls.some(
      ({ atMs, clash }) =>
        atMs >= sinceMs && clash.name === name && clash.contenders.some((each) => each.pid === pid),
    );
    if (hasClashed || this.#wasReleasedByAnother(name, pid, sinceMs)) return;
    if (this.#tell(node, key) > (this.#went.get(key) ?? 0))
      this.#world.fail(RULE, `${name} of ${pid}, on ${node.id}`);
  }

  /**
   * 1. n1 holds a name; n2, which n1 does not hear, takes it over, and releases it or ends. 2. n3 reads so, and shows that it is free,
   * before n1 has given way.
   */
  #wasReleasedByAnother(name: string, pid: Pid, sinceMs: number): boolean {
    const asked = this.#world.allNodes
      .flatMap((node) => [...node.asked.values()])
      .filter(({ what }) => "name" in what && what.name === name);
    return asked.some((taken) => {
      const taker = takerOf(taken);
      // What is asked of a process that stands still is done much later, and in another order: so it counts until when they were open.
      if (taker === undefined || taker === pid || taken.doneAtMs < sinceMs) return false;
      return (
        this.#went.has(`name ${name} ${taker}`) ||
        asked.some(
          ({ answer, doneAtMs, what }) =>
            doneAtMs >= taken.askedAtMs && (what.kind === "unregister" || answer === "gave up"),
        )
      );
    });
  }

  /** @returns how often this node has been told so */
  #tell(node: SimNode, key: string): number {
    const told = this.#told.get(node) ?? new Map<string, number>();
    this.#told.set(node, told);
    const times = (told.get(key) ?? 0) + 1;
    told.set(key, times);
    return times;
  }
}

/** For whom it takes a name, whoever has that. */
function takerOf({ what }: TrackedRequest): Pid | undefined {
  if (what.kind === "transfer") return what.to;
  return what.kind === "register" && what.takeover ? what.pid : undefined;
}
