import { compareText, type NodeId } from "../kernel/ids.ts";
import { MISSED_GROUP } from "../objects/caller/missed-types.ts";
import { hostMetaOf, typeOfGroup } from "../objects/host-meta.ts";
import { type FailingObject, type HostReport, readReport } from "../objects/host-report.ts";
import { REPORT } from "../objects/messages.ts";
import { hasBit, SHARDS } from "../objects/shards.ts";
import { type Standing, singletonOfGroup } from "./singleton.ts";
import type { ClusterNode } from "./types.ts";

/*
 * What operators are shown of objects and singletons, by whatever way: the command line, HTTP and the doctor. Any node can tell it.
 */

/** How long the hosts have to answer. */
const REPORT_MS = 2_000;

export interface ObjectTypeView {
  readonly type: string;
  readonly strict: boolean;
  /** Whether states are kept in a store. */
  readonly stored: boolean;
  /** Shards that no node owns: nobody has called an object of theirs. */
  readonly free: number;
  /** Empty: nodes have called objects of this type, and none hosts it. */
  readonly hosts: readonly ObjectHostView[];
  /** Nodes that have called its objects in vain lately, because no node hosts it. */
  readonly missedBy: readonly NodeId[];
}

export interface ObjectHostView {
  readonly node: NodeId;
  readonly deployment: number;
  /** False while it leaves, and for strict objects while it cannot reach a majority of the lease servers. */
  readonly ready: boolean;
  readonly shards: number;
  /** Null: it did not answer. */
  readonly active: number | null;
  readonly awaited: HostReport["awaited"];
  readonly failing: readonly FailingObject[];
}

export interface SingletonView {
  readonly name: string;
  readonly strict: boolean;
  /** One node; after a network split perhaps several. */
  readonly running: readonly NodeId[];
  readonly standingBy: readonly NodeId[];
  /** Why it could not start or stop on a node, until it can. */
  readonly failures: readonly { readonly node: NodeId; readonly reason: string }[];
}

/** All object types, in order. */
export async function objectTypesOf(node: ClusterNode): Promise<readonly ObjectTypeView[]> {
  const missed = missedTypes(node);
  const groups = node.groups.list().flatMap((group) => {
    const type = typeOfGroup(group);
    return type === undefined ? [] : { type, members: node.groups.members(group) };
  });
  const pids = groups.flatMap(({ members }) => members.map(({ pid }) => pid));
  const { replies } = await node.multicall(pids, [REPORT], { timeoutMs: REPORT_MS });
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
      shards: countOf((shard) => hasBit(shards, shard)),
      active: report?.active ?? null,
      awaited: report?.awaited ?? { shards: 0, forMs: 0 },
      failing: report?.failing ?? [],
    }));
    return {
      type,
      strict: first.strict,
      stored: first.isStored,
      free: countOf((shard) => !metas.some(({ shards }) => hasBit(shards, shard))),
      hosts: hosts.sort((one, other) => compareText(one.node, other.node)),
      missedBy: [],
    };
  });
  const unhosted = Array.from(missed, ([type, missedBy]) => ({
    ...{ type, strict: false, stored: false, free: SHARDS, hosts: [] },
    missedBy,
  }));
  return [...hosted, ...unhosted].sort((one, other) => compareText(one.type, other.type));
}

/** All singletons, in order. */
export function singletonsOf({ groups }: Pick<ClusterNode, "groups">): readonly SingletonView[] {
  const views = groups.list().flatMap((group) => {
    const name = singletonOfGroup(group);
    if (name === undefined) return [];
    const members = [...groups.members<Partial<Standing> | undefined>(group)].sort((one, other) =>
      compareText(one.node, other.node),
    );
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
  return views.sort((one, other) => compareText(one.name, other.name));
}

function missedTypes({ groups }: ClusterNode): Map<string, NodeId[]> {
  const missed = new Map<string, NodeId[]>();
  for (const { meta, node } of groups.members(MISSED_GROUP))
    for (const type of Array.isArray(meta) ? meta : [])
      if (typeof type === "string") missed.set(type, [...(missed.get(type) ?? []), node]);
  return missed;
}

function countOf(isCounted: (shard: number) => boolean): number {
  let count = 0;
  for (let shard = 0; shard < SHARDS; shard += 1) if (isCounted(shard)) count += 1;
  return count;
}
