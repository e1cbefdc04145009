import { makePid, type Pid } from "../../kernel/ids.ts";
import type { NameContext } from "../context.ts";
import { type NameEntry, pidOf } from "../table/name-entry.ts";
import { isTombstone, type NameEnd, type SupersededHow } from "../table/name-ops.ts";
import type { Notice } from "../types.ts";

/** Returns the logged reason for the end of a superseded registration. `winner` is undefined if a tombstone superseded it. */
export function endOfLoser(name: string, winner: Pid | undefined, how: SupersededHow): NameEnd {
  if (how !== "takenOver") return { kind: "ended", reason: { kind: "nameClash", name, winner } };
  return winner === undefined ? { kind: "released" } : { kind: "takenOver", by: winner };
}

/** Ends or notifies the process whose registration was superseded by the entry `by`. */
export function informLoser(context: NameContext, pid: Pid, by: NameEntry, how: SupersededHow): void {
  const { name } = by;
  const { scope } = context.log;
  const winner = isTombstone(by) ? undefined : pidOf(by);
  const notify = (notice: Notice): void => context.emit({ kind: "notify", pid, notice });
  if (how === "clashExit") context.emit({ kind: "exit", pid, reason: { kind: "nameClash", name, winner } });
  else if (how === "clashNotify" || how === "clashFreed") {
    notify({ kind: "nameClash", name, scope, ...(winner === undefined ? {} : { winner }) });
  } else if (how === "takenOver") {
    // The new holder may already have released the name by the time this node learns of the takeover.
    const newHolder = winner ?? (by.was === 0 ? undefined : makePid(by.owner, by.was));
    if (newHolder !== undefined && newHolder !== pid)
      notify({ kind: "nameTakenOver", name, scope, by: newHolder });
  }
}
