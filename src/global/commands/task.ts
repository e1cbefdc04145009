import type { Linked, LinkedList } from "../../kernel/collections/linked-list.ts";
import type { NodeId, Pid } from "../../kernel/ids.ts";
import type { OpenClaim } from "../arbiter/claimer.ts";
import type { Command, Outcome } from "../messages.ts";

export type CommandOf<Kind extends Command["kind"]> = Extract<Command, { kind: Kind }>;

/** A running or queued name command. Commands for the same name run one at a time. */
export interface Task extends Linked<Task> {
  readonly command: Command;
  readonly resolver: number;
  readonly done: (outcome: Outcome) => void;
  /** When the command arrived at this node. */
  readonly sinceMs: number;
  started: boolean;
  /** When the task's latest claim began. */
  claimedAtMs: number;
  /** The holder that caused the refusal of an earlier task, if that refusal also answers this one. */
  takenBy: Pid | undefined;
  /** The claim to withdraw if the task is cancelled. */
  claim: OpenClaim<Task> | undefined;
  cancel: (() => void) | undefined;
}

/** The tasks for one name. The first one is running. */
export interface TaskQueue {
  readonly tasks: LinkedList<Task>;
  /** True while a call further up the stack is draining this queue. */
  draining: boolean;
}

/**
 * Applies a task's refusal to the plain registrations directly behind it, so that they need no round trip each. Those that arrived
 * after the claim began must ask again, because their callers may know of a later release.
 */
export function shareRefusal(task: Task, holder: Pid): void {
  for (let next = task.newer; next !== undefined && next.sinceMs < task.claimedAtMs; next = next.newer) {
    if (next.command.kind !== "register" || next.command.takeover || next.command.pid === holder) return;
    next.takenBy = holder;
  }
}

/** Returns the process that a command names, if any. */
export function targetOf(command: Command): Pid | undefined {
  return command.kind === "transfer" ? command.to : command.kind === "update" ? undefined : command.pid;
}

/** True if the command may have run, but its node no longer knows the answer. */
export function isForgotten(outcome: Outcome): boolean {
  return outcome.kind === "nodeDown" && outcome.leaving === false;
}

/** True if a transfer failed because the holder's node declared the target's node down. */
export function hasLostTarget(outcome: Outcome, target: NodeId): boolean {
  return outcome.kind === "nodeDown" && outcome.node === target && outcome.leaving === undefined;
}

/** A table key for a command's process and name. */
export function keyOf(command: Command): string {
  return `${targetOf(command)} ${command.name}`;
}
