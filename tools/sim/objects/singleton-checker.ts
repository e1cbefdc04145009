import type { Role, Running, Singleton } from "../../../src/features/singleton/types.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { RollcallError } from "../../../src/kernel/errors.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { stackTraceOf } from "../fixed-stack-traces.ts";
import type { CallbackHangInjector } from "./callback-hangs.ts";
import {
  INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
  INVARIANT_EXACTLY_ONE_SINGLETON_INSTANCE_RUNS,
  INVARIANT_HANGING_SINGLETON_FAILS_OVER,
  INVARIANT_NO_UNEXPECTED_ACTOR_CALL_ERRORS,
  INVARIANT_SINGLETON_STATE_REACHES_SUCCESSOR,
} from "./invariants.ts";
import { hasOnlyGracefulFaults, type ObjectTestPlan } from "./plan.ts";
import type { ObjectRunContext } from "./run-context.ts";
import type { MutualExclusionChecker } from "./single-holder-checker.ts";

const SINGLETON_NAME = "journal";
/** Time until all nodes know about a new candidate for the singleton. */
const MAX_SINGLETON_CANDIDATE_DISCOVERY_TIME_MS = 2_000;
/** If the `start` or `stop` of a non-strict singleton hangs, another node must run the singleton within this time. */
export const SINGLETON_FAILOVER_DEADLINE_MS = 35_000;

type SingletonContext = ObjectRunContext & {
  readonly hangInjector: CallbackHangInjector;
  readonly mutualExclusionChecker: MutualExclusionChecker;
};

interface SingletonCandidate {
  readonly member: NodeInstance;
  readonly singleton: Singleton;
  readonly sinceMs: number;
  isLeaving: boolean;
}

/**
 * Runs and checks one singleton, for which all nodes are candidates. Its state is a list: each instance appends its
 * node's name, and each call appends an entry.
 */
export class ClusterSingletonChecker {
  readonly #simulationContext: SingletonContext;
  readonly #singletonSettings: NonNullable<ObjectTestPlan["singleton"]>;
  readonly #candidatesByNode = new Map<NodeInstance, SingletonCandidate>();
  readonly #singletonInstances: { readonly member: NodeInstance; readonly signal: AbortSignal }[] = [];
  /** The state that the last `stop` returned, and the candidates that could receive it. */
  #lastStateHandover:
    | { readonly entries: string; readonly successors: readonly SingletonCandidate[] }
    | undefined;
  /** Entries acknowledged by the current instance, or by the earlier instances whose state it inherited. */
  #acknowledgedWrites: string[] = [];
  /** Describes the singleton's `start` or `stop` callback that is currently running. */
  #runningCallback: string | undefined;
  /** Whether hanging callbacks are the plan's only faults. */
  readonly #areHangsTheOnlyFaults: boolean;

  constructor(world: SingletonContext, settings: NonNullable<ObjectTestPlan["singleton"]>) {
    this.#simulationContext = world;
    this.#singletonSettings = settings;
    const { faults, operations } = world.plan;
    this.#areHangsTheOnlyFaults =
      faults.every(({ kind }) => kind === "hang") && hasOnlyGracefulFaults({ faults: [], operations });
  }

  get nodeOfLatestInstance(): NodeInstance | undefined {
    return this.#singletonInstances.at(-1)?.member;
  }

