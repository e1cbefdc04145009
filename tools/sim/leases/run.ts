import type { LeaseEffect } from "../../../src/lease/quorum/types.ts";
import { withDeterminismGuard } from "../determinism-guard.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { INVARIANT_STATE_MACHINES_NEVER_THROW, type RunResult, type ViolationData } from "../run.ts";
import { TraceHash } from "../trace-hash.ts";
import { InvariantViolation } from "../violation.ts";
import { LeaseFaultInjector } from "./faults.ts";
import { LeaseHistory } from "./history.ts";
import {
  INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
  INVARIANT_EVERY_LEASE_COMMAND_COMPLETES,
  INVARIANT_FENCING_TOKENS_INCREASE,
  INVARIANT_FREE_LEASE_CAN_BE_ACQUIRED,
  INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE,
} from "./invariants.ts";
import type { SimLeaseNode } from "./node.ts";
import type { LeaseFault, LeaseOperation, LeaseTestPlan } from "./plan.ts";
import { describeLeaseOperation, describeLeaseSideEffect, LeaseTraceWriter } from "./trace-lines.ts";
import { SimulatedLeaseCluster } from "./world.ts";

/** Time for the cluster to settle: longer than a session's TTL plus a guard period, including retries. */
const STABILIZATION_PERIOD_MS = 12_000;
/** Time for the lease servers' initial setup, before the plan starts. */
const SERVER_SETUP_PERIOD_MS = 300;

/** Replies that count as coverage points: they show that the node's view of a server was out of date. */
const REPLY_KINDS_TRACKED_FOR_COVERAGE: ReadonlySet<string> = new Set(["noSession", "stale"]);

/**
 * Runs one lease simulation plan.
 *
 * @param tracer receives a readable trace line for each event
 */
export function runLeaseTestPlan(plan: LeaseTestPlan, tracer?: Tracer): RunResult {
  return withDeterminismGuard(() => {
    const run = new LeaseSimulationRun(plan, tracer);
    const violation = runAndCatchViolation(run);
    const { eventCount: events, injectedFaults } = run;
    return {
      seed: plan.seed,
      events,
      hash: run.traceHash.value,
      coveragePoints: [...run.coveragePoints].sort(),
      injectedFaults,
      faultsThatHadEffect: run.faultsThatHadEffect,
      violation,
    };
  });
}

function runAndCatchViolation(run: LeaseSimulationRun): ViolationData | undefined {
  try {
    run.run();
    return undefined;
  } catch (error) {
    const atMs = run.elapsedMs;
    if (error instanceof InvariantViolation) return { invariant: error.invariant, seen: error.seen, atMs };
    const seen = error instanceof Error ? (error.stack ?? error.message) : String(error);
    return { invariant: INVARIANT_STATE_MACHINES_NEVER_THROW, seen, atMs };
  }
}

interface HeldLease {
  readonly node: SimLeaseNode;
  readonly name: string;
  readonly claim: number;
  readonly token: number;
  lastHeldMs: number;
}

class LeaseSimulationRun {
  readonly coveragePoints = new Set<string>();
  readonly traceHash = new TraceHash();
  eventCount = 0;
  readonly #testPlan: LeaseTestPlan;
  readonly #cluster: SimulatedLeaseCluster;
  readonly #faultInjector: LeaseFaultInjector;
  readonly #traceWriter: LeaseTraceWriter | undefined;
  readonly #leaseHistory = new LeaseHistory();
  /** Granted leases that are not known to have ended, by name. */
  readonly #heldLeases = new Map<string, Set<HeldLease>>();
  readonly #pendingCommands = new Map<
    string,
    { readonly operation: LeaseOperation | undefined; readonly beganMs: number }
  >();

