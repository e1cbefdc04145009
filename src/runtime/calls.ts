import type { ByteBudget } from "../kernel/byte-budget.ts";
import { NodeDownError, type RollcallError } from "../kernel/errors.ts";
import { HashTable } from "../kernel/hash-table.ts";
import { livesOn, type NodeId, type Pid } from "../kernel/ids.ts";
import type { AbortListeners } from "./abort-listeners.ts";
import type { Deadlines } from "./deadlines.ts";
import { notBegun } from "./not-begun.ts";
import type { RemoteCall } from "./remote-call.ts";
import { Wait, type WaitOptions, Waits } from "./waits.ts";

/** A call that has not been answered. */
export class PendingCall extends Wait<unknown> {
  readonly id: number;
  readonly callee: Pid;
  readonly timeoutMs: number;
  /** Undefined: the callee lives on this node. */
  remote: RemoteCall | undefined;
  /** The slow callback that it waits for, if the callee has reported one. */
  blocker: string | undefined;
  readonly #calls: Calls;

  constructor(calls: Calls, waits: Waits, id: number, callee: Pid, options: WaitOptions, bytes: number) {
    super(waits, options, bytes);
    this.timeoutMs = options.timeoutMs;
    this.#calls = calls;
    this.id = id;
    this.callee = callee;
  }

  /** The callee took it for over, and has not begun it. */
  sendAgain(): void {
    try {
      this.remote?.sendAgain();
    } catch (error) {
      this.reject(error);
    }
  }

  protected override describe(operation: string): string {
    return `${operation} to ${this.callee}`;
  }

  protected override hint(): string {
    return " It may still have been handled. Retry only if repeating it is safe.";
  }

  protected override blockedBy(): string | undefined {
    return this.blocker;
  }

  protected override forget(): void {
    this.#calls.remove(this);
  }

  protected override gaveUp(): void {
    this.remote?.takeBack();
  }
}

/** The calls of one node that wait for an answer. */
export class Calls {
  readonly #waits: Waits;
  readonly #byId = new HashTable<number, PendingCall>();
  #lastId = 0;

  constructor(deadlines: Deadlines, aborts: AbortListeners, pendingCalls: number, budget: ByteBudget) {
    this.#waits = new Waits(deadlines, aborts, "pendingCalls", pendingCalls, budget);
  }

  get size(): number {
    return this.#byId.size;
  }

  /**
   * @param bytes of the message, if the call keeps it
   * @throws LimitExceededError when too many are under way
   * @throws BusClosedError after the stop
   */
  begin(callee: Pid, options: WaitOptions, bytes = 0): PendingCall {
    this.#lastId += 1;
    try {
      const call = new PendingCall(this, this.#waits, this.#lastId, callee, options, bytes);
      this.#byId.set(call.id, call);
      return call;
    } catch (error) {
      throw notBegun(error);
    }
  }

  /** The call that a node may answer; undefined when nobody waits for it any more, or it was not made to that node. */
  find(from: NodeId, id: number): PendingCall | undefined {
    const call = this.#byId.get(id);
    return call !== undefined && livesOn(call.callee, from) ? call : undefined;
  }

  /** Nobody there is waited for any more. If the node lives on after all, it is not to begin what it has not begun. */
  nodeDown(node: NodeId): void {
    for (const call of this.#byId.values()) {
      if (!livesOn(call.callee, node)) continue;
      call.remote?.takeBack();
      call.reject(new NodeDownError(node));
    }
  }

  /** Nobody here waits any more: what has not begun elsewhere is not to. */
  close(error: RollcallError): void {
    for (const call of this.#byId.values()) call.remote?.takeBack();
    this.#waits.close(error);
  }

  /** For `PendingCall` only. */
  remove(call: PendingCall): void {
    this.#byId.delete(call.id);
  }
}
