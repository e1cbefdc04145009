import type { Linked, LinkedList } from "../../kernel/collections/linked-list.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { OpenClaim } from "../arbiter/claimer.ts";
import type { Command, Outcome } from "../messages.ts";

/** A running or queued name command. Commands for the same name run one at a time. */
export interface Task extends Linked<Task> {
  readonly command: Command;
  readonly resolver: number;
  readonly done: (outcome: Outcome) => void;
  /** When the command arrived at this node. */
  readonly sinceMs: number;
  started: boolean;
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

/** Returns the process that a command names, if any. */
export function targetOf(command: Command): Pid | undefined {
  return command.kind === "transfer" ? command.to : command.kind === "update" ? undefined : command.pid;
}