  constructor(plan: LeaseTestPlan, tracer: Tracer | undefined) {
    this.#testPlan = plan;
    this.#cluster = new SimulatedLeaseCluster(plan);
    this.#cluster.onEffect = (node, effect) => this.#onSideEffect(node, effect);
    this.#cluster.onStep = () => this.#checkMutualExclusion();
    this.#cluster.onReply = ({ kind }) => {
      if (REPLY_KINDS_TRACKED_FOR_COVERAGE.has(kind)) this.coveragePoints.add(`answer: ${kind}`);
    };
    this.#faultInjector = new LeaseFaultInjector({
      plan,
      world: this.#cluster,
      crashNode: (node) => this.#crashNode(node),
      recordCoverage: (point) => void this.coveragePoints.add(point),
    });
    this.#traceWriter = tracer && new LeaseTraceWriter(tracer, () => this.elapsedMs);
    this.#cluster.traceWriter = this.#traceWriter;
  }

  /** The current time, relative to the start of the plan. */
  get elapsedMs(): number {
    return this.#cluster.nowMs - SERVER_SETUP_PERIOD_MS;
  }

  get injectedFaults(): ReadonlyMap<LeaseFault["kind"], number> {
    return this.#faultInjector.injectedFaults;
  }

  get faultsThatHadEffect(): ReadonlySet<LeaseFault["kind"]> {
    return this.#cluster.faultsThatHadEffect;
  }

  run(): void {
    const { faults, operations, restAtMs } = this.#testPlan;
    const world = this.#cluster;
    for (const node of world.nodes) this.#traceWriter?.traceNodeStart(node);
    for (const server of world.servers.keys()) this.#traceWriter?.traceServerStart(server);
    world.run(SERVER_SETUP_PERIOD_MS);
    for (const operation of operations)
      world.clock.after(operation.atMs, () => this.#startOperation(operation));
    for (const fault of faults) world.clock.after(fault.atMs, () => this.#faultInjector.inject(fault));
    world.run(restAtMs);
    this.#faultInjector.endAll();
    world.run(STABILIZATION_PERIOD_MS);
    this.#releaseAllLeases();
    world.run(STABILIZATION_PERIOD_MS);
    if (this.#pendingCommands.size > 0)
      this.#failInvariant(INVARIANT_EVERY_LEASE_COMMAND_COMPLETES, [...this.#pendingCommands.keys()].join());
    this.#checkNamesAreAcquirable();
    if (!this.#testPlan.areClocksSound) return;
    for (const [name, unexplained] of this.#leaseHistory.linearizabilityViolations())
      this.#failInvariant(INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE, `${name}: ${unexplained}`);
  }

  #failInvariant(invariant: string, seen: string): never {
    throw new InvariantViolation(invariant, seen, this.elapsedMs);
  }

  #startOperation(operation: LeaseOperation): void {
    const node = this.#cluster.nodeAt(operation.node);
    if (node === undefined) return;
    this.#traceWriter?.traceLine(node.nodeIndex, "input", describeLeaseOperation(operation), [
      operation.name,
    ]);
    const command = node.nextCommandId();
    const { kind, name, timeoutMs } = operation;
    this.#pendingCommands.set(commandKey(node, command), { operation, beganMs: this.elapsedMs });
    if (kind === "lookup") node.feedInput({ kind, command, name, timeoutMs });
    else
      node.feedInput({
        kind,
        command,
        name,
        timeoutMs,
        wait: operation.wait,
        value: Buffer.from(node.owner),
      });
  }

  #onSideEffect(node: SimLeaseNode, effect: LeaseEffect): void {
    this.eventCount += 1;
    this.traceHash.addText(`${node.owner} ${effect.kind} ${this.elapsedMs}`);
    if (effect.kind === "send") {
      if (effect.request.kind === "confirm" || effect.request.kind === "attach")
        this.coveragePoints.add(effect.request.kind);
      if (effect.request.kind === "recover")
        this.coveragePoints.add(effect.request.first ? "first use" : "a server is given a token floor");
      return;
    }
    if (this.#traceWriter !== undefined) this.#traceSideEffect(this.#traceWriter, node, effect);
    this.coveragePoints.add(effect.kind === "refused" ? `refused: ${effect.refusal.kind}` : effect.kind);
    if (effect.kind === "lost") this.#onLeaseLost(node, effect.name, effect.claim);
    if (!("command" in effect)) return;
    const key = commandKey(node, effect.command);
    const open = this.#pendingCommands.get(key);
    this.#pendingCommands.delete(key);
    if (open === undefined) return;
    const span = { beganMs: open.beganMs, endedMs: this.elapsedMs };
    const name = open.operation?.name ?? "";
    switch (effect.kind) {
      case "granted":
        this.#onLeaseGranted(node, effect, open.beganMs);
        if (open.operation?.kind === "acquire") this.#scheduleRelease(node, effect, open.operation.holdMs);
        return;
      case "refused":
        if (effect.refusal.kind === "taken")
          this.#leaseHistory.recordOperation(name, {
            ...span,
            kind: "taken",
            tokens: [effect.refusal.vote.token],
          });
        return;
      case "found":
        if (effect.holder === undefined) this.#leaseHistory.recordOperation(name, { ...span, kind: "free" });
        else this.#leaseHistory.recordOperation(name, { ...span, kind: "found", token: effect.holder.token });
        return;
      case "released":
        return;
    }
  }

  #onLeaseGranted(
    node: SimLeaseNode,
    { claim, name, token }: LeaseEffect & { kind: "granted" },
    beganMs: number,
  ): void {
    const broken = this.#leaseHistory.recordGrant(
      name,
      { beganMs, endedMs: this.elapsedMs, token },
      this.#testPlan.areClocksSound,
    );
    if (broken !== undefined)
      this.#failInvariant(
        INVARIANT_FENCING_TOKENS_INCREASE,
        `${name}: ${node.owner} is granted ${token}: ${broken}`,
      );
    const holdings = this.#heldLeases.get(name) ?? new Set<HeldLease>();
    this.#heldLeases.set(name, holdings);
    holdings.add({ node, name, claim, token, lastHeldMs: this.elapsedMs });
    this.#checkMutualExclusion();
  }

  #scheduleRelease(
    node: SimLeaseNode,
    { claim, name, token }: LeaseEffect & { kind: "granted" },
    holdMs: number,
  ): void {
    const until = Math.min(holdMs, this.#testPlan.restAtMs + STABILIZATION_PERIOD_MS);
    this.#cluster.clock.after(until, () => this.#releaseLease(node, name, claim, token));
  }

  #releaseLease(node: SimLeaseNode, name: string, claim: number, token: number): void {
    if (!node.isAlive || node.isPaused) return;
    const isHeld = node.stateMachine.remainingMs(name, claim, node.now()) > 0;
    const command = node.nextCommandId();
    const beganMs = this.elapsedMs;
    const holding = [...(this.#heldLeases.get(name) ?? [])].find((each) => each.token === token);
    if (isHeld && holding !== undefined) this.#heldLeases.get(name)?.delete(holding);
    const before = this.#cluster.onEffect;
    this.#cluster.onEffect = (from, effect) => {
      before?.(from, effect);
      if (from !== node || effect.kind !== "released" || effect.command !== command || !isHeld) return;
      const endedMs = effect.confirmed ? this.elapsedMs : Number.POSITIVE_INFINITY;
      this.#leaseHistory.recordRelease(name, token, beganMs, endedMs);
    };
    node.feedInput({ kind: "release", command, name, claim });
    if (isHeld) this.#leaseHistory.recordRelease(name, token, beganMs, Number.POSITIVE_INFINITY);
  }

  #onLeaseLost(node: SimLeaseNode, name: string, claim: number): void {
    for (const holding of this.#heldLeases.get(name) ?? []) {
      if (holding.node === node && holding.claim === claim) this.#forgetLease(holding);
    }
  }

  #forgetLease(holding: HeldLease): void {
    this.#heldLeases.get(holding.name)?.delete(holding);
    this.#leaseHistory.recordRelease(
      holding.name,
      holding.token,
      holding.lastHeldMs,
      Number.POSITIVE_INFINITY,
    );
  }

  /** Asks every node whether it still holds its leases, as application code could, and fails if two hold the same name. */
  #checkMutualExclusion(): void {
    for (const [name, holdings] of this.#heldLeases) {
      const holding: HeldLease[] = [];
      for (const each of holdings) {
        const { claim, node } = each;
        if (!node.isAlive) {
          this.#forgetLease(each);
        } else if (!node.isSuspended && node.stateMachine.remainingMs(name, claim, node.now()) > 0) {
          each.lastHeldMs = this.elapsedMs;
          holding.push(each);
        }
      }
      if (holding.length < 2) continue;
      this.coveragePoints.add("two nodes hold one name");
      if (this.#testPlan.areClocksSound)
        this.#failInvariant(
          INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
          `${name}: ${holding.map(({ node, token }) => `${node.owner} with ${token}`).join(" and ")}`,
        );
    }
  }

  #crashNode(node: SimLeaseNode): void {
    const pending = [...this.#pendingCommands.keys()].filter((key) => key.startsWith(`${node.owner} `));
    const holdings = [...this.#heldLeases.values()].flatMap((each) => [...each]);
    if (pending.length > 0 || holdings.some((holding) => holding.node === node))
      this.#cluster.faultsThatHadEffect.add("crash");
    for (const key of pending) this.#pendingCommands.delete(key);
    node.crash();
  }

  #traceSideEffect(traceWriter: LeaseTraceWriter, node: SimLeaseNode, effect: LeaseEffect): void {
    const pending =
      "command" in effect
        ? this.#pendingCommands.get(commandKey(node, effect.command))?.operation
        : undefined;
    const name = "name" in effect ? effect.name : pending?.name;
    const text = describeLeaseSideEffect(effect, name ?? "");
    if (text !== undefined)
      traceWriter.traceLine(node.nodeIndex, effect.kind, text, name === undefined ? [] : [name]);
  }

  /** Releases every lease that any node still holds. */
  #releaseAllLeases(): void {
    for (const holdings of this.#heldLeases.values()) {
      for (const { claim, name, node, token } of [...holdings]) this.#releaseLease(node, name, claim, token);
    }
  }

  #checkNamesAreAcquirable(): void {
    const node = this.#cluster.nodeAt(0);
    for (const name of new Set(this.#testPlan.operations.map((operation) => operation.name))) {
      if (node === undefined) return;
      const command = node.nextCommandId();
      const operation = {
        kind: "acquire",
        atMs: 0,
        node: 0,
        name,
        wait: false,
        timeoutMs: STABILIZATION_PERIOD_MS,
        holdMs: 1e9,
      } as const;
      this.#pendingCommands.set(commandKey(node, command), { operation, beganMs: this.elapsedMs });
      node.feedInput({
        kind: "acquire",
        command,
        name,
        wait: false,
        timeoutMs: STABILIZATION_PERIOD_MS,
        value: Buffer.from(node.owner),
      });
      this.#cluster.run(STABILIZATION_PERIOD_MS, () => !this.#pendingCommands.has(commandKey(node, command)));
      const holdings = [...(this.#heldLeases.get(name) ?? [])];
      if (!holdings.some((holding) => holding.node === node))
        this.#failInvariant(INVARIANT_FREE_LEASE_CAN_BE_ACQUIRED, `${name} is not granted to ${node.owner}`);
    }
  }
}

function commandKey(node: SimLeaseNode, command: number): string {
  return `${node.owner} ${command}`;
}
