import type { LeaseEffect } from "../../../src/lease/quorum/types.ts";
import { withDeterminismGuard } from "../determinism-guard.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import { NO_EXCEPTION_INVARIANT, type RunResult, type ViolationData } from "../run.ts";
import { TraceHash } from "../trace-hash.ts";
import { InvariantViolation } from "../violation.ts";
import { LeaseFaultInjector } from "./faults.ts";
import { LeaseHistory } from "./history.ts";
import {
  AT_MOST_ONE_HOLDER,
  EVERY_COMMAND_COMPLETES,
  FREE_NAME_IS_GRANTED,
  HISTORY_IS_LINEARIZABLE,
  TOKENS_INCREASE,
} from "./invariants.ts";
import type { SimLeaseNode } from "./node.ts";
import type { LeaseFault, LeaseOperation, LeasePlan } from "./plan.ts";
import { describeLeaseEffect, describeLeaseOperation, LeaseTraceWriter } from "./trace-lines.ts";
import { SimulatedLeaseCluster } from "./world.ts";

/** Time for the cluster to settle: longer than a session's TTL plus a guard period, including retries. */
const SETTLE_PERIOD_MS = 12_000;
/** Time for the lease servers' initial setup, before the plan starts. */
const SERVER_SETUP_PERIOD_MS = 300;

/** Replies that count as coverage points: they show that the node's view of a server was out of date. */
const COVERED_REPLY_KINDS: ReadonlySet<string> = new Set(["noSession", "stale"]);

/**
 * Runs one lease simulation plan.
 *
 * @param tracer receives a readable trace line for each event
 */
export function runLeasePlan(plan: LeasePlan, tracer?: Tracer): RunResult {
  return withDeterminismGuard(() => {
    const run = new LeaseSimulationRun(plan, tracer);
    const violation = runAndCatchViolation(run);
    const { events, injectedFaults } = run;
    return {
      seed: plan.seed,
      events,
      hash: run.traceHash.value,
      coveragePoints: [...run.coveragePoints].sort(),
      injectedFaults,
      effectiveFaults: run.effectiveFaults,
      violation,
    };
  });
}

