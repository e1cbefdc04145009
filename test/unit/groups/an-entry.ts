import { Entry, NodeMemberships } from "../../../src/groups/entry.ts";
import { Group } from "../../../src/groups/group.ts";
import { ByteBudget } from "../../../src/kernel/memory/byte-budget.ts";
import { Value } from "../../../src/kernel/values/value.ts";
import { nodeNamed } from "../global/entries.ts";

export function anEntry(): Entry {
  const owner = new NodeMemberships(nodeNamed("here"), new ByteBudget("tableBytes", 0));
  return new Entry(new Group("g"), 1, 1, { owner, meta: Value.undefined, joins: 1, refCount: 0 });
}
