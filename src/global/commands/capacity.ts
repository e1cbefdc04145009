import { SHARD_SCOPE } from "../../kernel/internal-symbols.ts";
import type { Value } from "../../kernel/values/value.ts";
import type { NameContext } from "../context.ts";
import type { Outcome } from "../messages.ts";
import { memoryOfName } from "../table/name-entry.ts";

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