  join(member: NodeInstance): void {
    if (member.state !== "running" || member.node === undefined) return;
    const { strict } = this.#singletonSettings;
    const singleton = member.node.singleton<string[]>(
      SINGLETON_NAME,
      (role) => this.#startInstance(member, role),
      {
        strict,
      },
    );
    this.#candidatesByNode.set(member, {
      member,
      singleton,
      sinceMs: this.#simulationContext.nodes.nowMs,
      isLeaving: false,
    });
  }

  async leaveAndRejoinElection(member: NodeInstance): Promise<void> {
    const candidate = this.#candidatesByNode.get(member);
    if (candidate === undefined || candidate.isLeaving) return;
    candidate.isLeaving = true;
    await candidate.singleton.leave();
    this.join(member);
  }

  /** Calls the singleton. @returns whether the call succeeded */
  async call({ name, node }: NodeInstance, entry: string): Promise<boolean> {
    try {
      await node?.call(
        this.#singletonSettings.strict ? { strictName: SINGLETON_NAME } : { name: SINGLETON_NAME },
        entry,
      );
      this.#simulationContext.recordEvent(name, `is told that ${SINGLETON_NAME} has ${entry}`);
      return true;
    } catch (error) {
      if (!(error instanceof RollcallError))
        this.#simulationContext.fail(INVARIANT_NO_UNEXPECTED_ACTOR_CALL_ERRORS, stackTraceOf(error));
      return false;
    }
  }

  /** Checks that exactly one singleton instance runs and that all nodes can call it. Then all candidates leave. */
  async checkAtQuiescence(): Promise<void> {
    const candidates = [...this.#candidatesByNode.values()].filter(isActiveSingletonCandidate);
    const running = this.#singletonInstances.filter(
      ({ member, signal }) => member.state !== "gone" && !signal.aborted,
    );
    const claimingToRun = candidates.filter(({ singleton }) => singleton.runsHere);
    if (running.length !== 1 || claimingToRun.length !== 1)
      this.#simulationContext.fail(
        INVARIANT_EXACTLY_ONE_SINGLETON_INSTANCE_RUNS,
        `${running.length} are running, ${claimingToRun.length} report running`,
      );
    for (const { member } of candidates)
      if (!(await this.call(member, "last")))
        this.#simulationContext.fail(
          INVARIANT_EXACTLY_ONE_SINGLETON_INSTANCE_RUNS,
          `${member.name} cannot call it`,
        );
    for (const candidate of candidates) candidate.isLeaving = true;
    await Promise.all(candidates.map(({ singleton }) => singleton.leave()));
  }

  async #startInstance(member: NodeInstance, role: Role<string[]>): Promise<Running<string[]>> {
    if (member.state === "gone") return {};
    const world = this.#simulationContext;
    const { strict, workMs } = this.#singletonSettings;
    world.recordEvent(member.name, `starts ${SINGLETON_NAME} with ${role.handed}`);
    world.coverage.add(`a singleton starts: ${strict ? "strict" : "available"}`);
    if (strict ? world.isClockDriftWithinBound : world.hasOnlyGracefulFaults)
      world.mutualExclusionChecker.trackOwnership(member, SINGLETON_NAME, role);
    if (strict && this.#areHangsTheOnlyFaults && this.#runningCallback !== undefined)
      world.fail(
        INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
        `${member.name} starts ${SINGLETON_NAME} during ${this.#runningCallback}`,
      );
    this.#checkHandedOverState(member, role.handed);
    this.#singletonInstances.push({ member, signal: role.signal });
    // Mutated in place on purpose: `handed` must be the new instance's own copy.
    const entries = role.handed ?? [];
    entries.push(member.name);
    await this.#runCallback(member, "start");
    return {
      handle: async (entry) => {
        await pause(member.clock, workMs);
        entries.push(String(entry));
        this.#acknowledgedWrites.push(String(entry));
      },
      stop: async () => {
        const state = [...entries];
        await this.#runCallback(member, "stop");
        const lost = this.#acknowledgedWrites.find((entry) => !state.includes(entry));
        if (world.hasOnlyGracefulFaults && lost !== undefined)
          world.fail(INVARIANT_SINGLETON_STATE_REACHES_SUCCESSOR, `${lost} came after stop() began`);
        this.#lastStateHandover = { entries: state.join(), successors: this.#failoverCandidatesFor(member) };
        return state;
      },
    };
  }

  #checkHandedOverState(member: NodeInstance, handed: readonly string[] | undefined): void {
    const lastHandover = this.#lastStateHandover;
    this.#lastStateHandover = undefined;
    if (handed === undefined) this.#acknowledgedWrites = [];
    else this.#simulationContext.coverage.add("a singleton's state is handed over");
    const expectsState =
      handed !== undefined || lastHandover?.successors.some(isActiveSingletonCandidate) === true;
    if (
      this.#simulationContext.hasOnlyGracefulFaults &&
      expectsState &&
      handed?.join() !== lastHandover?.entries
    )
      this.#simulationContext.fail(
        INVARIANT_SINGLETON_STATE_REACHES_SUCCESSOR,
        `${member.name} got ${handed}, and not ${lastHandover?.entries}`,
      );
  }

  async #runCallback(member: NodeInstance, callback: "start" | "stop"): Promise<void> {
    const { hangInjector, nodes } = this.#simulationContext;
    const hanging = hangInjector.maybeHang(member, callback, SINGLETON_NAME);
    let isOver = false;
    this.#runningCallback = `${callback} on ${member.name}`;
    if (hanging !== undefined && this.#areHangsTheOnlyFaults && !this.#singletonSettings.strict) {
      const started = this.#singletonInstances.length;
      nodes.clock.after(SINGLETON_FAILOVER_DEADLINE_MS, () => {
        if (isOver || nodes.present.length === 1) return;
        this.#simulationContext.coverage.add("a singleton fails over after a hang");
        if (this.#singletonInstances.length === started)
          this.#simulationContext.fail(
            INVARIANT_HANGING_SINGLETON_FAILS_OVER,
            `${callback} has hung on ${member.name} for ${SINGLETON_FAILOVER_DEADLINE_MS} ms`,
          );
      });
    }
    await (hanging ?? pause(member.clock, this.#singletonSettings.workMs));
    isOver = true;
    this.#runningCallback = undefined;
  }

  #failoverCandidatesFor(member: NodeInstance): readonly SingletonCandidate[] {
    const knownMs = this.#simulationContext.nodes.nowMs - MAX_SINGLETON_CANDIDATE_DISCOVERY_TIME_MS;
    return [...this.#candidatesByNode.values()].filter(
      (each) => each.member !== member && each.sinceMs < knownMs,
    );
  }
}

function isActiveSingletonCandidate({ isLeaving, member }: SingletonCandidate): boolean {
  return !isLeaving && member.state === "running";
}
