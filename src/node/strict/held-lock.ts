import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { FENCES, type Fence } from "../../kernel/internal-symbols.ts";
import { permitOf } from "../../kernel/permit-names.ts";
import type { LockRequest } from "./lock-request.ts";
import type { MultiLock, Releasable } from "./types.ts";

/** Where the names of a lock are. */
export type LockPlace = Pick<Fence, "namespace" | "scope">;

/** On Node.js 20, a signal of `AbortSignal.any` that has a listener is never collected, so each lock would leak its callback. */
function anyAborted(signals: readonly AbortSignal[]): AbortSignal {
  const controller = new AbortController();
  for (const signal of signals) {
    if (signal.aborted) controller.abort(signal.reason);
    else signal.addEventListener("abort", () => controller.abort(signal.reason), { once: true });
  }
  return controller.signal;
}

/** What the holder of a lock gets. Its members are own properties, so that a spread or destructuring keeps them. */
export class HeldLock implements MultiLock {
  /** It is lazy, because aborting a signal is a large part of the cost of a lock. */
  static readonly #SIGNAL = {
    enumerable: true,
    get(this: HeldLock): AbortSignal {
      const { signals } = this.#request;
      this.#signal ??= signals.length > 1 ? anyAborted(signals) : (signals[0] as AbortSignal);
      return this.#signal;
    },
  };

  declare readonly signal: AbortSignal;
  declare readonly token?: bigint;
  declare readonly permit?: number;
  readonly #request: LockRequest;
  readonly #place: LockPlace;
  #signal: AbortSignal | undefined;

  constructor(request: LockRequest, name: string | readonly string[], place: LockPlace) {
    this.#request = request;
    this.#place = place;
    if (typeof name === "string") {
      this.token = this.tokenOf(name);
      this.permit = permitOf(request.leases.get(name)?.name ?? name);
    }
    Object.defineProperty(this, "signal", HeldLock.#SIGNAL);
  }

  readonly isHeld = (): boolean => this.#request.isHeld();

  readonly tokenOf = (name: string): bigint => {
    const lease = this.#request.leases.get(name);
    if (lease === undefined) throw new InvalidArgumentError("name", name, "one of the names of this lock");
    return lease.token;
  };

  readonly [FENCES] = (): Fence[] =>
    Array.from(this.#request.leases.values(), ({ name, token }) => ({ ...this.#place, name, token }));
}

/** The result of `lock()`. */
export class ReleasableLock extends HeldLock implements Releasable {
  readonly release: () => Promise<void>;

  constructor(request: LockRequest, name: string | readonly string[], place: LockPlace) {
    super(request, name, place);
    this.release = () => request.end();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
