import type { Pid } from "../kernel/ids.ts";
import { type Field, flag, list, nat, optional, pid, tuple } from "./schema.ts";

/** Maximum length of a call chain. Longer call cycles are not detected, and their calls time out. */
const MAX_CALLERS = 16;

/** The processes whose handlers may be waiting for a call, directly or indirectly, starting with the original caller. */
export interface CallChain {
  /** `message` is the sequence number, within that process, of the message whose handler made the next call. */
  readonly callers: readonly { readonly pid: Pid; readonly message: number }[];
  /**
   * True if every call was made synchronously by its handler. A call made later may come from the handler, or from other code
   * that acts for the process.
   */
  readonly isCertain: boolean;
}

export const callChain: Field<CallChain | undefined> = optional(
  tuple({ callers: list(tuple({ pid, message: nat }), MAX_CALLERS), isCertain: flag }),
);

/** The pids in a call cycle, with the first one repeated at the end. */
export const cycleField = optional(list(pid, MAX_CALLERS + 1));

/** @param before the chain of the call that the caller is handling, if any */
export function extendChain(
  before: CallChain | undefined,
  caller: CallChain["callers"][number],
  isCertain: boolean,
): CallChain {
  const callers = [...(before?.callers ?? []), caller].slice(-MAX_CALLERS);
  return { callers, isCertain: isCertain && before?.isCertain !== false };
}

/** Returns the cycle that this call would close at `pid`, which is busy with `message`. Undefined if there is no cycle. */
export function findCallCycle({ callers }: CallChain, pid: Pid, message: number): readonly Pid[] | undefined {
  const start = callers.findIndex((caller) => caller.pid === pid && caller.message === message);
  return start === -1 ? undefined : [...callers.slice(start).map((caller) => caller.pid), pid];
}
