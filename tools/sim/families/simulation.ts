import type { KeyedRole, SingletonFamily } from "../../../src/features/singleton/family/types.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import {
  INVARIANT_BAD_LIST_IS_REFUSED,
  INVARIANT_JOBS_ARE_HANDED_OVER,
  INVARIANT_JOBS_FOLLOW_LIST,
  INVARIANT_ONE_HOLDER,
} from "./invariants.ts";
import { type FamilyTestPlan, MAX_KEYS } from "./plan.ts";

export const NODE_COUNT = 3;
export const REBALANCE_AFTER_MS = 4_000;
export const ALL_KEYS = Array.from({ length: MAX_KEYS }, (_, index) => `k${index}`);

/** One run of a key's job. It hands over its `id` as its state. */
export interface JobRun extends KeyedRole<number> {
  readonly id: number;
  readonly member: NodeInstance;
  hasStopped: boolean;
}

/** What the user's `keys` function does. Each change makes a new object. */
interface KeySource {
  readonly keys: readonly string[];
  readonly fault?: (() => Promise<string[]>) | undefined;
}

/** A simulated cluster whose nodes share one family of singletons. It records and checks each run of a job. */
export class FamilySimulation extends DurableObjectSimulation {
  readonly familyPlan: FamilyTestPlan;
  readonly runs: JobRun[] = [];
  /** Oldest first. */
  readonly families = new Map<NodeInstance, SingletonFamily>();
  /** The names of the nodes, and the keys, for which `start` throws. */
  readonly broken = new Set<string>();
  source: KeySource = { keys: ALL_KEYS };
  /** In a graceful round, the latest run of each key that has stayed in the list. Otherwise undefined. */
  predecessors: Map<string, JobRun> | undefined = new Map();
  #nextNodeIndex = 0;

  constructor(plan: FamilyTestPlan, tracer: TraceLineListener | undefined) {
    const faults = plan.faults.flatMap(({ kind, ...fault }) => (kind === "pause" ? { kind, ...fault } : []));
    const variant = plan.strict ? "strict" : "available";
    super({ ...plan, workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant, idleMs: 1, faults }, tracer);
    this.familyPlan = plan;
  }

  get hosts(): NodeInstance[] {
    return [...this.families.keys()].filter(({ state }) => state === "running");
  }

  get liveRuns(): JobRun[] {
    return this.runs.filter(({ member, signal }) => member.state !== "gone" && !signal.aborted);
  }

  addNode(): Promise<void> {
    return this.startNode(this.#nextNodeIndex++);
  }

  joinFamily(member: NodeInstance): void {
    if (member.state !== "running" || member.node === undefined) return;
    const { keysMs, strict } = this.familyPlan;
    const keys = async (): Promise<readonly string[]> => {
      const { source } = this;
      await pause(member.clock, keysMs);
      return source.fault?.() ?? source.keys;
    };
    const options = { keys, strict, replace: true, refreshMs: 10_000, rebalanceAfterMs: REBALANCE_AFTER_MS };
    this.families.delete(member);
    this.families.set(
      member,
      member.node.singletons<number>("feed", (role) => this.#startJob(member, role), options),
    );
  }

  /** Checks the result of `refresh()`, unless the list has changed meanwhile or a node may be unreachable. */
  async refresh(member: NodeInstance): Promise<void> {
    const { predecessors, runs, source } = this;
    const family = this.families.get(member);
    const error = await family?.refresh().then(() => undefined, String);
    const isSameRound = predecessors !== undefined && predecessors === this.predecessors;
    if (family === undefined || source !== this.source || !isSameRound || member.state !== "running") return;
    if (source.fault !== undefined) {
      if (error === undefined)
        this.reportViolation(INVARIANT_BAD_LIST_IS_REFUSED, `it resolved on ${member.name}`);
      return;
    }
    const wrong =
      error ??
      this.liveRuns.find(({ key }) => !source.keys.includes(key))?.key ??
      source.keys.find((key) => !runs.some((run) => run.key === key));
    if (wrong !== undefined) this.reportViolation(INVARIANT_JOBS_FOLLOW_LIST, `on ${member.name}: ${wrong}`);
  }

  protected override setUpNodeAfterJoining(member: NodeInstance): void {
    this.joinFamily(member);
  }

  async #startJob(member: NodeInstance, role: KeyedRole<number>) {
    const { startMs, stopMs } = this.familyPlan;
    if (this.broken.has(member.name) || this.broken.has(role.key)) {
      this.coveragePoints.add("a start fails");
      this.recordEvent(member.name, `cannot start ${role.key}`);
      throw new Error("broken");
    }
    const run = { ...role, id: this.runs.length, member, hasStopped: false };
    this.recordEvent(member.name, `starts ${run.key} as run ${run.id}, after run ${run.handed}`);
    this.#checkStart(run);
    this.runs.push(run);
    if (this.source.fault !== undefined) this.coveragePoints.add("a job starts while the list is bad");
    await pause(member.clock, startMs);
    return async () => {
      await pause(member.clock, stopMs);
      this.recordEvent(member.name, `has stopped ${run.key}`);
      run.hasStopped = true;
      return run.id;
    };
  }

  #checkStart(run: JobRun): void {
    const { handed, key, member, token } = run;
    const report = (invariant: string, other: JobRun) =>
      this.reportViolation(
        invariant,
        `${key} starts on ${member.name} with the state ${handed}, after run ${other.id} on ${other.member.name}`,
      );
    for (const other of this.familyPlan.strict ? this.runs : []) {
      const isHeld = other.key === key && other.member.state !== "gone" && other.isHeld();
      if (isHeld || (other.key === key && (other.token ?? 0n) >= (token ?? 0n)))
        report(INVARIANT_ONE_HOLDER, other);
    }
    const predecessor = this.predecessors?.get(key);
    if (predecessor === undefined) return;
    if (!predecessor.hasStopped) report(INVARIANT_ONE_HOLDER, predecessor);
    if (handed !== predecessor.id) report(INVARIANT_JOBS_ARE_HANDED_OVER, predecessor);
    this.predecessors?.set(key, run);
    this.coveragePoints.add("a job is handed over");
  }
}
