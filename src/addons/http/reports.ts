import { z } from "@hono/zod-openapi";
import type { NodeLoad, ReportRequest } from "../../api/inside.ts";
import { askNode, groupOf, hostMetaOf } from "../../api/inside.ts";
import type { ClusterNode } from "../../index.ts";
import { NoSuchProcessError } from "../../kernel/errors.ts";
import { compareText, type NodeId } from "../../kernel/ids.ts";
import { LATENCY_BUCKETS_MS } from "../../kernel/telemetry.ts";
import { isText } from "../../kernel/text.ts";
import { ServiceError } from "./problem.ts";

/* Collects other nodes' reports on their load and on their objects' calls. */

const count = (description: string) => z.number().openapi({ description });
const usage = (description: string) =>
  z.object({ used: z.number(), limit: z.number() }).openapi({ description });

export const nodeLoad = z.object({
  uptimeMs: count("The age of the OS process"),
  cpuMs: count("Processor time that the OS process has used"),
  worstStallMs: count("The longest stall of the event loop"),
  delivered: count("Messages put into mailboxes"),
  refused: count("Messages and calls refused because a mailbox was full or too slow"),
  bytesSent: count("Bytes sent to the bus"),
  bytesReceived: count("Bytes received from the bus"),
  processes: count("Processes that run now"),
  objects: count("Objects that run now"),
  rssBytes: count("Resident memory of the OS process"),
  heapBytes: usage("The JavaScript heap"),
  tableBytes: usage("Memory of names and groups"),
  objectBytes: usage("Memory of objects"),
  mailboxes: count("Messages that wait in mailboxes"),
  objectMailboxBytes: count("Memory of the calls that wait for objects"),
  inboundBytes: usage("Memory of messages that wait or are being handled"),
  outboundBytes: usage("Bytes that the bus has not confirmed"),
  pendingCalls: usage("Calls that wait for an answer"),
  pendingRequests: usage("Other operations that wait, such as registrations"),
}) satisfies z.ZodType<NodeLoad>;

const latency = z.object({
  meanMs: z.number().nullable().openapi({ description: "null: nothing was measured" }),
  p99Ms: z.number().nullable().openapi({
    description: "99 % took at most this long. null: nothing was measured, or more than `maxBucketMs`",
  }),
});
const nodeIds = (description: string) => z.array(z.string()).openapi({ description });

export const typeCalls = z.object({
  type: z.string(),
  methods: z
    .array(
      z.object({
        method: z.string(),
        calls: z.number(),
        errors: z.number(),
        failures: z.record(z.string(), z.number()).openapi({ description: "The errors, by code" }),
        ...latency.shape,
      }),
    )
    .openapi({ description: "The highest mean latency first" }),
  queueWait: latency,
  saveLatency: latency,
  refusals: z.record(z.string(), z.number()).openapi({ description: "Calls that were refused, by limit" }),
  maxBucketMs: count("The highest latency that percentiles can show"),
  counted: nodeIds("The hosts whose calls are counted, each since its start"),
  unavailable: nodeIds("Hosts of an earlier version, which count no calls"),
  silent: nodeIds("Hosts that did not answer"),
});

const histogram = z.object({ count: z.number(), sumMs: z.number(), buckets: z.array(z.number()) });
const counters = z.record(z.string(), z.number());
const hostCalls = z
  .object({
    methods: z.record(z.string(), z.object({ calls: z.number(), failures: counters, latency: histogram })),
    queueWait: histogram,
    saveLatency: histogram,
    refusals: counters,
  })
  .nullable();

type Histogram = z.output<typeof histogram>;
type HostCalls = NonNullable<z.output<typeof hostCalls>>;

/**
 * Asks a node for its load. `load` is null if the node's version cannot report it.
 *
 * @param target a node's name or id
 * @throws ServiceError if there is no such live node; NodeDownError, TimeoutError
 */
