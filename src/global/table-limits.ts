import type { Value } from "../kernel/value.ts";
import type { NameContext } from "./context.ts";
import type { Outcome } from "./messages.ts";
import { memoryOfName } from "./name-entry.ts";

/**
 * Scope of the names that record who owns each object shard. Exempt from `limits.tableBytes`: they are few, and shards must be
 * able to move while the tables are full.
 */
export const SHARD_SCOPE = "rollcall:objects";

/**
 * Returns the limit that this node would exceed by writing the name, if any. Replacing an entry with one that is no larger is
 * always allowed.
 *
 * @param namesHere number of entries that this node has in all its scopes
 */
export function exceededLimit(
  { limits, log, node, table }: NameContext,
  namesHere: number,
  name: string,
  meta: Value,
): Outcome | undefined {
  if (namesHere >= limits.namesPerNode && table.entryOf(node.self, name) === undefined)
    return { kind: "limit", limit: "namesPerNode", allowed: limits.namesPerNode };
  const { budget } = table;
  const bytes = memoryOfName(name, meta);
  if (budget.hasRoom(bytes) || log.scope === SHARD_SCOPE) return undefined;
  const replaced = table.holder(name);
  const growth = bytes - (replaced === undefined ? 0 : memoryOfName(name, replaced.meta));
  if (growth <= 0 || budget.hasRoom(growth)) return undefined;
  return { kind: "limit", limit: budget.limit, allowed: budget.bytes };
}
