import { RollcallError } from "../../../src/kernel/errors/errors.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { ClusterFaultInjector } from "../durable-objects/faults.ts";
import { runObjectSimulation } from "../durable-objects/run.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import type { SimulationResult } from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { NODE_COUNT, type PlannedLoad, type RecoveryTestPlan } from "./plan.ts";

const INVARIANT_BACKLOG_CLEARS = "the backlog returns to zero once the faults have ended";
export const REQUIRED_RECOVERY_COVERAGE_POINTS = ["a backlog of names", "a backlog of strictNames"];

/** Time for the lease of a crashed holder to expire, and for the requests that queued meanwhile to be served. */
const MAX_RECOVERY_MS = 40_000;
const CHECK_INTERVAL_MS = 500;
/** A load has recovered when this many requests in a row, on all nodes, were each served before the next arrived. */
const SERVED_WITHOUT_BACKLOG = 3 * NODE_COUNT;
/** So many waiting requests reach a coverage point. */
const LONG_BACKLOG = 20;

/** Runs one recovery plan on real nodes. Only one run at a time per OS process, because it replaces the global timers. */
export function runRecoveryTestPlan(
  plan: RecoveryTestPlan,
  tracer?: TraceLineListener,
): Promise<SimulationResult> {
  const fixed = { workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant: "strict", idleMs: 1 } as const;
  const world = new RecoverySimulation({ ...plan, ...fixed, operations: [] }, tracer);
  return runObjectSimulation(world, (_, faults) => world.execute(plan.operations, faults));
}

class RecoverySimulation extends DurableObjectSimulation {
  /** The nodes host no objects. */
  protected override setUpNodeAfterJoining(): void {}

  async execute(planned: readonly PlannedLoad[], faults: ClusterFaultInjector): Promise<void> {
    const { cluster, plan } = this;
    for (let nodeIndex = 0; nodeIndex < NODE_COUNT; nodeIndex += 1) void this.startNode(nodeIndex);
    const loads = planned.map((load) => new SteadyLoad(this, load));
    for (const fault of plan.faults) cluster.clock.after(fault.atMs, () => void faults.inject(fault));
    await cluster.runFor(plan.restAtMs);
    faults.endAllFaults();
    for (;;) {
      await cluster.runFor(CHECK_INTERVAL_MS);
      const behind = loads.find((load) => !load.hasRecovered);
      if (behind === undefined) return;
      if (cluster.nowMs - plan.restAtMs > MAX_RECOVERY_MS)
        throw this.reportViolation(INVARIANT_BACKLOG_CLEARS, behind.describe());
    }
  }
}

/** Starts requests for one name at a fixed rate, however many are already waiting. */
class SteadyLoad {
  readonly #world: RecoverySimulation;
  readonly #load: PlannedLoad;
  readonly #waitingByNode = new Map<NodeInstance, number>();
  #servedWithoutBacklog = 0;

  constructor(world: RecoverySimulation, load: PlannedLoad) {
    this.#world = world;
    this.#load = load;
    world.cluster.clock.after(load.atMs, () => this.#arrive(0));
  }

  get hasRecovered(): boolean {
    return this.#servedWithoutBacklog >= SERVED_WITHOUT_BACKLOG;
  }

  describe(): string {
    return `${this.#backlog} calls of ${this.#load.kind}.register are waiting`;
  }

  get #backlog(): number {
    return this.#world.cluster.present.reduce(
      (sum, member) => sum + (this.#waitingByNode.get(member) ?? 0),
      0,
    );
  }

  #arrive(nodeIndex: number): void {
    const { cluster, coveragePoints, plan } = this.#world;
    const member = cluster.at(`n${nodeIndex}`);
    if (this.#backlog >= LONG_BACKLOG) coveragePoints.add(`a backlog of ${this.#load.kind}`);
    if (cluster.nowMs <= plan.restAtMs || member?.state !== "running" || this.#backlog > 0)
      this.#servedWithoutBacklog = 0;
    // A paused node starts all its requests when it resumes.
    member?.clock.after(0, () => void this.#request(member));
    cluster.clock.after(this.#load.everyMs, () => this.#arrive((nodeIndex + 1) % NODE_COUNT));
  }

  async #request(member: NodeInstance): Promise<void> {
    const { node } = member;
    if (node === undefined || member.state !== "running") return;
    const { holdMs, kind } = this.#load;
    const count = (change: number) =>
      this.#waitingByNode.set(member, (this.#waitingByNode.get(member) ?? 0) + change);
    const process = node.spawn();
    count(1);
    try {
      await node[kind].register(kind, process, { wait: true }).finally(() => count(-1));
      this.#world.recordEvent(member.name, `holds ${kind}, and ${this.#backlog} wait`);
      this.#servedWithoutBacklog += 1;
      await pause(member.clock, holdMs);
    } catch (error) {
      if (!(error instanceof RollcallError)) throw error;
      this.#world.recordEvent(member.name, `does not get ${kind}: ${error.code}`);
      this.#servedWithoutBacklog = 0;
    } finally {
      process.exit();
    }
  }
}