export async function loadOfNode(
  node: ClusterNode,
  target: string,
): Promise<{ readonly node: NodeId; readonly load: NodeLoad | null }> {
  const id = node.nodes().find(({ id, name }) => id === target || name === target)?.id;
  if (id === undefined)
    throw new ServiceError("NOT_FOUND", `No live node has the name or id ${JSON.stringify(target)}.`);
  return { node: id, load: nodeLoad.safeParse(await ask(node, id, { kind: "load" })).data ?? null };
}

/** Sums the calls of an object type over all its hosts. @throws ServiceError if no node hosts the type */
export async function callsOfType(node: ClusterNode, type: string): Promise<z.output<typeof typeCalls>> {
  const group = groupOf(type);
  const members = isText(group) ? node.groups.members(group) : [];
  const hosts = [...new Set(members.filter(hostMetaOf).map((member) => member.node))].sort(compareText);
  if (hosts.length === 0)
    throw new ServiceError("NOT_FOUND", `No node hosts objects of type ${JSON.stringify(type)}.`);
  const replies = await Promise.allSettled(hosts.map((host) => ask(node, host, { kind: "calls", type })));
  const nodes = { counted: [] as NodeId[], unavailable: [] as NodeId[], silent: [] as NodeId[] };
  const reports: HostCalls[] = [];
  for (const [index, host] of hosts.entries()) {
    const reply = replies[index];
    const parsed = reply?.status === "fulfilled" ? hostCalls.safeParse(reply.value) : undefined;
    nodes[parsed === undefined ? "silent" : parsed.success ? "counted" : "unavailable"].push(host);
    if (parsed?.data) reports.push(parsed.data);
  }
  return {
    type,
    methods: sumMethods(reports),
    queueWait: summarize(reports.map(({ queueWait }) => queueWait)),
    saveLatency: summarize(reports.map(({ saveLatency }) => saveLatency)),
    refusals: sumCounters(reports.map(({ refusals }) => refusals)),
    maxBucketMs: Math.max(...LATENCY_BUCKETS_MS),
    ...nodes,
  };
}

/** Resolves with undefined if the node's version does not know the request. */
async function ask(node: ClusterNode, target: NodeId, request: ReportRequest): Promise<unknown> {
  try {
    return await askNode(node, target, request);
  } catch (error) {
    if (error instanceof NoSuchProcessError) return undefined;
    throw error;
  }
}

function sumMethods(reports: readonly HostCalls[]): z.output<typeof typeCalls>["methods"] {
  const byName = new Map<string, HostCalls["methods"][string][]>();
  for (const { methods } of reports)
    for (const [name, stats] of Object.entries(methods))
      byName.set(name, [...(byName.get(name) ?? []), stats]);
  return Array.from(byName, ([method, perHost]) => {
    const failures = sumCounters(perHost.map((stats) => stats.failures));
    return {
      method,
      calls: sum(perHost.map(({ calls }) => calls)),
      errors: sum(Object.values(failures)),
      failures,
      ...summarize(perHost.map((stats) => stats.latency)),
    };
  }).sort((a, b) => (b.meanMs ?? -1) - (a.meanMs ?? -1) || compareText(a.method, b.method));
}

/** Merges histograms. Percentiles cannot be averaged, so they come from the merged buckets. */
function summarize(histograms: readonly Histogram[]): z.output<typeof latency> {
  const total = sum(histograms.map(({ count }) => count));
  if (total === 0) return { meanMs: null, p99Ms: null };
  let seen = 0;
  const p99Ms = LATENCY_BUCKETS_MS.find((_, index) => {
    seen += sum(histograms.map(({ buckets }) => buckets[index] ?? 0));
    return seen * 100 >= total * 99;
  });
  return { meanMs: sum(histograms.map(({ sumMs }) => sumMs)) / total, p99Ms: p99Ms ?? null };
}

function sumCounters(records: readonly Readonly<Record<string, number>>[]): Record<string, number> {
  const sums = new Map<string, number>();
  for (const record of records)
    for (const [name, value] of Object.entries(record)) sums.set(name, (sums.get(name) ?? 0) + value);
  return Object.fromEntries(sums);
}

function sum(values: readonly number[]): number {
  return values.reduce((total, value) => total + value, 0);
}
