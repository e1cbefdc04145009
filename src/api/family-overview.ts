import { familyOfGroup, hostsOf } from "../features/singleton/family/family-group.ts";
import { type CandidateStatus, singletonOfGroup } from "../features/singleton/singleton-group.ts";
import { compareText, type NodeId } from "../kernel/ids.ts";
import type { ClusterNode } from "./cluster-node.ts";

const MAX_FAILING_KEYS = 5;

/** Returns all families of `node.singletons` for operators, sorted by name. No row grows with the number of keys. */
export function familiesOf(node: ClusterNode) {
  const groups = [...node.groups.list()].sort(compareText);
  const tallies = new Map<string | undefined, ReturnType<typeof emptyTally>>();
  for (const name of groups.map(familyOfGroup))
    if (name !== undefined) tallies.set(name, emptyTally(node, name));
  for (const group of groups) {
    const job = singletonOfGroup(group);
    if (job === undefined) continue;
    const candidates = node.groups
      .sharedMembers<CandidateStatus>(group)
      .filter(({ meta }) => meta?.family !== undefined);
    const tally = tallies.get(candidates[0]?.meta.family);
    if (tally === undefined) continue;
    tally.jobs += 1;
    const holders = candidates.filter(({ meta }) => meta.runs);
    for (const { node } of holders) tally.running.set(node, (tally.running.get(node) ?? 0) + 1);
    const failed = candidates.find(({ meta }) => meta.failed !== undefined);
    if (holders.length === 0 && failed?.meta.failed !== undefined)
      tally.failing.push({
        key: job.slice(tally.name.length + 1),
        node: failed.node,
        reason: failed.meta.failed,
      });
  }
  return Array.from(tallies.values(), ({ failing, running, ...rest }) => ({
    ...rest,
    nodes: Array.from(running, ([node, running]) => ({ node, running })),
    failingCount: failing.length,
    failing: failing.slice(0, MAX_FAILING_KEYS),
  })).filter(({ nodes }) => nodes.length > 0);
}

function emptyTally(node: ClusterNode, name: string) {
  const hosts = hostsOf(node, name).sort((a, b) => compareText(a.node, b.node));
  const running = new Map(hosts.map((host) => [host.node, 0]));
  const failing: { key: string; node: NodeId; reason: string }[] = [];
  return { name, strict: hosts.some(({ meta }) => meta.strict), jobs: 0, running, failing };
}
