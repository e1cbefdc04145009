import { type Cancel, monotonicNow } from "../../../kernel/time/clock.ts";
import { SHARDS } from "../shards.ts";
import type { Activation } from "./activation/activation.ts";
import type { ActivationHost } from "./activation/activation-host.ts";
import type { HandoverStates } from "./shards/handover-states.ts";

/** The search for idle objects is spread over this many steps, so that thousands do not stop at once. */
const SWEEPS = 32;

const STATE_DROPPED =
  "An object without a store was idle for idleMs, so its state was dropped. To keep states, pass a store to host(), or set idleMs: Infinity. This is logged once per type.";

interface SweptTable {
  readonly size: number;
  readonly handed: HandoverStates;
  activations(): readonly Activation[];
  activationsIn(shard: number): readonly Activation[];
}

interface SweeperHost extends ActivationHost<Activation> {
  readonly type: string;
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
    const sweep = (): void => {
      this.#cancel = undefined;
      this.#sweep(idleMs);
      if (this.#table.size > 0 || !this.#table.handed.isEmpty) this.start();
    };
    this.#cancel = this.#host.cluster.core.clock.after(
      Math.max(10, everyMs),
      sweep,
      () => this.#oldestUseMs() + idleMs,
    );
  }

  stop(): void {
    this.#cancel?.();
  }

  /** Applies a new `idleMs`. */
  restart(): void {
    this.stop();
    this.#cancel = undefined;
    this.start();
  }

  #sweep(idleMs: number): void {
    const host = this.#host;
    const beforeMs = monotonicNow(host.cluster.core.clock) - idleMs;
    for (let shard = this.#offset; shard < SHARDS; shard += SWEEPS)
      for (const activation of this.#table.activationsIn(shard)) {
        if (activation.usedAtMs > beforeMs || !this.#mayStop(activation)) continue;
        if (activation.state.isChanged) this.#dropped(idleMs);
        host.deactivate(activation, "idle");
      }
    this.#offset = (this.#offset + 1) % SWEEPS;
    if (this.#table.handed.expire(beforeMs, (shard) => host.isClosing(shard)) > 0) this.#dropped(idleMs);
  }

  #mayStop({ alarm, hasOnAlarm, isIdle }: Activation): boolean {
    // Without a store the alarm would be lost with the object.
    const isFar = this.#host.store !== undefined && !alarm.isNear;
    return isIdle && (!hasOnAlarm || alarm.atMs === undefined || isFar);
  }

  /** Nothing that a sweep could remove was last used before this time. */
  #oldestUseMs(): number {
    if (!this.#table.handed.isEmpty) return 0;
    let oldestMs = Number.POSITIVE_INFINITY;
    for (const activation of this.#table.activations())
      if (this.#mayStop(activation)) oldestMs = Math.min(oldestMs, activation.usedAtMs);
    return oldestMs;
  }

  #dropped(idleMs: number): void {
    const { cluster, store, type } = this.#host;
    if (store !== undefined || this.#hasWarned) return;
    this.#hasWarned = true;
    cluster.log.warn({ object: type, idleMs }, STATE_DROPPED);
  }
}
