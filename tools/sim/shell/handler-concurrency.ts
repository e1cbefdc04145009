import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { RunRecord } from "./run-record.ts";

interface HandlerSlots {
  /** How many messages the process may handle at once. */
  readonly limit: number;
  activeCount: number;
  /** Since when the process has had capacity for another message. */
  freeSinceMs: number;
}

/** Time for a new node to discover its peers. */
const MAX_PEER_DISCOVERY_TIME_MS = 2_000;
/** Time after a fault for two nodes to reconnect and send all their queued messages. */
const FAULT_RECOVERY_PERIOD_MS = 8_000;

/** Checks that each process runs at most `concurrency` handlers, and that no message waits while a handler slot is free. */
export class ConcurrencyChecker {
  readonly #runRecord: RunRecord;
  readonly #slotsByPid = new Map<Pid, HandlerSlots>();

  constructor(record: RunRecord) {
    this.#runRecord = record;
  }

  /** Records a new process and its concurrency limit. */
  addProcess(pid: Pid, limit: number): void {
    this.#slotsByPid.set(pid, { limit, activeCount: 0, freeSinceMs: this.#runRecord.world.nowMs });
  }

  /** The number of handlers that the process is running. */
  activeCount(pid: Pid): number {
    return this.#slotsByPid.get(pid)?.activeCount ?? 0;
  }

  limitOf(pid: Pid): number {
    return this.#slotsByPid.get(pid)?.limit ?? 1;
  }

  recordHandlerStart(pid: Pid): void {
    const slots = this.#slotsByPid.get(pid);
    if (slots === undefined) return;
    slots.activeCount += 1;
    const { activeCount, limit } = slots;
    if (activeCount > limit)
      this.#runRecord.fail(
        "no more handlers at once than `concurrency`",
        `${activeCount} of ${pid}, not ${limit}`,
      );
    if (activeCount > 1) this.#runRecord.recordCoverage("a process runs two handlers at once");
    if (activeCount > 2) this.#runRecord.recordCoverage("a process runs three handlers at once");
  }

  recordHandlerEnd(pid: Pid): void {
    const slots = this.#slotsByPid.get(pid);
    if (slots === undefined) return;
    if (slots.activeCount >= slots.limit) slots.freeSinceMs = this.#runRecord.world.nowMs;
    slots.activeCount -= 1;
  }

  /** Checks that a message was delayed only by the network and by waiting for a free handler slot. */
  checkNotDelayed(pid: Pid, what: string, from: NodeInstance, sentAtMs: number): void {
    const record = this.#runRecord;
    const to = record.members.get(nodeOfPid(pid));
    const slots = this.#slotsByPid.get(pid);
    if (to === undefined || slots === undefined) return;
    const { plan, world } = record;
    const maxDeliveryMs = from === to ? 2 * plan.turnMs[1] + 1 : record.maxDeliveryMs;
    if (world.nowMs <= Math.max(sentAtMs, slots.freeSinceMs) + maxDeliveryMs) return;
    // Messages may be late while two nodes are still discovering each other.
    if (sentAtMs < Math.max(from.startedAtMs, to.startedAtMs) + MAX_PEER_DISCOVERY_TIME_MS) return;
    const sinceMs = from === to ? sentAtMs : sentAtMs - FAULT_RECOVERY_PERIOD_MS;
    if (record.wasAffectedByFault(sinceMs, world.nowMs, [from.name, to.name])) return;
    record.fail(
      "a message does not wait while a handler slot is free",
      `${what} of ${sentAtMs.toFixed(1)} ms, for ${pid}, which had room from ${slots.freeSinceMs.toFixed(1)} ms on`,
    );
  }
}
