import type { Pid } from "../../kernel/ids.ts";
import { Value } from "../../kernel/values/value.ts";
import type { NodeCore } from "../core.ts";

const TABLES_FULL = "Names, group members, subscriptions and monitors take too much memory";

/** An upper bound on the memory of one join, excluding metadata. While that much is free, the exact size is not computed. */
const MAX_JOIN_BYTES = 2_048;

/** Encodes metadata for a table, into its own buffer. The encoder returns a view, which would keep a larger buffer alive. */
export function encodeMeta(core: NodeCore, meta: unknown): Value {
  return meta === undefined ? Value.undefined : Value.metaOf(Value.encode(meta, core.metadata, "meta").bytes);
}

/**
 * Checks the table memory limit before local processes join a group or change their metadata. Internal processes are never
 * refused, because objects must be able to move while the tables are full.
 *
 * @throws LimitExceededError over `limits.tableBytes`
 */
export function checkGroupCapacity(
  core: NodeCore,
  scope: string,
  group: string,
  pids: readonly Pid[],
  meta: Value | undefined,
): void {
  const { machine, processes } = core;
  const { tables } = machine.budgets;
  if (tables.hasRoom(pids.length * MAX_JOIN_BYTES + (meta === undefined ? 0 : meta.metaBytes))) return;
  const growth = machine.groups(scope)?.growthOf(group, pids, meta) ?? 0;
  if (growth <= 0 || tables.hasRoom(growth)) return;
  if (pids.every((pid) => processes.find(pid)?.isInternal === true)) return;
  throw tablesFullError(core);
}

export function tablesFullError({ machine, limitErrors }: NodeCore): Error {
  return limitErrors.error("tableBytes", () => machine.budgets.tables.error(TABLES_FULL));
}
