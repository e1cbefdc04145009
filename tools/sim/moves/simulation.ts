import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { INVARIANT_HOLDER_GETS_MESSAGES_IN_ORDER } from "./invariants.ts";
import { type MoveTestPlan, NODE_COUNT } from "./plan.ts";

const NAME = "job";
/** All the moves and work of a graceful plan fit into this time. */
export const CALL_TIMEOUT_MS = 15_000;
/** Time until all nodes know a new candidate. */
const DISCOVERY_MS = 1_000;

/** One run of the singleton, or one lease of the strict name. */
interface Term {
  readonly member: NodeInstance;
  readonly signal: AbortSignal;
}

export interface SentMessage {
  readonly id: number;
  readonly kind: "send" | "call";
  readonly sender: NodeInstance;
  /** The latest term when the message was sent. */
  readonly term: Term | undefined;
  timesBegun: number;
  isPending: boolean;
  error?: { readonly code?: string; readonly outcome?: string };
}

interface Candidate {
  readonly sinceMs: number;
  leave(): unknown;
  replace(): unknown;
}

/** A simulated cluster in which one name moves between nodes. It records what becomes of each message to that name. */
export class MoveSimulation extends DurableObjectSimulation {
  readonly movePlan: MoveTestPlan;
  /** Indexed by their ids. */
  readonly messages: SentMessage[] = [];
  readonly candidates = new Map<NodeInstance, Candidate>();
  latestTerm: Term | undefined;

  constructor(plan: MoveTestPlan, tracer: TraceLineListener | undefined) {
    const faults = plan.faults.filter((fault) => fault.kind === "pause");
    const variant = plan.nameKind === "singleton" ? "available" : "strict";
    super(
      { ...plan, workload: OBJECTS_WORKLOAD, nodes: NODE_COUNT, variant, idleMs: 1, faults, operations: [] },
      tracer,
    );
    this.movePlan = plan;
  }

  hasSuccessor(member: NodeInstance): boolean {
    return [...this.candidates].some(
      ([other, { sinceMs }]) =>
        other !== member && other.state === "running" && this.cluster.nowMs - sinceMs > DISCOVERY_MS,
    );
  }

  async send(sender: NodeInstance, kind: SentMessage["kind"]): Promise<void> {
    if (sender.state !== "running" || sender.node === undefined) return;
    const id = this.messages.length;
    const message: SentMessage = { id, kind, sender, term: this.latestTerm, timesBegun: 0, isPending: true };
    const to = this.movePlan.nameKind === "singleton" ? { name: NAME } : { strictName: NAME };
    this.messages.push(message);
    this.recordEvent(sender.name, `${kind}s ${id}`);
    try {
      if (kind === "send") sender.node.send(to, id);
      else await sender.node.call(to, id, { timeoutMs: CALL_TIMEOUT_MS });
    } catch (error) {
      message.error = error as NonNullable<SentMessage["error"]>;
      this.recordEvent(sender.name, `${kind} ${id} fails: ${message.error.code}`);
      this.coveragePoints.add(`a ${kind} fails: ${message.error.outcome}`);
    }
    message.isPending = false;
  }

  protected override setUpNodeAfterJoining(member: NodeInstance, node: ClusterNode): void {
    if (member.name === "n0") return;
    if (this.movePlan.nameKind === "strictName") void this.#applyForStrictName(member, node);
    else this.#applyForSingleton(member, node);
  }

  #applyForSingleton(member: NodeInstance, node: ClusterNode): void {
    if (member.state !== "running") return;
    const { nameKind, startMs, stopMs } = this.movePlan;
    const singleton = node.singleton(
      NAME,
      async ({ signal }) => {
        this.#beginTerm(member, signal);
        await work(member, startMs);
        return { handle: this.#newHandler(member), stop: () => work(member, stopMs)?.then(() => "state") };
      },
      { strict: nameKind === "strictSingleton", replace: true },
    );
    const replace = (): void => this.#applyForSingleton(member, node);
    const leave = (): Promise<void> => {
      this.candidates.delete(member);
      return singleton.leave().then(replace);
    };
    this.candidates.set(member, { sinceMs: this.cluster.nowMs, leave, replace });
  }

  /** The same process applies again after a release, so a stale message may find it holding the name once more. */
  async #applyForStrictName(member: NodeInstance, node: ClusterNode): Promise<void> {
    const sinceMs = this.cluster.nowMs;
    while (member.state === "running") {
      const process = node.spawn(this.#newHandler(member));
      const candidate = { sinceMs, leave: () => {}, replace: () => process.exit() };
      this.candidates.set(member, candidate);
      while (member.state === "running" && !process.signal.aborted) {
        const lease = await node.strictNames
          .register(NAME, process, { wait: true, onLost: "notify" })
          .catch(() => undefined);
        if (lease?.signal.aborted === false) {
          this.#beginTerm(member, lease.signal);
          candidate.leave = () => void lease.release();
          await new Promise((resolve) => lease.signal.addEventListener("abort", resolve));
        }
        await pause(member.clock, 10);
      }
    }
  }

  #beginTerm(member: NodeInstance, signal: AbortSignal): void {
    this.latestTerm = { member, signal };
    this.recordEvent(member.name, "holds the name");
  }

  #newHandler(member: NodeInstance): (id: unknown) => Promise<void> | undefined {
    const lastIds = new Map<NodeInstance, number>();
    return (received) => {
      const message = this.messages[received as number] as SentMessage;
      const { id, kind, sender, term } = message;
      const lastId = lastIds.get(sender) ?? -1;
      message.timesBegun += 1;
      lastIds.set(sender, id);
      this.recordEvent(member.name, `begins ${id}`);
      if (term !== this.latestTerm) this.coveragePoints.add(`a ${kind} reaches a later holder`);
      if (id < lastId)
        this.reportViolation(
          INVARIANT_HOLDER_GETS_MESSAGES_IN_ORDER,
          `${member.name} got ${kind} ${id} of ${sender.name} after ${lastId}`,
        );
      return work(member, this.movePlan.handleMs);
    };
  }
}

function work({ clock }: NodeInstance, ms: number): Promise<void> | undefined {
  return ms > 0 ? pause(clock, ms) : undefined;
}
