import type {
  ClusterNode,
  ObjectStore,
  Schedule,
  ScheduleTick,
  ScheduleTimes,
} from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

export const PERIOD_MS = 20_000;
export const WHEN = { everyMs: PERIOD_MS };

interface Run extends ScheduleTick {
  readonly node: ClusterNode;
  readonly startedMs: number;
}

/** One schedule in a simulation, with a journal of its runs. */
class Jobs {
  readonly runs: Run[] = [];
  readonly warnings: string[] = [];
  readonly schedules = new Map<ClusterNode, Schedule>();
  /** What a run does. It gets the number of earlier runs. */
  work: (tick: ScheduleTick, index: number) => unknown = () => {};
  sim!: Simulation;

  open(node: ClusterNode, when: ScheduleTimes = WHEN, store: ObjectStore = this.sim.objects): Schedule {
    const run = (tick: ScheduleTick) =>
      this.work(tick, this.runs.push({ ...tick, node, startedMs: Date.now() }) - 1);
    const schedule = node.schedule("job", when, run, { store });
    this.schedules.set(node, schedule);
    return schedule;
  }

  openAll(when?: ScheduleTimes, store?: ObjectStore): void {
    for (const node of this.sim.nodes) this.open(node, when, store);
  }

  /** Waits until this many runs have begun, and returns the last of them. */
  async run(count: number): Promise<Run> {
    await this.sim.eventually(() => this.runs.length >= count, { withinMs: 10 * PERIOD_MS });
    return this.runs[count - 1] as Run;
  }

  /** The ticks of the runs, in periods since the first. */
  get ticks(): number[] {
    return this.runs.map(({ dueAt }) => (Number(dueAt) - Number(this.runs[0]?.dueAt)) / PERIOD_MS);
  }
}

export async function scenario(
  nodes: number,
  workload: (jobs: Jobs, sim: Simulation, first: ClusterNode) => Promise<void>,
) {
  const jobs = new Jobs();
  const warn = (details: { error?: unknown }, message: string) =>
    void jobs.warnings.push(`${message} ${details.error}`);
  await simulate({
    seed: "1",
    nodes,
    options: { logger: { debug() {}, info() {}, warn, error: warn } },
    workload(sim) {
      jobs.sim = sim;
      return workload(jobs, sim, sim.nodes[0] as ClusterNode);
    },
  });
}
