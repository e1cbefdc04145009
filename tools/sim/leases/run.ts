import type { LeaseEffect } from "../../../src/lease/quorum/types.ts";
import { InvariantViolation } from "../checking/violation.ts";
import { withDeterminismGuard } from "../determinism/determinism-guard.ts";
import { TraceHash } from "../determinism/trace-hash.ts";
import { INVARIANT_KEEPS_LEASES, INVARIANT_SETTLES } from "../liveness/invariants.ts";
import {
  INVARIANT_NO_UNCAUGHT_EXCEPTIONS,
  type InvariantViolationInfo,
  type SimulationResult,
} from "../runner/run.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { BurstRunner } from "./burst-runner.ts";
import { hasOnlyBursts } from "./bursts.ts";
import { explainsNoQuorum } from "./busy-nodes.ts";
import type { SimulatedLeaseClient } from "./client.ts";
import { SimulatedLeaseCluster } from "./cluster.ts";
import { LeaseFaultInjector } from "./faults.ts";
import { LeaseHistory } from "./history.ts";
import { HostSuccession } from "./host-succession.ts";
import {
  INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
  INVARIANT_FENCING_TOKENS_INCREASE,
  INVARIANT_FREE_LEASE_CAN_BE_ACQUIRED,
  INVARIANT_GRANTS_RESUME,
  INVARIANT_HANDOVER_KEEPS_GRANTING,
  INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE,
  INVARIANT_LEASE_REQUESTS_COMPLETE,
} from "./invariants.ts";
import { mayTokensFall } from "./majority-losses.ts";
import type { LeaseFault, LeaseOperation, LeaseTestPlan } from "./plan.ts";
import { describeLeaseOperation, describeLeaseSideEffect, LeaseTraceWriter } from "./trace-lines.ts";

/** Time for the cluster to settle: longer than a session's TTL plus a guard period, including retries. */
const STABILIZATION_TTLS = 12;
/** Time for the lease servers' initial setup, before the plan starts. */
const SERVER_SETUP_PERIOD_MS = 300;
const GRANT_CHECK_EVERY_MS = 100;

/** Replies that count as coverage points: they show that the node's view of a server was out of date. */
const REPLY_KINDS_FOR_OUTDATED_CLIENT: ReadonlySet<string> = new Set(["noSession", "stale"]);

/**
 * Runs one lease simulation plan.
 *
 * @param tracer receives a readable trace line for each event
 */
export function runLeaseTestPlan(plan: LeaseTestPlan, tracer?: TraceLineListener): SimulationResult {
  return withDeterminismGuard(() => {
    const run = new LeaseSimulationRun(plan, tracer);
    const violation = runAndCatchViolation(run);
    const { eventCount, injectedFaults } = run;
    return {
      seed: plan.seed,
      eventCount,
      traceHash: run.traceHash.hexDigest,
      coveragePoints: [...run.coveragePoints].sort(),
      injectedFaults,
      triggeredFaultKinds: run.triggeredFaultKinds,
      violation,
    };
  });
}

function runAndCatchViolation(run: LeaseSimulationRun): InvariantViolationInfo | undefined {
  try {
    run.run();
    return undefined;
  } catch (error) {
    const atMs = run.elapsedMs;
    if (error instanceof InvariantViolation) return { invariant: error.invariant, seen: error.seen, atMs };
    const seen = error instanceof Error ? (error.stack ?? error.message) : String(error);
    return { invariant: INVARIANT_NO_UNCAUGHT_EXCEPTIONS, seen, atMs };
  }
}

interface HeldLease {
  readonly node: SimulatedLeaseClient;
  readonly name: string;
  readonly acquireRequestId: number;
  readonly fencingToken: number;
  lastSeenHeldAtMs: number;
}

