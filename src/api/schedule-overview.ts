import { newerOf, type ScheduleRecord } from "../features/schedule/record.ts";
import { statusOf } from "../features/schedule/schedule-group.ts";
import type { NodeId } from "../kernel/ids.ts";
import { SCHEDULE_PREFIX } from "../kernel/internal-symbols.ts";
import type { ClusterNode } from "./cluster-node.ts";

/** Returns the cluster's schedules for operators, sorted by name. Any node can build this, without asking the store. */
export function schedulesOf({ groups }: Pick<ClusterNode, "groups">) {
  const ofSchedules = groups.list().filter((group) => group.startsWith(SCHEDULE_PREFIX));
  return ofSchedules.sort().flatMap((group) => {
    const nodes = new Set<NodeId>();
    let holder: { readonly node: NodeId; readonly token: number } | undefined;
    let record: ScheduleRecord | undefined;
    for (const member of groups.sharedMembers(group)) {
      const status = statusOf(member);
      if (status === undefined) continue;
      const { token = 0 } = status;
      nodes.add(member.node);
      record = newerOf(record, status.record);
      if (token > (holder?.token ?? 0)) holder = { node: member.node, token };
    }
    if (nodes.size === 0) return [];
    const { last = null, nextMs = null } = record ?? {};
    return {
      name: group.slice(SCHEDULE_PREFIX.length),
      holder: holder?.node ?? null,
      standingBy: [...nodes].filter((node) => node !== holder?.node).sort(),
      lastRun: last && { dueAtMs: last.dueMs, startedAtMs: last.startedMs, status: last.status },
      nextDueAtMs: nextMs,
    };
  });
}
