import { groupOf, hostMetaOf, typeOfGroup } from "../features/objects/host-meta.ts";
import { type HostReport, readReport, STORE_CHECK_MS } from "../features/objects/host-report.ts";
import { REPORT } from "../features/objects/messages.ts";
import { hasBit, SHARDS } from "../features/objects/shards.ts";
import { type CandidateStatus, singletonOfGroup } from "../features/singleton/singleton-group.ts";
import { compareText, type NodeId } from "../kernel/ids.ts";
import { asInternal, UNHOSTED_GROUP } from "../kernel/internal-symbols.ts";
import { isText } from "../kernel/validation/text.ts";
import { askNodes, coverageOf, sumCounters, sumMethods, summarize } from "./call-reports.ts";
import type { ClusterNode } from "./cluster-node.ts";
import { reportTimeoutMs } from "./running-node.ts";
import type { NodeStats } from "./stats.ts";

/*
 * Reports on objects and singletons for operators, used by the command line, the HTTP API and the doctor. Any node can build
 * them. The schemas of the HTTP API describe the fields.
 */

export type ObjectTypeView = Awaited<ReturnType<typeof objectTypesOf>>[number];
export type ObjectHostView = ReturnType<typeof hostViewOf>;

/** Returns all object types, sorted by name. With `checkStores`, each host tries its store, and may have a `storeFailure`. */
export async function objectTypesOf(node: ClusterNode, { checkStores = false } = {}) {
  const missed = unhostedTypes(node);
  const hosted = hostsByType(node);
  const pids = [...hosted.values()].flat().map(({ pid }) => pid);
  const timeoutMs = reportTimeoutMs(node) + (checkStores ? STORE_CHECK_MS : 0);
  const { replies } = await node.multicall(pids, [REPORT, checkStores], asInternal({ timeoutMs }));
  const reports = new Map(replies.map(({ pid, value }) => [pid, readReport(value)]));
  return [...new Set([...hosted.keys(), ...missed.keys()])].sort(compareText).map((type) => {
    const hosts = hosted.get(type) ?? [];
    return {
      type,
      strict: hosts[0]?.strict ?? false,
      stored: hosts[0]?.isStored ?? false,
      // A shard has no owner until one of its objects is called.
      free: countShards((shard) => !hosts.some(({ shards }) => hasBit(shards, shard))),
      hosts: hosts
        .map((host) => hostViewOf(host, reports.get(host.pid)))
        .sort((a, b) => compareText(a.node, b.node)),
      missedBy: hosts.length > 0 ? [] : (missed.get(type) ?? []),
    };
  });
}

function hostViewOf(host: ReturnType<typeof hostsOf>[number], report: HostReport | undefined) {
  return {
    node: host.node,
    deployment: host.deployment,
    // False while the host is leaving, waits for its store's first answer, or cannot get the leases of strict objects.
    ready: host.isAble,
    shards: countShards((shard) => hasBit(host.shards, shard)),
    active: report?.active ?? null,
    awaited: report?.awaited ?? { shards: 0, forMs: 0 },
    failing: report?.failing ?? [],
    ...(report?.storeFailure === undefined ? {} : { storeFailure: report.storeFailure }),
  };
}

/** Returns the hosts of each type that has any. */
export function hostsByType(node: ClusterNode) {
  const types = node.groups.list().flatMap((group) => typeOfGroup(group) ?? []);
  const all = types.map((type) => [type, hostsOf(node, type)] as const);
  return new Map(all.filter(([, hosts]) => hosts.length > 0));
}

function hostsOf({ groups }: ClusterNode, type: string) {
  const group = groupOf(type);
  return (isText(group) ? groups.members(group) : []).flatMap((member) => {
    const meta = hostMetaOf(member);
    return meta === undefined ? [] : { ...meta, node: member.node, pid: member.pid };
  });
}

/** Sums the calls of an object type over all its hosts. Resolves with undefined if no node hosts the type. */
export async function callsOfType(node: ClusterNode, type: string) {
  const hosts = hostsOf(node, type).map((host) => host.node);
  if (hosts.length === 0) return undefined;
  const reports = await askNodes<NodeStats["objects"]["byType"][string] | null>(node, hosts, {
    kind: "calls",
    type,
  });
  const coverage = coverageOf(hosts, reports);
  const stats = coverage.counted.flatMap((host) => reports.get(host) ?? []);
  return {
    type,
    methods: sumMethods(stats),
    queueWait: summarize(stats.map(({ queueWait }) => queueWait)),
    saveLatency: summarize(stats.map(({ saveLatency }) => saveLatency)),
    refusals: sumCounters(stats.map(({ refusals }) => refusals)),
    ...coverage,
  };
}

/** Returns the singletons sorted by name. The jobs of families are included only with `withFamilies`. */
export function singletonsOf({ groups }: Pick<ClusterNode, "groups">, { withFamilies = false } = {}) {
  const views = groups.list().flatMap((group) => {
    const name = singletonOfGroup(group);
    if (name === undefined) return [];
    const shared = groups.sharedMembers<Partial<CandidateStatus> | undefined>(group);
    if (!withFamilies && shared.some(({ meta }) => meta?.family !== undefined)) return [];
    const members = [...shared].sort((one, other) => compareText(one.node, other.node));
    return {
      name,
      strict: members.some(({ meta }) => meta?.strict === true),
      running: members.filter(({ meta }) => meta?.runs === true).map(({ node }) => node),
      standingBy: members.filter(({ meta }) => meta?.runs !== true).map(({ node }) => node),
      failures: members.flatMap(({ meta, node }) =>
        meta?.failed === undefined ? [] : { node, reason: meta.failed },
      ),
    };
  });
  return views.sort((a, b) => compareText(a.name, b.name));
}

/** Returns the types that nodes have called in vain, with those nodes. */
export function unhostedTypes({ groups }: ClusterNode): Map<string, NodeId[]> {
  const missed = new Map<string, NodeId[]>();
  for (const { meta, node } of groups.members(UNHOSTED_GROUP))
    for (const type of Array.isArray(meta) ? meta : [])
      if (typeof type === "string") missed.set(type, [...(missed.get(type) ?? []), node]);
  return missed;
}

function countShards(isCounted: (shard: number) => boolean): number {
  let count = 0;
  for (let shard = 0; shard < SHARDS; shard += 1) if (isCounted(shard)) count += 1;
  return count;
}
