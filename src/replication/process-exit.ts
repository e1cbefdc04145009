import { exitReason } from "../wire/reason.ts";
import { nat, type RecordOf, type Shape } from "../wire/schema.ts";

/** Log operation for a process exit. It removes all the process's names and memberships in the scope at once. */
export const processExit = { serial: nat, reason: exitReason } as const satisfies Shape;

export type ProcessExit = { readonly kind: "exit" } & RecordOf<typeof processExit>;
