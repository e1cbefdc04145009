import { valueAt } from "../../kernel/unknown-fields.ts";

/** The SQLSTATE, if the server has sent the error. */
function codeOf(error: unknown): string {
  return String(valueAt(error, ["code"]));
}

/** True for a deadlock, or a conflict at an isolation level above READ COMMITTED. The statement had no effect. */
export function wasRolledBack(error: unknown): boolean {
  return codeOf(error).startsWith("40") && codeOf(error) !== "40003";
}

export function isLockTimeout(error: unknown): boolean {
  return codeOf(error) === "55P03";
}

/** True if the statement conflicted with another transaction. The connection is still usable. */
export function isConflict(error: unknown): boolean {
  return wasRolledBack(error) || isLockTimeout(error);
}

/** True if a statement did not run, because the program has discarded it (`DISCARD ALL`) or changes its text, as some tracers do. */
export function isNotPrepared(error: unknown): boolean {
  return (
    codeOf(error) === "26000" ||
    String(valueAt(error, ["message"])).startsWith("Prepared statements must be unique")
  );
}

export function isTableMissing(error: unknown): boolean {
  return codeOf(error) === "42P01";
}
