import { type Cancel, monotonicNow } from "../../../kernel/clock.ts";
import { SHARDS } from "../shards.ts";
import type { Activation } from "./activation/activation.ts";
import type { ActivationHost } from "./activation/activation-host.ts";
import type { HandoverStates } from "./handover-states.ts";

/** The search for idle objects is spread over this many steps, so that thousands do not stop at once. */
const SWEEPS = 32;

const STATE_DROPPED =
  "An object without a store was idle for idleMs, so its state was dropped. To keep states, pass a store to host(), or set idleMs: Infinity. This is logged once per type.";

interface SweptTable {
  readonly size: number;
  readonly handed: HandoverStates;
  activationsIn(shard: number): readonly Activation[];
}

interface SweeperHost extends ActivationHost<Activation> {
  readonly type: string;
  isClosing(shard: number): boolean;
}

/** Stops the objects of one type that have not been used for `idleMs`. */
export class IdleSweeper {
  readonly #host: SweeperHost;
  readonly #table: SweptTable;
  #cancel: Cancel | undefined;
  #offset = 0;
  #hasWarned = false;

  constructor(host: SweeperHost, table: SweptTable) {
    this.#host = host;
    this.#table = table;
  }

  /** Keeps sweeping until the table is empty. */
  start(): void {
    if (this.#cancel !== undefined) return;
    const { idleMs = 60_000 } = this.#host.definition;
    const everyMs = Math.min(idleMs / SWEEPS, 60_000);
    this.#cancel = this.#host.cluster.clock.after(Math.max(10, everyMs), () => {
      this.#cancel = undefined;
      this.#sweep(idleMs);
      if (this.#table.size > 0 || !this.#table.handed.isEmpty) this.start();
    });
  }

  stop(): void {
    this.#cancel?.();
  }

  #sweep(idleMs: number): void {
    const host = this.#host;
    const isStored = host.store !== undefined;
    const beforeMs = monotonicNow(host.cluster.clock) - idleMs;
    for (let shard = this.#offset; shard < SHARDS; shard += SWEEPS)
      for (const activation of this.#table.activationsIn(shard)) {
        // Without a store the alarm would be lost with the object.
        const isFar = isStored && !activation.alarm.isNear;
        const isNeeded = activation.hasOnAlarm && activation.alarm.atMs !== undefined && !isFar;
        if (activation.usedAtMs > beforeMs || !activation.isIdle || isNeeded) continue;
        if (activation.state.isChanged) this.#dropped(idleMs);
        host.deactivate(activation, "idle");
      }
    this.#offset = (this.#offset + 1) % SWEEPS;
    if (this.#table.handed.expire(beforeMs, (shard) => host.isClosing(shard)) > 0) this.#dropped(idleMs);
  }

  #dropped(idleMs: number): void {
    const { cluster, store, type } = this.#host;
    if (store !== undefined || this.#hasWarned) return;
    this.#hasWarned = true;
    cluster.logger.warn({ object: type, idleMs }, STATE_DROPPED);
  }
}
