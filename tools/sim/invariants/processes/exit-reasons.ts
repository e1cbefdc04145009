import type { ExitReason } from "../../../../src/kernel/exit-reason.ts";
import { type NodeId, nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import type { Down } from "../../../../src/monitor/types.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import { planLosesNoMessages } from "../../plans/plan-predicates.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

type NodeEvent = Extract<NodeEffect, { kind: "nodeEvent" }>["event"];
type GroupLeftEvent = Extract<Extract<NodeEffect, { kind: "groupEvent" }>["event"], { kind: "left" }>;

/** Every observer gets the true reason for an exit: the process's own exit reason, or the cause of its node going down. */
export class ProcessExitReasonChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;
  readonly #isNetworkLossless: boolean;
  /** For each node, the cause with which it declared each peer down. */
  readonly #nodeDownCauses = new Map<SimulatedNode, Map<NodeId, string>>();
  /** The members that left a group explicitly, keyed by group and pid. */
  readonly #membersThatLeftGroups = new Set<string>();

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
    this.#isNetworkLossless = planLosesNoMessages(world.plan);
  }

  checkAfterRequestOrEvent(node: SimulatedNode, input: NodeInput, effects: readonly NodeEffect[]): void {
    if (input.kind === "leave")
      for (const pid of input.pids) this.#membersThatLeftGroups.add(`${input.group} ${pid}`);
    const gone: NodeId[] = [];
    for (const effect of effects) {
      if (effect.kind !== "nodeEvent") continue;
      if (effect.event.kind === "down") gone.push(effect.event.node.id);
      this.#onNodeEvent(node, effect.event);
    }
    for (const effect of effects) {
      if (effect.kind === "down") this.#onMonitorFired(node, effect.down);
      else if (effect.kind === "groupEvent" && effect.event.kind === "left")
        this.#onMemberLeftGroup(node, input, effect.event, gone);
      else if (effect.kind === "nameEvent" && effect.event.kind === "unregistered")
        this.#checkExitReason(
          node,
          effect.event.registration.name,
          effect.event.registration.pid,
          effect.event.reason,
        );
    }
  }

  #onNodeEvent(node: SimulatedNode, event: NodeEvent): void {
    if (!("node" in event)) return;
    let causes = this.#nodeDownCauses.get(node);
    if (causes === undefined) {
      causes = new Map();
      this.#nodeDownCauses.set(node, causes);
    }
    const { id } = event.node;
    if (event.kind !== "down") {
      causes.delete(id);
      return;
    }
    const cause = event.reason.kind === "nodeDown" ? event.reason.cause : event.reason.kind;
    causes.set(id, cause);
    const peer = this.#cluster.nodeById(id);
    if (cause === "left" && peer?.isAlive === true)
      this.#cluster.throwInvariantViolation(
        "exit reasons are accurate",
        `${id} has left, says ${node.id}, and it runs`,
      );
    // "replaced" is valid too: the new incarnation's messages may arrive before the old one's goodbye.
    if (cause !== "left" && cause !== "replaced" && this.#isNetworkLossless && peer?.isShuttingDown === true)
      this.#cluster.throwInvariantViolation(
        "exit reasons are accurate",
        `${id} has left; ${node.id} says ${cause}`,
      );
  }

  #onMonitorFired(node: SimulatedNode, { pid, node: owner, reason }: Down): void {
    if (reason.kind === "nodeDown") this.#onNodeDown(node, owner, reason, "down");
    else if (pid !== undefined && reason.kind === "noSuchProcess") {
      // `noSuchProcess` is wrong if the process's node is up, because the real exit reason was available.
      if (node.stateMachine.isUp(owner)) this.#reportWrongExitReason(node, `down of ${pid}`, reason);
    } else if (pid !== undefined) this.#checkExitReason(node, "down", pid, reason);
  }

  #onMemberLeftGroup(
    node: SimulatedNode,
    input: NodeInput,
    { group, member, reason }: GroupLeftEvent,
    gone: readonly NodeId[],
  ): void {
    const { pid } = member;
    const subject = `${pid} left ${group}`;
    if (reason.kind !== "released") {
      this.#checkExitReason(node, subject, pid, reason);
      return;
    }
    // A member that is missing from a snapshot is reported as released, because the real reason is lost.
    const mayBeUnknown = !this.#isNetworkLossless && member.node !== node.id;
    const isTrue =
      member.node === node.id
        ? input.kind === "leave"
        : mayBeUnknown || this.#membersThatLeftGroups.has(`${group} ${pid}`);
    if (!isTrue || gone.includes(member.node)) this.#reportWrongExitReason(node, subject, reason);
  }

  #checkExitReason(node: SimulatedNode, subject: string, pid: Pid, reason: { readonly kind: string }): void {
    if (reason.kind === "released" || reason.kind === "takenOver") return;
    // A process can lose its name in a clash and keep running.
    if (reason.kind === "nameClash" && subject !== "down") return;
    const owner = nodeOfPid(pid);
    if (reason.kind === "nodeDown") this.#onNodeDown(node, owner, reason as ExitReason, subject);
    else if (this.#cluster.nodeById(owner)?.exitReasonByPid.get(pid)?.kind !== reason.kind)
      this.#reportWrongExitReason(node, `${subject}, ${pid}`, reason);
  }

  #onNodeDown(node: SimulatedNode, owner: NodeId, reason: ExitReason, subject: string): void {
    if (reason.kind !== "nodeDown") return;
    const known = this.#nodeDownCauses.get(node)?.get(owner);
    if (reason.node !== owner || (known !== undefined && reason.cause !== known))
      this.#reportWrongExitReason(node, `${subject} of ${owner}, which is ${known}`, {
        kind: `${reason.node} ${reason.cause}`,
      });
  }

  #reportWrongExitReason(node: SimulatedNode, subject: string, { kind }: { readonly kind: string }): never {
    this.#cluster.throwInvariantViolation("exit reasons are accurate", `${subject}, on ${node.id}: ${kind}`);
  }
}
