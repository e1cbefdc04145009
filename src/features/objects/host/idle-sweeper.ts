import { type Cancel, monotonicNow } from "../../../kernel/time/clock.ts";
import { SHARDS } from "../shards.ts";
import type { Activation } from "./activation/activation.ts";
import type { ActivationHost } from "./activation/activation-host.ts";
import { KEEP_MS } from "./activation/answers.ts";
import { answersOf, isRemnant } from "./activation/remnant.ts";
import type { ObjectTable } from "./object-table.ts";
import type { HandoverEntry } from "./shards/handover-states.ts";

/** The search for idle objects is spread over this many steps, so that thousands do not stop at once. */
const SWEEPS = 32;

type SweptTable = Pick<ObjectTable, "activations" | "activationsIn" | "handed" | "size">;

/** Stops the objects of one type that have not been used for `idleMs`. */
export class IdleSweeper {
  readonly #host: ActivationHost<Activation>;
  readonly #table: SweptTable;
  #cancel: Cancel | undefined;
  #offset = 0;

  constructor(host: ActivationHost<Activation>, table: SweptTable) {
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
    this.#cancel = this.#host.cluster.core.clock.after(Math.max(10, everyMs), sweep, () =>
      this.#nextDueMs(idleMs),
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
    const { handed } = this.#table;
    const nowMs = monotonicNow(host.cluster.core.clock);
    for (let shard = this.#offset; shard < SHARDS; shard += SWEEPS) {
      for (const activation of this.#table.activationsIn(shard))
        if (activation.usedAtMs <= nowMs - idleMs && this.#mayStop(activation))
          host.deactivate(activation, "idle");
      for (const [text, entry] of handed.entriesOf(shard)) {
        if (this.#expiryOf(entry) > nowMs || host.closer.isClosing(shard)) continue;
        handed.delete(shard, text);
        if (!isRemnant(entry.records[0])) handed.keepIds(shard, text, answersOf(entry.records[0]), nowMs);
      }
    }
    this.#offset = (this.#offset + 1) % SWEEPS;
  }

  /** A state without a store expires only if its definition sets `idleMs`. */
  #expiryOf({ atMs, records }: HandoverEntry): number {
    return (
      atMs + (isRemnant(records[0]) ? KEEP_MS : (this.#host.definition.idleMs ?? Number.POSITIVE_INFINITY))
    );
  }

  #mayStop({ alarm, hasOnAlarm, isIdle }: Activation): boolean {
    // Without a store the alarm would be lost with the object.
    const isFar = this.#host.store !== undefined && !alarm.isNear;
    return isIdle && (!hasOnAlarm || alarm.atMs === undefined || isFar);
  }

  /** No sweep removes anything before this time. */
  #nextDueMs(idleMs: number): number {
    let dueMs = Number.POSITIVE_INFINITY;
    for (const activation of this.#table.activations())
      if (this.#mayStop(activation)) dueMs = Math.min(dueMs, activation.usedAtMs + idleMs);
    for (let shard = 0; shard < SHARDS; shard += 1)
      for (const [, entry] of this.#table.handed.entriesOf(shard))
        dueMs = Math.min(dueMs, this.#expiryOf(entry));
    return dueMs;
  }
}
