import type { ClusterNode, Singleton, SingletonRole } from "../../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../../src/testing.ts";

type Nodes = [ClusterNode, ClusterNode, ClusterNode];

export const range = (length: number): number[] => Array.from({ length }, (_, index) => index);
export const aborted = (signal: AbortSignal) =>
  new Promise<void>((resolve) => signal.addEventListener("abort", () => resolve()));

export async function run(
  workload: (sim: Simulation, nodes: Nodes) => Promise<void>,
  options: Partial<SimulateOptions> = {},
) {
  await simulate({ seeds: 3, ...options, workload: (sim) => workload(sim, [...sim.nodes] as Nodes) });
}

export function jobWith(strict: boolean) {
  const to = strict ? { strictName: "job" } : { name: "job" };

  /** Starts a job on the first node that records its messages. The others stand by. */
  async function startJob(
    sim: Simulation,
    nodes: ClusterNode[],
    { stopMs = 300, handleMs = 0, startMs = 0 } = {},
  ) {
    const handled: unknown[] = [];
    const start = ({ signal }: SingletonRole<number>) => ({
      async handle(message: unknown) {
        if (message === "wait") return aborted(signal);
        if (handleMs > 0) await sim.sleep(handleMs);
        handled.push(signal.aborted ? "after the abort" : message);
      },
      stop: () => sim.sleep(stopMs).then(() => 1),
    });
    const jobs: Singleton[] = [];
    for (const node of nodes) {
      jobs.push(
        node.singleton<number>("job", (role) => sim.sleep(startMs).then(() => start(role)), { strict }),
      );
      await jobs.at(-1)?.ready();
      await sim.sleep(300);
    }
    return { handled, jobs: jobs as [Singleton, Singleton, Singleton] };
  }

  /** Alternates sends and calls. */
  async function traffic(sim: Simulation, node: ClusterNode, count: number, everyMs: number): Promise<void> {
    const calls = [];
    for (const index of range(count)) {
      if (index % 2 === 0) node.send(to, index);
      else calls.push(node.call(to, index));
      if (everyMs > 0) await sim.sleep(everyMs);
    }
    await Promise.all(calls);
  }

  return { to, startJob, traffic };
}