class LeaseSimulationRun {
  readonly coveragePoints = new Set<string>();
  readonly traceHash = new TraceHash();
  eventCount = 0;
  readonly #testPlan: LeaseTestPlan;
  readonly #cluster: SimulatedLeaseCluster;
  readonly #hosts: HostSuccession | undefined;
  readonly #bursts: BurstRunner;
  readonly #faultInjector: LeaseFaultInjector;
  readonly #traceWriter: LeaseTraceWriter | undefined;
  readonly #leaseHistory = new LeaseHistory();
  /** Granted leases that are not known to have ended, by name. */
  readonly #heldLeases = new Map<string, Set<HeldLease>>();
  readonly #pendingCommands = new Map<
    string,
    { readonly operation: LeaseOperation | undefined; readonly beganMs: number }
  >();

  constructor(plan: LeaseTestPlan, tracer: TraceLineListener | undefined) {
    this.#testPlan = plan;
    this.#cluster = new SimulatedLeaseCluster({ ...plan, sharesClock: plan.hostChanges !== undefined });
    const recordCoverage = (point: string): void => void this.coveragePoints.add(point);
    this.#hosts = plan.hostChanges && new HostSuccession(this.#cluster, recordCoverage);
    this.#bursts = new BurstRunner(this.#cluster, recordCoverage);
    this.#cluster.onSideEffect = (node, effect) => this.#onSideEffect(node, effect);
    this.#cluster.afterStateTransition = () => this.#checkMutualExclusion();
    this.#cluster.onServerReply = ({ kind }) => {
      if (REPLY_KINDS_FOR_OUTDATED_CLIENT.has(kind)) this.coveragePoints.add(`answer: ${kind}`);
    };
    this.#faultInjector = new LeaseFaultInjector({
      plan,
      cluster: this.#cluster,
      crashNode: (node) => this.#crashNode(node),
      hosts: this.#hosts,
      bursts: this.#bursts,
      recordCoverage,
    });
    this.#traceWriter = tracer && new LeaseTraceWriter(tracer, () => this.elapsedMs);
    this.#cluster.traceWriter = this.#traceWriter;
  }

  /** The current time, relative to the start of the plan. */
  get elapsedMs(): number {
    return this.#cluster.nowMs - SERVER_SETUP_PERIOD_MS;
  }

  get #stabilizationMs(): number {
    return STABILIZATION_TTLS * this.#testPlan.settings.ttlMs;
  }

  get injectedFaults(): ReadonlyMap<LeaseFault["kind"], number> {
    return this.#faultInjector.injectedFaults;
  }

  get triggeredFaultKinds(): ReadonlySet<LeaseFault["kind"]> {
    return this.#cluster.triggeredFaultKinds;
  }

  run(): void {
    const { faults, operations, restAtMs } = this.#testPlan;
    const world = this.#cluster;
    for (const node of world.nodes) this.#traceWriter?.traceNodeStart(node);
    for (const server of world.servers.keys()) this.#traceWriter?.traceServerStart(server);
    world.advanceTimeBy(SERVER_SETUP_PERIOD_MS);
    for (const operation of operations)
      world.clock.after(operation.atMs, () =>
        world.nodeAtIndex(operation.node)?.betweenJobs(() => this.#startOperation(operation)),
      );
    for (const fault of faults) world.clock.after(fault.atMs, () => this.#faultInjector.inject(fault));
    world.advanceTimeBy(restAtMs);
    this.#faultInjector.endAllFaults();
    world.advanceTimeBy(this.#stabilizationMs);
    this.#releaseAllLeases();
    world.advanceTimeBy(this.#stabilizationMs);
    const unanswered = [...this.#pendingCommands.keys(), ...this.#bursts.describeUnanswered()];
    if (unanswered.length > 0)
      this.#throwInvariantViolation(INVARIANT_LEASE_REQUESTS_COMPLETE, unanswered.join());
    this.#checkLeasesCanBeAcquired();
    // The history identifies each lease by its token.
    if (!this.#testPlan.areClocksSound || mayTokensFall(this.#testPlan)) return;
    // A late handover keeps these votes in their old sessions, although a holder may have moved on at the host in between.
    for (const { name, token } of this.#hosts?.passedOnLate ?? [])
      this.#leaseHistory.unconfirmRelease(name, token);
    for (const [name, unexplained] of this.#leaseHistory.linearizabilityViolations())
      this.#throwInvariantViolation(INVARIANT_LEASE_HISTORY_IS_LINEARIZABLE, `${name}: ${unexplained}`);
  }

  #throwInvariantViolation(invariant: string, seen: string): never {
    throw new InvariantViolation(invariant, seen, this.elapsedMs);
  }

  #startOperation(operation: LeaseOperation): void {
    const node = this.#cluster.nodeAtIndex(operation.node);
    if (node === undefined) return;
    this.#traceWriter?.writeTraceLine(node.nodeIndex, "input", describeLeaseOperation(operation), [
      operation.name,
    ]);
    const command = node.nextCommandId();
    const { kind, name, timeoutMs } = operation;
    this.#pendingCommands.set(pendingCommandKey(node, command), { operation, beganMs: this.elapsedMs });
    this.#hosts?.connect(node);
    if (this.#mustBeGranted(operation)) this.#checkGrantComesInTime(node, command, name, this.elapsedMs);
    if (kind === "lookup") node.enqueueInput({ kind, command, name, timeoutMs });
    else
      node.enqueueInput({
        kind,
        command,
        name,
        timeoutMs,
        wait: operation.wait,
        value: Buffer.from(node.leaseOwnerId),
      });
  }

  /** True for a request that waits for a name without rivals, while only the host's wait can delay it. */
  #mustBeGranted(operation: LeaseOperation): boolean {
    const { hostChanges, operations } = this.#testPlan;
    if (hostChanges !== "gentle" || operation.kind !== "acquire" || !operation.wait) return false;
    return operations.every((other) => other === operation || other.name !== operation.name);
  }

  #checkGrantComesInTime(node: SimulatedLeaseClient, command: number, name: string, beganMs: number): void {
    if (!this.#pendingCommands.has(pendingCommandKey(node, command))) return;
    const waitedMs = this.elapsedMs - beganMs;
    if (this.#hosts?.isGrantOverdue(waitedMs) === true)
      this.#throwInvariantViolation(
        this.#hosts.hasPlainHandover ? INVARIANT_HANDOVER_KEEPS_GRANTING : INVARIANT_GRANTS_RESUME,
        `${node.leaseOwnerId} has waited ${Math.round(waitedMs)} ms for ${name}, which is free`,
      );
    this.#cluster.clock.after(GRANT_CHECK_EVERY_MS, () =>
      this.#checkGrantComesInTime(node, command, name, beganMs),
    );
  }

  #onSideEffect(node: SimulatedLeaseClient, effect: LeaseEffect): void {
    this.eventCount += 1;
    this.traceHash.addText(`${node.leaseOwnerId} ${effect.kind} ${this.elapsedMs}`);
    if (effect.kind === "send") {
      if (effect.request.kind === "confirm" || effect.request.kind === "attach")
        this.coveragePoints.add(effect.request.kind);
      if (effect.request.kind === "recover")
        this.coveragePoints.add(effect.request.first ? "first use" : "a server is given a token floor");
      return;
    }
    if (this.#bursts.takeAnswer(node, effect)) return;
    if (this.#traceWriter !== undefined) this.#traceSideEffect(this.#traceWriter, node, effect);
    this.coveragePoints.add(effect.kind === "refused" ? `refused: ${effect.refusal.kind}` : effect.kind);
    if (effect.kind === "lost") this.#onLeaseLost(node, effect.name, effect.claim);
    if (!("command" in effect)) return;
    const key = pendingCommandKey(node, effect.command);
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
        else if (
          this.#testPlan.isOnlySlow === true &&
          !(open.operation?.kind === "acquire" && open.operation.wait) &&
          !(effect.refusal.kind === "noQuorum" && explainsNoQuorum(this.#testPlan, span))
        )
          this.#throwInvariantViolation(
            INVARIANT_SETTLES,
            `${open.operation?.kind} of ${name} by ${node.leaseOwnerId}: ${effect.refusal.kind}`,
          );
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
    node: SimulatedLeaseClient,
    { claim, name, token }: LeaseEffect & { kind: "granted" },
    beganMs: number,
  ): void {
    const broken = this.#leaseHistory.recordGrant(
      name,
      { beganMs, endedMs: this.elapsedMs, token },
      this.#testPlan.areClocksSound,
    );
    if (broken !== undefined && !mayTokensFall(this.#testPlan))
      this.#throwInvariantViolation(
        INVARIANT_FENCING_TOKENS_INCREASE,
        `${name}: ${node.leaseOwnerId} is granted ${token}: ${broken}`,
      );
    const holdings = this.#heldLeases.get(name) ?? new Set<HeldLease>();
    this.#heldLeases.set(name, holdings);
    holdings.add({
      node,
      name,
      acquireRequestId: claim,
      fencingToken: token,
      lastSeenHeldAtMs: this.elapsedMs,
    });
    this.#checkMutualExclusion();
  }

  #scheduleRelease(
    node: SimulatedLeaseClient,
    { claim, name, token }: LeaseEffect & { kind: "granted" },
    holdMs: number,
  ): void {
    const until = Math.min(holdMs, this.#testPlan.restAtMs + this.#stabilizationMs);
    this.#cluster.clock.after(until, () =>
      node.betweenJobs(() => this.#releaseLease(node, name, claim, token)),
    );
  }

  #releaseLease(node: SimulatedLeaseClient, name: string, claim: number, token: number): void {
    if (!node.isAlive || node.isProcessPaused) return;
    const isHeld = node.stateMachine.remainingMs(name, claim, node.now()) > 0;
    const command = node.nextCommandId();
    const beganMs = this.elapsedMs;
    const holding = [...(this.#heldLeases.get(name) ?? [])].find(
      (each) => each.node === node && each.acquireRequestId === claim,
    );
    if (isHeld && holding !== undefined) this.#heldLeases.get(name)?.delete(holding);
    const before = this.#cluster.onSideEffect;
    this.#cluster.onSideEffect = (from, effect) => {
      before?.(from, effect);
      if (from !== node || effect.kind !== "released" || effect.command !== command || !isHeld) return;
      if (!effect.confirmed && hasOnlyBursts(this.#testPlan))
        this.#throwInvariantViolation(
          INVARIANT_SETTLES,
          `release of ${name} by ${node.leaseOwnerId}: not confirmed`,
        );
      const endedMs = effect.confirmed ? this.elapsedMs : Number.POSITIVE_INFINITY;
      this.#leaseHistory.recordRelease(name, token, beganMs, endedMs);
    };
    node.enqueueInput({ kind: "releaseAll", command, claims: [{ name, claim }] });
    if (isHeld) this.#leaseHistory.recordRelease(name, token, beganMs, Number.POSITIVE_INFINITY);
  }

  #onLeaseLost(node: SimulatedLeaseClient, name: string, claim: number): void {
    if (this.#testPlan.isOnlySlow === true || this.#testPlan.hostChanges === "gentle")
      this.#throwInvariantViolation(INVARIANT_KEEPS_LEASES, `${node.leaseOwnerId} loses ${name}`);
    for (const holding of this.#heldLeases.get(name) ?? []) {
      if (holding.node === node && holding.acquireRequestId === claim) this.#removeHeldLease(holding);
    }
  }

  #removeHeldLease(holding: HeldLease): void {
    this.#heldLeases.get(holding.name)?.delete(holding);
    this.#leaseHistory.recordRelease(
      holding.name,
      holding.fencingToken,
      holding.lastSeenHeldAtMs,
      Number.POSITIVE_INFINITY,
    );
  }

  /** Asks every node whether it still holds its leases, as application code could, and fails if two hold the same name. */
  #checkMutualExclusion(): void {
    for (const [name, holdings] of this.#heldLeases) {
      const holding: HeldLease[] = [];
      for (const each of holdings) {
        const { acquireRequestId, node } = each;
        if (!node.isAlive) {
          this.#removeHeldLease(each);
        } else if (
          !node.isHostSuspended &&
          node.stateMachine.remainingMs(name, acquireRequestId, node.now()) > 0
        ) {
          each.lastSeenHeldAtMs = this.elapsedMs;
          holding.push(each);
        }
      }
      if (holding.length < 2) continue;
      this.coveragePoints.add("two nodes hold one name");
      if (this.#testPlan.areClocksSound)
        this.#throwInvariantViolation(
          INVARIANT_AT_MOST_ONE_LEASE_HOLDER,
          `${name}: ${holding.map(({ node, fencingToken }) => `${node.leaseOwnerId} with ${fencingToken}`).join(" and ")}`,
        );
    }
  }

  #crashNode(node: SimulatedLeaseClient): void {
    const pending = [...this.#pendingCommands.keys()].filter((key) =>
      key.startsWith(`${node.leaseOwnerId} `),
    );
    const holdings = [...this.#heldLeases.values()].flatMap((each) => [...each]);
    if (pending.length > 0 || holdings.some((holding) => holding.node === node))
      this.#cluster.triggeredFaultKinds.add("crash");
    for (const key of pending) this.#pendingCommands.delete(key);
    node.crash();
  }

  #traceSideEffect(traceWriter: LeaseTraceWriter, node: SimulatedLeaseClient, effect: LeaseEffect): void {
    const pending =
      "command" in effect
        ? this.#pendingCommands.get(pendingCommandKey(node, effect.command))?.operation
        : undefined;
    const name = "name" in effect ? effect.name : pending?.name;
    const text = describeLeaseSideEffect(effect, name ?? "");
    if (text !== undefined)
      traceWriter.writeTraceLine(node.nodeIndex, effect.kind, text, name === undefined ? [] : [name]);
  }

  /** Releases every lease that any node still holds. */
  #releaseAllLeases(): void {
    for (const holdings of this.#heldLeases.values()) {
      for (const { acquireRequestId, name, node, fencingToken } of [...holdings])
        this.#releaseLease(node, name, acquireRequestId, fencingToken);
    }
  }

  #checkLeasesCanBeAcquired(): void {
    const node = this.#cluster.nodeAtIndex(0);
    for (const name of new Set(this.#testPlan.operations.map((operation) => operation.name))) {
      if (node === undefined) return;
      this.#hosts?.connect(node);
      const command = node.nextCommandId();
      const operation = {
        kind: "acquire",
        atMs: 0,
        node: 0,
        name,
        wait: false,
        timeoutMs: this.#stabilizationMs,
        holdMs: 1e9,
      } as const;
      this.#pendingCommands.set(pendingCommandKey(node, command), { operation, beganMs: this.elapsedMs });
      node.enqueueInput({
        kind: "acquire",
        command,
        name,
        wait: false,
        timeoutMs: this.#stabilizationMs,
        value: Buffer.from(node.leaseOwnerId),
      });
      this.#cluster.advanceTimeBy(
        this.#stabilizationMs,
        () => !this.#pendingCommands.has(pendingCommandKey(node, command)),
      );
      const holdings = [...(this.#heldLeases.get(name) ?? [])];
      if (!holdings.some((holding) => holding.node === node))
        this.#throwInvariantViolation(
          INVARIANT_FREE_LEASE_CAN_BE_ACQUIRED,
          `${name} is not granted to ${node.leaseOwnerId}`,
        );
    }
  }
}

function pendingCommandKey(node: SimulatedLeaseClient, command: number): string {
  return `${node.leaseOwnerId} ${command}`;
}
