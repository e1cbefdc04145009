import { SetsByKey } from "../../kernel/collections/sets-by-key.ts";
import { addToDigest, removeFromDigest } from "../digest.ts";
import { CHECKS_AFTER_LAST_WATCH } from "../limits.ts";

/** This node's monitors on one node (possibly itself) and on that node's processes. A target can have several monitors. */
export class OutgoingWatches {
  readonly nodeMonitors = new Set<number>();
  readonly #monitors = new SetsByKey<number, number>();
  #digest = 0;
  /** Sequence number of the last exit notification received. */
  seen = 0;
  #checksLeft = 0;

  /** Number of watched processes. */
  get size(): number {
    return this.#monitors.size;
  }

  get digest(): number {
    return this.#digest;
  }

  get serials(): Iterable<number> {
    return this.#monitors.keys();
  }

  /**
   * True if this record can be dropped. It must be kept while `seen` is set, because the other node keeps counting, and the next
   * check would otherwise look as if every exit had been missed.
   */
  get isIdle(): boolean {
    return (
      this.#monitors.size === 0 && this.nodeMonitors.size === 0 && this.#checksLeft === 0 && this.seen === 0
    );
  }

  /** Adds a monitor. Returns true if it is the first on that process. */
  watch(serial: number, monitor: number): boolean {
    const isFirst = this.#monitors.get(serial).size === 0;
    this.#monitors.add(serial, monitor);
    if (!isFirst) return false;
    this.#digest = addToDigest(this.#digest, serial);
    this.#checksLeft = CHECKS_AFTER_LAST_WATCH;
    return true;
  }

  /** Removes a monitor. Returns true if it was the last on that process. */
  unwatch(serial: number, monitor: number): boolean {
    if (!this.#monitors.delete(serial, monitor) || this.#monitors.get(serial).size > 0) return false;
    this.#digest = removeFromDigest(this.#digest, serial);
    return true;
  }

  /** Removes and returns the monitors of a process that has exited. */
  takeMonitors(serial: number): Iterable<number> {
    const monitors = this.#monitors.take(serial);
    if (monitors.size > 0) this.#digest = removeFromDigest(this.#digest, serial);
    return monitors;
  }

  /** Yields the monitors of all watched processes. */
  *processMonitors(): Generator<number> {
    for (const [, monitors] of this.#monitors.entries()) yield* monitors;
  }

  /** True if a checksum should be sent now. A few are still sent after the last watch ends, in case the `unwatch` was lost. */
  takeCheck(): boolean {
    if (this.#monitors.size > 0) return true;
    if (this.#checksLeft === 0) return false;
    this.#checksLeft -= 1;
    return true;
  }
}
