import { nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import { maxFlowControlDelayMs } from "../../checking/network-bounds.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";

interface HandlerConcurrencyState {
  /** How many messages the process may handle at once. */
  readonly concurrencyLimit: number;
  runningHandlerCount: number;
  /** Since when the process has had capacity for another message. */
  handlerSlotFreeSinceMs: number;
}

/** Time for a new node to discover its peers. */
const MAX_PEER_DISCOVERY_MS = 2_000;
/** Time after a fault for two nodes to reconnect and send all their queued messages. */
const FAULT_RECOVERY_PERIOD_MS = 8_000;

/** Checks that each process runs at most `concurrency` handlers, and that no message waits while a handler slot is free. */
export class HandlerConcurrencyChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #concurrencyStateByPid = new Map<Pid, HandlerConcurrencyState>();

  constructor(record: SimulationRecorder) {
    this.#runRecorder = record;
  }

  /** Records a new process and its concurrency limit. */
  addProcess(pid: Pid, concurrencyLimit: number): void {
    this.#concurrencyStateByPid.set(pid, {
      concurrencyLimit,
      runningHandlerCount: 0,
      handlerSlotFreeSinceMs: this.#runRecorder.cluster.nowMs,
    });
  }

  /** The number of handlers that the process is running. */
  runningHandlerCount(pid: Pid): number {
    return this.#concurrencyStateByPid.get(pid)?.runningHandlerCount ?? 0;
  }

  concurrencyLimitOf(pid: Pid): number {
    return this.#concurrencyStateByPid.get(pid)?.concurrencyLimit ?? 1;
  }

  recordHandlerStart(pid: Pid): void {
    const slots = this.#concurrencyStateByPid.get(pid);
    if (slots === undefined) return;
    slots.runningHandlerCount += 1;
    const { runningHandlerCount, concurrencyLimit } = slots;
    if (runningHandlerCount > concurrencyLimit)
      this.#runRecorder.reportViolation(
        "no more handlers at once than `concurrency`",
        `${runningHandlerCount} of ${pid}, not ${concurrencyLimit}`,
      );
    if (runningHandlerCount > 1) this.#runRecorder.recordCoverage("a process runs two handlers at once");
    if (runningHandlerCount > 2) this.#runRecorder.recordCoverage("a process runs three handlers at once");
  }

  recordHandlerEnd(pid: Pid): void {
    const slots = this.#concurrencyStateByPid.get(pid);
    if (slots === undefined) return;
    if (slots.runningHandlerCount >= slots.concurrencyLimit)
      slots.handlerSlotFreeSinceMs = this.#runRecorder.cluster.nowMs;
    slots.runningHandlerCount -= 1;
  }

  /** Checks that a message was delayed only by the network and by waiting for a free handler slot. */
  checkMessageLatency(pid: Pid, what: string, from: NodeInstance, sentAtMs: number): void {
    const record = this.#runRecorder;
    const to = record.nodesById.get(nodeOfPid(pid));
    const slots = this.#concurrencyStateByPid.get(pid);
    if (to === undefined || slots === undefined) return;
    const { plan, cluster } = record;
    const maxDeliveryMs =
      from === to ? 2 * plan.turnMs[1] + 1 : record.maxMessageDeliveryMs + maxFlowControlDelayMs(plan);
    if (cluster.nowMs <= Math.max(sentAtMs, slots.handlerSlotFreeSinceMs) + maxDeliveryMs) return;
    // Messages may be late while two nodes are still discovering each other.
    if (sentAtMs < Math.max(from.startedAtMs, to.startedAtMs) + MAX_PEER_DISCOVERY_MS) return;
    const sinceMs = from === to ? sentAtMs : sentAtMs - FAULT_RECOVERY_PERIOD_MS;
    if (record.wasAffectedByFault(sinceMs, cluster.nowMs, [from.name, to.name])) return;
    record.reportViolation(
      "a message does not wait while a handler slot is free",
      `${what} of ${sentAtMs.toFixed(1)} ms, for ${pid}, which had room from ${slots.handlerSlotFreeSinceMs.toFixed(1)} ms on`,
    );
  }
}
