import { type DueEntry, DueHeap } from "../../../kernel/collections/due-heap.ts";
import { LoadShedder } from "../../../runtime/overload/load-shedder.ts";
import type { CallDeadline } from "../../../runtime/overload/missed-deadlines.ts";

/** `dueAtMs` is the call's serial number, so that a call that an instance has refused returns to its old place. */
export interface QueuedCall extends DueEntry, CallDeadline {}

/** Calls that wait on the calling node for an instance with room, oldest first. */
export class CallQueue<C extends QueuedCall> {
  readonly #heap = new DueHeap<C>();
  /** Without it, an overloaded service would get only calls that are about to time out. Created when a call first waits. */
  #shedder: LoadShedder | undefined;

  get size(): number {
    return this.#heap.size;
  }

  get first(): C | undefined {
    return this.#heap.first;
  }

  add(call: C, nowMs: number): void {
    this.#shedder ??= new LoadShedder();
    if (this.size === 0) this.#shedder.filled(nowMs);
    this.#heap.add(call);
  }

  remove(call: C, nowMs: number): void {
    this.#heap.remove(call);
    if (this.size === 0) this.#shedder?.emptied(nowMs);
  }

  /** Records that a queued call has timed out. */
  expired(call: C, nowMs: number): void {
    this.#shedder?.expired(call, nowMs);
  }

  /** Whether the first call has enough time left, given that `parallel` calls run at once. */
  mayBegin(call: C, nowMs: number, parallel: number): boolean {
    if (this.#shedder?.mayBegin(call, nowMs, parallel, this.size - 1) === false) return false;
    this.#shedder?.started(nowMs, 1, parallel);
    return true;
  }
}
