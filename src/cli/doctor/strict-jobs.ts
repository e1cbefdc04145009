import { singletonsOf } from "../../api/inside.ts";
import type { ClusterNode } from "../../index.ts";
import { type Finding, warn } from "./finding.ts";

/** How many suspicious jobs of each kind are examined. A family can have thousands, all with the same cause. */
const MAX_JOBS = 10;
const LOOKUP_MS = 2_000;

/** Examines the strict jobs that do not seem to run exactly once. A failover looks the same at first. */
export async function checkStrictJobs(node: ClusterNode): Promise<readonly Finding[]> {
  const jobs = strictJobsOf(node);
  const { needed, reached } = node.stats().leases;
  if (reached === 0 || reached < needed) return [];
  const duplicated = jobs.filter(({ running }) => running.length > 1).slice(0, MAX_JOBS);
  return (await Promise.all(duplicated.map(({ name, running }) => checkHolders(node, name, running)))).flat();
}

function strictJobsOf(node: ClusterNode) {
  return singletonsOf(node, { withFamilies: true }).filter(({ strict }) => strict);
}

/** A former holder either does not answer a listing, or notices that its lease has ended and says so before its next answer. */
async function checkHolders(
  node: ClusterNode,
  name: string,
  suspects: readonly string[],
): Promise<readonly Finding[]> {
  let holders = suspects;
  for (let round = 0; round < 2; round += 1) {
    const { unanswered } = await node.strictNames.list({ prefix: name }, { timeoutMs: LOOKUP_MS });
    const running = strictJobsOf(node).find((job) => job.name === name)?.running ?? [];
    holders = running.filter(
      (id) => holders.includes(id) && !unanswered.some((silent) => silent.node === id),
    );
    if (holders.length < 2) return [];
  }
  return [
    warn(
      "singletons",
      `The strict singleton ${JSON.stringify(name)} runs on ${holders.length} nodes: ${holders.join(", ")}.`,
      "Give all nodes the same lease servers and the same ROLLCALL_LEASE_NAMESPACE.",
    ),
  ];
}
