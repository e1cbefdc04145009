import type { KeyedRole, SingletonFamily } from "../../../src/features/singleton/family/types.ts";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeOptions } from "../../../src/node/options.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import { RandomPicker } from "../plans/random-picker.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import {
  INVARIANT_BAD_LIST_IS_REFUSED,
  INVARIANT_JOBS_ARE_HANDED_OVER,
  INVARIANT_JOBS_ARE_LIMITED,
  INVARIANT_JOBS_FOLLOW_LIST,
  INVARIANT_ONE_HOLDER,
  INVARIANT_RUNS_ARE_STOPPED,
} from "./invariants.ts";
import { type JobRun, startJob } from "./job.ts";
import { type FamilyTestPlan, type JobFaultKind, MAX_KEYS } from "./plan.ts";

export const NODE_COUNT = 3;
export const REBALANCE_AFTER_MS = 4_000;
/** The default deadline of `drain()` and `leave()`, less the part that a node keeps for its own end. */
const HANDOVER_DEADLINE_MS = 29_000;
export const ALL_KEYS = Array.from({ length: MAX_KEYS }, (_, index) => `k${index}`);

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
  readonly jobFaults = new Set<{ readonly kind: JobFaultKind; hits(run: JobRun): boolean }>();
  readonly picker: RandomPicker;
  /** True if no job or node fails in this round. */
  isGracefulRound = true;
  source: KeySource = { keys: ALL_KEYS };
  /** In a round without node faults, the latest run of each key that has stayed in the list. Otherwise undefined. */
  predecessors: Map<string, JobRun> | undefined = new Map();
  /** The node on which each key last tried to start, and which therefore has its state. */
  readonly #lastNodes = new Map<string, NodeInstance>();
  /** Runs whose node had to leave before it could pass their state on. */
  readonly #overdue = new Set<JobRun>();
  #nextNodeIndex = 0;

  constructor(plan: FamilyTestPlan, tracer: TraceLineListener | undefined) {
    const faults = plan.faults.flatMap(({ kind, ...fault }) => (kind === "pause" ? { kind, ...fault } : []));
    const variant = plan.strict ? "strict" : "available";
    super({ ...plan, workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant, idleMs: 1, faults }, tracer);
    this.familyPlan = plan;
    this.picker = new RandomPicker(new SeededRandom(plan.seed).fork("callbacks"));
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
    const { concurrentMoves, keysMs, maxJobsPerNode, singletonMs, strict } = this.familyPlan;
    const keys = async (): Promise<readonly string[]> => {
      const { source } = this;
      await pause(member.clock, keysMs);
      return source.fault?.() ?? source.keys;
    };
    const options = {
      keys,
      strict,
      replace: true,
      // Some starts hang after `fail`.
      ...(strict && { abandonStartMs: Math.max(10_000, singletonMs) }),
      refreshMs: 10_000,
      rebalanceAfterMs: REBALANCE_AFTER_MS,
      ...(concurrentMoves && { concurrentMoves }),
      ...(maxJobsPerNode && { maxJobsPerNode }),
    };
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
    const isSameRound = this.isGracefulRound && predecessors === this.predecessors;
    if (family === undefined || source !== this.source || !isSameRound || member.state !== "running") return;
    if (source.fault !== undefined) {
      if (error === undefined)
        this.reportViolation(INVARIANT_BAD_LIST_IS_REFUSED, `it resolved on ${member.name}`);
      return;
    }
    // Slow callbacks may outlast the timeout.
    if (this.familyPlan.unreliable !== undefined && error?.startsWith("TimeoutError")) return;
    const wrong =
      error ??
      this.liveRuns.find(({ key }) => !source.keys.includes(key))?.key ??
      source.keys.find((key) => !runs.some((run) => run.key === key));
    if (wrong !== undefined) this.reportViolation(INVARIANT_JOBS_FOLLOW_LIST, `on ${member.name}: ${wrong}`);
  }

  hasJobFault(kind: JobFaultKind, run: JobRun): boolean {
    const isHit = [...this.jobFaults].some((fault) => fault.kind === kind && fault.hits(run));
    if (isHit) this.coveragePoints.add(`a job meets ${kind}`);
    return isHit;
  }

  /** Keeps the handlers busy. `--workload moves` checks what becomes of such messages. */
  messageSomeJob(): void {
    const { hosts, picker } = this;
    if (hosts.length === 0) return;
    const member = picker.pickOneOf(hosts);
    const name = `feed:${picker.pickOneOf(ALL_KEYS)}`;
    const address = this.familyPlan.strict ? { strictName: name } : { name };
    const method = picker.pickOneOf(["call", "send"] as const);
    const deliver = async () => member.node?.[method](address, 0);
    member.clock.after(0, () => void deliver().catch(() => {}));
  }

  /** If the node is still leaving at its deadline, the states that it has then may be lost. @param left by default, the node's end */
  watchDeparture(member: NodeInstance, left?: Promise<void>): void {
    const cancel = member.clock.after(HANDOVER_DEADLINE_MS, () => {
      if (member.state === "gone") return;
      this.recordEvent(member.name, "reaches its deadline");
      this.coveragePoints.add("a node that leaves reaches its deadline");
      for (const [key, run] of this.predecessors ?? [])
        if (this.#lastNodes.get(key) === member) this.#overdue.add(run);
    });
    void left?.then(cancel);
  }

  checkStop({ id, phase, signal }: JobRun): void {
    if (phase !== "running" || !signal.aborted)
      this.reportViolation(INVARIANT_RUNS_ARE_STOPPED, `stop is called for run ${id}, which is ${phase}`);
  }

  protected override optionsOfNode(name: string): Partial<NodeOptions> {
    const { singletonMs } = this.familyPlan;
    return { ...super.optionsOfNode(name), limits: singletonMs > 0 ? { singletonMs } : {} };
  }

  protected override setUpNodeAfterJoining(member: NodeInstance): void {
    this.joinFamily(member);
  }

  async #startJob(member: NodeInstance, role: KeyedRole<number>) {
    this.#lastNodes.set(role.key, member);
    if (this.broken.has(member.name) || this.broken.has(role.key)) {
      this.coveragePoints.add("a start fails");
      this.recordEvent(member.name, `cannot start ${role.key}`);
      throw new Error("broken");
    }
    const run: JobRun = {
      ...role,
      id: this.runs.length,
      member,
      beganAtMs: this.cluster.nowMs,
      phase: "starting",
      hasFailedInStart: false,
      fail: () => {
        this.recordEvent(member.name, `${run.key}, run ${run.id}: calls fail()`);
        this.coveragePoints.add("a job calls fail()");
        run.hasFailedInStart ||= run.phase === "starting";
        role.fail(new Error("closed"));
      },
    };
    this.recordEvent(member.name, `starts ${run.key} as run ${run.id}, after run ${run.handed}`);
    this.#checkStart(run);
    this.runs.push(run);
    if (this.source.fault !== undefined) this.coveragePoints.add("a job starts while the list is bad");
    return startJob(this, run);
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
    const { maxJobsPerNode = Number.POSITIVE_INFINITY, singletonMs } = this.familyPlan;
    if (this.liveRuns.filter((other) => other.member === member).length >= maxJobsPerNode)
      this.reportViolation(INVARIANT_JOBS_ARE_LIMITED, `${key} starts on ${member.name}, which is full`);
    const predecessor = this.predecessors?.get(key);
    if (predecessor === undefined) return;
    this.predecessors?.set(key, run);
    const { beganAtMs, hasFailedInStart, id, phase } = predecessor;
    const isOverdue = this.#overdue.has(predecessor);
    const hasTimedOut =
      singletonMs > 0 && Math.round((predecessor.startedAtMs ?? run.beganAtMs) - beganAtMs) >= singletonMs;
    // A run whose `start` has failed passes on the state that it got. A `stop` that throws gives no state.
    const hasNotRun = hasFailedInStart || hasTimedOut || phase === "startThrew";
    const states = [
      ...(phase === "stopped" ? [id] : []),
      ...(hasNotRun || phase === "stopThrew" ? [predecessor.handed] : []),
      ...(isOverdue || (phase === "stopThrew" && !hasNotRun) ? [undefined] : []),
    ];
    if (states.length === 0) report(INVARIANT_ONE_HOLDER, predecessor);
    if (!states.includes(handed)) report(INVARIANT_JOBS_ARE_HANDED_OVER, predecessor);
    this.coveragePoints.add("a job is handed over");
  }
}
