import type { ClusterNode } from "../../../src/api/cluster-node.ts";
import { LimitExceededError } from "../../../src/kernel/errors/errors.ts";
import type { Logger } from "../../../src/kernel/logging/logger.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeOptions } from "../../../src/node/options.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { DurableObjectSimulation } from "../durable-objects/simulation.ts";
import { OBJECTS_WORKLOAD } from "../plans/base-plan.ts";
import type { TraceLineListener } from "../state-machine/trace-lines.ts";
import { type Endpoint, keyAt, openEndpoint, type Program } from "./addresses.ts";
import { CALL_MS, ExceptionTracker } from "./exceptions.ts";
import { INVARIANT_SENDS_BEGIN_ONCE_IN_ORDER } from "./invariants.ts";
import { Ledger } from "./ledger.ts";
import { AMPLE_DEADLINE_MS, type Batch, isFixed, isObject, isStrict, type SendTestPlan } from "./plan.ts";

const BACKOFF_MS = 50;
const LOSS_WARNING = /dropped|may be lost|too slowly/;

/** A simulated cluster whose nodes send one-way messages to one kind of address. */
export class SendSimulation extends DurableObjectSimulation {
  readonly sendPlan: SendTestPlan;
  readonly ledger = new Ledger();
  readonly exceptions: ExceptionTracker;
  /** Includes the nodes that have ended. */
  readonly endpoints = new Map<NodeInstance, Endpoint>();
  /** The names of the nodes that have warned of a loss. */
  readonly warnedNodes = new Set<string>();
  /** When a message was last accepted or begun. */
  progressAtMs = 0;
  latestHolder: NodeInstance | undefined;
  readonly #leaveByHost = new Map<NodeInstance, ReturnType<Endpoint["receive"]>>();
  /** By sender, receiving node and key. */
  readonly #lastIds = new Map<string, number>();
  #nextNodeIndex = 0;

  constructor(plan: SendTestPlan, tracer: TraceLineListener | undefined) {
    const variant = isStrict(plan.address) ? "strict" : "available";
    const fixed = { workload: OBJECTS_WORKLOAD, nodes: plan.hosts + 1, variant, idleMs: 1 } as const;
    super({ ...plan, ...fixed, faults: [], operations: [] }, tracer, plan.bytesPerSecond);
    this.sendPlan = plan;
    this.exceptions = new ExceptionTracker(plan, this.cluster, this.ledger);
    this.ledger.follow(this.cluster.network);
  }

  addNode(): Promise<void> {
    return this.startNode(this.#nextNodeIndex++);
  }

  async sendBatch(sender: NodeInstance, { bytes, count, endsWith, everyMs }: Batch): Promise<void> {
    this.recordEvent(sender.name, `sends ${count} messages, from ${this.ledger.accepted.length} on`);
    for (let sent = 0; sent < count && sender.state === "running"; ) {
      const isAccepted = this.#send(sender, keyAt(sent % this.sendPlan.keys), bytes);
      if (isAccepted) sent += 1;
      if (!isAccepted || everyMs > 0) await pause(sender.clock, isAccepted ? everyMs : BACKOFF_MS);
    }
    if (endsWith === undefined) return;
    // It rejects if the node ends meanwhile.
    await sender.node?.flushed({ timeoutMs: AMPLE_DEADLINE_MS }).catch(() => undefined);
    await this.end(sender, endsWith === "drain" ? AMPLE_DEADLINE_MS : undefined);
  }

  /** Drains a node, or stops it if there is no deadline. */
  async end(member: NodeInstance, deadlineMs: number | undefined): Promise<void> {
    if (member.state !== "running") return;
    const onEnded = this.exceptions.onNodeEnds(member, deadlineMs ?? 0);
    await this.cluster.stop(member, deadlineMs !== undefined, deadlineMs);
    onEnded();
  }

  /** Gives the node's receiver up, and then offers another. */
  async leave(member: NodeInstance): Promise<void> {
    const leave = this.#leaveByHost.get(member);
    if (leave === undefined) return;
    this.#leaveByHost.delete(member);
    const onLeft = this.exceptions.onHostLeaves(member);
    await leave();
    onLeft();
    if (member.state === "running") this.#receive(member);
  }

  protected override optionsOfNode(name: string): Partial<NodeOptions> {
    const logger = this.cluster.loggerOf(name);
    const warn: Logger["warn"] = (details, message) => {
      logger.warn(details, message);
      if (LOSS_WARNING.test(message)) this.warnedNodes.add(name);
    };
    // Runs last for minutes, in which the default probes would be most of the events.
    const failureDetection = { probeEveryMs: 1_000 };
    return { logger: { ...logger, warn }, limits: this.sendPlan.limits, failureDetection };
  }

  protected override setUpNodeAfterJoining(member: NodeInstance, node: ClusterNode): void {
    const program: Program = {
      node,
      plan: this.sendPlan,
      store: this.store,
      sleep: (ms) => pause(member.clock, ms),
      handle: (text, whenSaved) => this.#handle(member, String(text), whenSaved),
      onHolder: (key, signal) => {
        this.recordEvent(member.name, `holds ${key}`);
        this.latestHolder = member;
        this.exceptions.onHolder(member, key, signal);
      },
    };
    this.endpoints.set(member, openEndpoint(program));
    if (isFixed(this.sendPlan.address) ? member.name === "n1" : member.name !== "n0") this.#receive(member);
  }

  #receive(member: NodeInstance): void {
    this.#leaveByHost.set(member, this.endpoints.get(member)?.receive());
    this.exceptions.onHostJoins(member);
  }

  /** Returns false if the message is refused. */
  #send(sender: NodeInstance, key: string, bytes: number): boolean {
    try {
      const fields = { key, bytes, sender, sentAtMs: this.cluster.nowMs };
      this.exceptions.onAccepted(
        this.ledger.accept(fields, (text) => this.endpoints.get(sender)?.send(text, key)),
      );
      this.progressAtMs = this.cluster.nowMs;
      return true;
    } catch (error) {
      if (!(error instanceof LimitExceededError)) throw error;
      this.coveragePoints.add("a send is refused");
      return false;
    }
  }

  #handle(member: NodeInstance, text: string, whenSaved = (done: () => void) => done()): Promise<void> {
    const { address, handleMs } = this.sendPlan;
    const message = this.ledger.find(text);
    const { exceptions, hasBegun, id, key, sender, sentAtMs } = message;
    const path = `${sender.name} ${member.name} ${key}`;
    const lastId = this.#lastIds.get(path) ?? -1;
    const isOrdered = address !== "service" && !exceptions.has("crashOrSplit");
    this.recordEvent(member.name, `begins ${id}`);
    if (hasBegun || (isOrdered && id < lastId))
      this.reportViolation(
        INVARIANT_SENDS_BEGIN_ONCE_IN_ORDER,
        `${address}: ${member.name} began message ${id} of ${sender.name} ${hasBegun ? "again" : `after ${lastId}`}`,
      );
    this.#lastIds.set(path, id);
    message.hasBegun = true;
    this.progressAtMs = this.cluster.nowMs;
    if (this.progressAtMs - sentAtMs > CALL_MS)
      this.coveragePoints.add(`a message waits longer than callMs: ${address}`);
    if (sender.state === "gone") this.coveragePoints.add("a message is handled after its sender has left");
    if (isObject(address)) this.exceptions.onMethodBegins(message);
    whenSaved(() => this.ledger.markHandled(message));
    return pause(member.clock, handleMs);
  }
}