function runAndCatchViolation(run: LeaseSimulationRun): ViolationData | undefined {
  try {
    run.run();
    return undefined;
  } catch (error) {
    const { atMs } = run;
    if (error instanceof InvariantViolation) return { invariant: error.invariant, seen: error.seen, atMs };
    const seen = error instanceof Error ? (error.stack ?? error.message) : String(error);
    return { invariant: NO_EXCEPTION_INVARIANT, seen, atMs };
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
  events = 0;
  readonly #plan: LeasePlan;
  readonly #cluster: SimulatedLeaseCluster;
  readonly #faultInjector: LeaseFaultInjector;
  readonly #traceWriter: LeaseTraceWriter | undefined;
  readonly #leaseHistory = new LeaseHistory();
  /** Granted leases that are not known to have ended, by name. */
  readonly #heldLeases = new Map<string, Set<HeldLease>>();
  readonly #openCommands = new Map<
    string,
    { readonly operation: LeaseOperation | undefined; readonly beganMs: number }
  >();

  constructor(plan: LeasePlan, tracer: Tracer | undefined) {
    this.#plan = plan;
    this.#cluster = new SimulatedLeaseCluster(plan);
    this.#cluster.onEffect = (node, effect) => this.#onEffect(node, effect);
    this.#cluster.onStep = () => this.#checkMutualExclusion();
    this.#cluster.onReply = ({ kind }) => {
      if (COVERED_REPLY_KINDS.has(kind)) this.coveragePoints.add(`answer: ${kind}`);
    };
    this.#faultInjector = new LeaseFaultInjector({
      plan,
      world: this.#cluster,
      crashNode: (node) => this.#crashNode(node),
      recordCoverage: (point) => void this.coveragePoints.add(point),
    });
    this.#traceWriter = tracer && new LeaseTraceWriter(tracer, () => this.atMs);
    this.#cluster.traceWriter = this.#traceWriter;
  }

  /** The current time, relative to the start of the plan. */
  get atMs(): number {
    return this.#cluster.nowMs - SERVER_SETUP_PERIOD_MS;
  }

  get injectedFaults(): ReadonlyMap<LeaseFault["kind"], number> {
    return this.#faultInjector.injectedFaults;
  }

  get effectiveFaults(): ReadonlySet<LeaseFault["kind"]> {
    return this.#cluster.effectiveFaults;
  }

  run(): void {
    const { faults, operations, restAtMs } = this.#plan;
    const world = this.#cluster;
    for (const node of world.nodes) this.#traceWriter?.traceNodeStart(node);
    for (const server of world.servers.keys()) this.#traceWriter?.traceServerStart(server);
    world.run(SERVER_SETUP_PERIOD_MS);
    for (const operation of operations)
      world.clock.after(operation.atMs, () => this.#startOperation(operation));
    for (const fault of faults) world.clock.after(fault.atMs, () => this.#faultInjector.inject(fault));
    world.run(restAtMs);
    this.#faultInjector.endAll();
    world.run(SETTLE_PERIOD_MS);
    this.#releaseAllLeases();
    world.run(SETTLE_PERIOD_MS);
    if (this.#openCommands.size > 0)
      this.#failInvariant(EVERY_COMMAND_COMPLETES, [...this.#openCommands.keys()].join());
    this.#checkNamesAreAcquirable();
    if (!this.#plan.areClocksSound) return;
    for (const [name, unexplained] of this.#leaseHistory.linearizabilityViolations())
      this.#failInvariant(HISTORY_IS_LINEARIZABLE, `${name}: ${unexplained}`);
  }

  #failInvariant(invariant: string, seen: string): never {
    throw new InvariantViolation(invariant, seen, this.atMs);
  }

  #startOperation(operation: LeaseOperation): void {
    const node = this.#cluster.nodeAt(operation.node);
    if (node === undefined) return;
    this.#traceWriter?.traceLine(node.nodeIndex, "input", describeLeaseOperation(operation), [
      operation.name,
    ]);
    const command = node.nextCommand();
    const { kind, name, timeoutMs } = operation;
    this.#openCommands.set(commandKey(node, command), { operation, beganMs: this.atMs });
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

  #onEffect(node: SimLeaseNode, effect: LeaseEffect): void {
    this.events += 1;
    this.traceHash.addText(`${node.owner} ${effect.kind} ${this.atMs}`);
    if (effect.kind === "send") {
      if (effect.request.kind === "confirm" || effect.request.kind === "attach")
        this.coveragePoints.add(effect.request.kind);
      if (effect.request.kind === "recover")
        this.coveragePoints.add(effect.request.first ? "first use" : "a server is given a token floor");
      return;
    }
    if (this.#traceWriter !== undefined) this.#traceEffect(this.#traceWriter, node, effect);
    this.coveragePoints.add(effect.kind === "refused" ? `refused: ${effect.refusal.kind}` : effect.kind);
    if (effect.kind === "lost") this.#onLeaseLost(node, effect.name, effect.claim);
    if (!("command" in effect)) return;
    const key = commandKey(node, effect.command);
    const open = this.#openCommands.get(key);
    this.#openCommands.delete(key);
    if (open === undefined) return;
    const span = { beganMs: open.beganMs, endedMs: this.atMs };
    const name = open.operation?.name ?? "";
    switch (effect.kind) {
      case "granted":
        this.#onGranted(node, effect, open.beganMs);
        if (open.operation?.kind === "acquire") this.#scheduleRelease(node, effect, open.operation.holdMs);
        return;
      case "refused":
        if (effect.refusal.kind === "taken")
          this.#leaseHistory.add(name, { ...span, kind: "taken", tokens: [effect.refusal.vote.token] });
        return;
      case "found":
        if (effect.holder === undefined) this.#leaseHistory.add(name, { ...span, kind: "free" });
        else this.#leaseHistory.add(name, { ...span, kind: "found", token: effect.holder.token });
        return;
      case "released":
        return;
    }
  }

  #onGranted(
    node: SimLeaseNode,
    { claim, name, token }: LeaseEffect & { kind: "granted" },
    beganMs: number,
  ): void {
    const broken = this.#leaseHistory.register(
      name,
      { beganMs, endedMs: this.atMs, token },
      this.#plan.areClocksSound,
    );
    if (broken !== undefined)
      this.#failInvariant(TOKENS_INCREASE, `${name}: ${node.owner} is granted ${token}: ${broken}`);
    const holdings = this.#heldLeases.get(name) ?? new Set<HeldLease>();
    this.#heldLeases.set(name, holdings);
    holdings.add({ node, name, claim, token, lastHeldMs: this.atMs });
    this.#checkMutualExclusion();
  }

  #scheduleRelease(
    node: SimLeaseNode,
    { claim, name, token }: LeaseEffect & { kind: "granted" },
    holdMs: number,
  ): void {
    const until = Math.min(holdMs, this.#plan.restAtMs + SETTLE_PERIOD_MS);
    this.#cluster.clock.after(until, () => this.#releaseLease(node, name, claim, token));
  }

  #releaseLease(node: SimLeaseNode, name: string, claim: number, token: number): void {
    if (!node.isAlive || node.isPaused) return;
    const isHeld = node.stateMachine.remainingMs(name, claim, node.now()) > 0;
    const command = node.nextCommand();
    const beganMs = this.atMs;
    const holding = [...(this.#heldLeases.get(name) ?? [])].find((each) => each.token === token);
    if (isHeld && holding !== undefined) this.#heldLeases.get(name)?.delete(holding);
    const before = this.#cluster.onEffect;
    this.#cluster.onEffect = (from, effect) => {
      before?.(from, effect);
      if (from !== node || effect.kind !== "released" || effect.command !== command || !isHeld) return;
      const endedMs = effect.confirmed ? this.atMs : Number.POSITIVE_INFINITY;
      this.#leaseHistory.release(name, token, beganMs, endedMs);
    };
    node.feedInput({ kind: "release", command, name, claim });
    if (isHeld) this.#leaseHistory.release(name, token, beganMs, Number.POSITIVE_INFINITY);
  }

  #onLeaseLost(node: SimLeaseNode, name: string, claim: number): void {
    for (const holding of this.#heldLeases.get(name) ?? []) {
      if (holding.node === node && holding.claim === claim) this.#forgetLease(holding);
    }
  }

  #forgetLease(holding: HeldLease): void {
    this.#heldLeases.get(holding.name)?.delete(holding);
    this.#leaseHistory.release(holding.name, holding.token, holding.lastHeldMs, Number.POSITIVE_INFINITY);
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
          each.lastHeldMs = this.atMs;
          holding.push(each);
        }
      }
      if (holding.length < 2) continue;
      this.coveragePoints.add("two nodes hold one name");
      if (this.#plan.areClocksSound)
        this.#failInvariant(
          AT_MOST_ONE_HOLDER,
          `${name}: ${holding.map(({ node, token }) => `${node.owner} with ${token}`).join(" and ")}`,
        );
    }
  }

  #crashNode(node: SimLeaseNode): void {
    const pending = [...this.#openCommands.keys()].filter((key) => key.startsWith(`${node.owner} `));
    const holdings = [...this.#heldLeases.values()].flatMap((each) => [...each]);
    if (pending.length > 0 || holdings.some((holding) => holding.node === node))
      this.#cluster.effectiveFaults.add("crash");
    for (const key of pending) this.#openCommands.delete(key);
    node.crash();
  }

  #traceEffect(traceWriter: LeaseTraceWriter, node: SimLeaseNode, effect: LeaseEffect): void {
    const pending =
      "command" in effect ? this.#openCommands.get(commandKey(node, effect.command))?.operation : undefined;
    const name = "name" in effect ? effect.name : pending?.name;
    const text = describeLeaseEffect(effect, name ?? "");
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
    for (const name of new Set(this.#plan.operations.map((operation) => operation.name))) {
      if (node === undefined) return;
      const command = node.nextCommand();
      const operation = {
        kind: "acquire",
        atMs: 0,
        node: 0,
        name,
        wait: false,
        timeoutMs: SETTLE_PERIOD_MS,
        holdMs: 1e9,
      } as const;
      this.#openCommands.set(commandKey(node, command), { operation, beganMs: this.atMs });
      node.feedInput({
        kind: "acquire",
        command,
        name,
        wait: false,
        timeoutMs: SETTLE_PERIOD_MS,
        value: Buffer.from(node.owner),
      });
      this.#cluster.run(SETTLE_PERIOD_MS, () => !this.#openCommands.has(commandKey(node, command)));
      const holdings = [...(this.#heldLeases.get(name) ?? [])];
      if (!holdings.some((holding) => holding.node === node))
        this.#failInvariant(FREE_NAME_IS_GRANTED, `${name} is not granted to ${node.owner}`);
    }
  }
}

function commandKey(node: SimLeaseNode, command: number): string {
  return `${node.owner} ${command}`;
}
