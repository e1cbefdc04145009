import type { ExitReason } from "../kernel/exit-reason.ts";
import { exitReason } from "../wire/reason.ts";
import { nat, type Shape } from "../wire/schema.ts";

/** Log operation for a process exit. It removes all the process's names and memberships in the scope at once. */
export interface ProcessExit {
  readonly kind: "exit";
  readonly serial: number;
  readonly reason: ExitReason;
}

export const processExit = { serial: nat, reason: exitReason } as const satisfies Shape;
