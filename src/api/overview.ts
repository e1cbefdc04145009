import { groupOf, hostMetaOf, typeOfGroup } from "../features/objects/host-meta.ts";
import {
  type FailingObject,
  type HostReport,
  readReport,
  STORE_CHECK_MS,
  type StoreFailure,
} from "../features/objects/host-report.ts";
import { REPORT } from "../features/objects/messages.ts";
import { hasBit, SHARDS } from "../features/objects/shards.ts";
import { type CandidateStatus, singletonOfGroup } from "../features/singleton/singleton-group.ts";
import { compareText, type NodeId } from "../kernel/ids.ts";
import { asInternal, UNHOSTED_GROUP } from "../kernel/internal-symbols.ts";
import { isText } from "../kernel/validation/text.ts";
import {
  askNodes,
  type Coverage,
  coverageOf,
  type LatencyView,
  type MethodView,
  sumCounters,
  sumMethods,
  summarize,
} from "./call-reports.ts";
import type { ClusterNode } from "./cluster-node.ts";
import { reportTimeoutMs } from "./running-node.ts";
import type { NodeStats } from "./stats.ts";

/*
 * Reports on objects and singletons for operators, used by the command line, the HTTP API and the doctor. Any node can build
 * them.
 */

export interface ObjectTypeView {
  readonly type: string;
  readonly strict: boolean;
  /** Whether states are kept in a store. */
  readonly stored: boolean;
  /** The number of shards without an owner, because none of their objects has been called. */
  readonly free: number;
  /** Empty if nodes have called objects of this type but no node hosts it. */
  readonly hosts: readonly ObjectHostView[];
  /** Nodes whose recent calls to this type failed because no node hosts it. */
  readonly missedBy: readonly NodeId[];
}

export interface ObjectHostView {
  readonly node: NodeId;
  readonly deployment: number;
  /** False while the host is leaving, waits for its store's first answer, or cannot get the leases of strict objects. */
  readonly ready: boolean;
  readonly shards: number;
  /** The number of active objects. Null if the host did not reply. */
  readonly active: number | null;
  readonly awaited: HostReport["awaited"];
  readonly failing: readonly FailingObject[];
  /** Only with `checkStores`: why this host's store does not work. */
  readonly storeFailure?: StoreFailure;
}

export interface TypeCallsView extends Coverage {
  readonly type: string;
  /** The methods that have been used, the slowest first. */
  readonly methods: readonly MethodView[];
  readonly queueWait: LatencyView;
  readonly saveLatency: LatencyView;
  /** Calls that were refused, by limit. */
  readonly refusals: Readonly<Record<string, number>>;
}

export interface SingletonView {
  readonly name: string;
  readonly strict: boolean;
  /** The nodes that run the singleton: normally one, possibly several after a network split. */
  readonly running: readonly NodeId[];
  readonly standingBy: readonly NodeId[];
  /** The nodes on which `start` or `stop` failed, with the reason. An entry stays until a start succeeds there. */
  readonly failures: readonly { readonly node: NodeId; readonly reason: string }[];
}

/** Returns all object types, sorted by name. With `checkStores`, each host also sends a request to its store. */
export async function objectTypesOf(
  node: ClusterNode,
  { checkStores = false } = {},
): Promise<readonly ObjectTypeView[]> {
  const missed = unhostedTypes(node);
  const groups = node.groups.list().flatMap((group) => {
    const type = typeOfGroup(group);
    return type === undefined ? [] : { type, members: node.groups.members(group).filter(hostMetaOf) };
  });
  const pids = groups.flatMap(({ members }) => members.map(({ pid }) => pid));
  const timeoutMs = reportTimeoutMs(node) + (checkStores ? STORE_CHECK_MS : 0);
  const { replies } = await node.multicall(pids, [REPORT, checkStores], asInternal({ timeoutMs }));
  const reports = new Map(replies.map(({ pid, value }) => [pid, readReport(value)]));
  const hosted = groups.flatMap(({ members, type }) => {
    const metas = members.flatMap(({ meta, node: at, pid }) => {
      const known = hostMetaOf({ meta });
      return known === undefined ? [] : { ...known, at, report: reports.get(pid) };
    });
    const [first] = metas;
    if (first === undefined) return [];
    missed.delete(type);
    const hosts = metas.map(({ at, deployment, isAble, report, shards }) => ({
      node: at,
      deployment,
      ready: isAble,
      shards: countShards((shard) => hasBit(shards, shard)),
      active: report?.active ?? null,
      awaited: report?.awaited ?? { shards: 0, forMs: 0 },
      failing: report?.failing ?? [],
      ...(report?.storeFailure === undefined ? {} : { storeFailure: report.storeFailure }),
    }));
    return {
      type,
      strict: first.strict,
      stored: first.isStored,
      free: countShards((shard) => !metas.some(({ shards }) => hasBit(shards, shard))),
      hosts: hosts.sort((a, b) => compareText(a.node, b.node)),
      missedBy: [],
    };
  });
  const unhosted = Array.from(missed, ([type, missedBy]) => ({
    ...{ type, strict: false, stored: false, free: SHARDS, hosts: [] },
    missedBy,
  }));
  return [...hosted, ...unhosted].sort((a, b) => compareText(a.type, b.type));
}

/** Sums the calls of an object type over all its hosts. Resolves with undefined if no node hosts the type. */
export async function callsOfType(node: ClusterNode, type: string): Promise<TypeCallsView | undefined> {
  const group = groupOf(type);
  const members = isText(group) ? node.groups.members(group) : [];
  const hosts = members.filter(hostMetaOf).map((member) => member.node);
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
export function singletonsOf(
  { groups }: Pick<ClusterNode, "groups">,
  { withFamilies = false } = {},
): readonly SingletonView[] {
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
