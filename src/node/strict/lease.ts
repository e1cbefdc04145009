import type { Pid } from "../../kernel/ids.ts";
import { FENCES, type Fence } from "../../kernel/internal-symbols.ts";
import { printAs } from "../../kernel/logging/custom-inspect.ts";
import { abortInEmptyContext } from "../../kernel/user-code.ts";
import type { Grant } from "./agreement.ts";
import type { RegisterRequest } from "./commands.ts";
import type { LeaseDriver } from "./driver.ts";
import type { Lease } from "./types.ts";

/** The operations that a lease needs from its node. */
export interface LeaseHost {
  readonly driver: LeaseDriver;
  readonly namespace: string;
  release(lease: HeldLease): Promise<void>;
}

/** A lease that a process of this node was granted. */
export class HeldLease {
  readonly key: string;
  readonly scope: string;
  readonly name: string;
  readonly pid: Pid;
  readonly claim: number;
  readonly token: bigint;
  readonly onLost: "exit" | "notify";
  readonly duringDrain: boolean;
  /** What it counts against `limits.tableBytes`. */
  readonly bytes: number;
  readonly #host: LeaseHost;
  #controller: AbortController | undefined;
  #ended = false;
  /** Creates the abort reason. It is lazy, because an error with a stack trace is a large part of the cost of a release. */
  #reason: (() => Error) | undefined;
  #released: Promise<void> | undefined;

  constructor(host: LeaseHost, grant: Grant, request: RegisterRequest, bytes: number) {
    this.#host = host;
    this.bytes = bytes;
    this.key = grant.name;
    this.scope = request.scope;
    this.name = request.name;
    this.pid = request.process.pid;
    this.claim = grant.claim;
    this.token = BigInt(grant.token);
    this.onLost = request.onLost;
    this.duringDrain = request.duringDrain;
  }

  get fence(): Fence {
    return { namespace: this.#host.namespace, scope: this.scope, name: this.name, token: this.token };
  }

  get signal(): AbortSignal {
    // Created lazily, so that ten thousand leases do not allocate signals that are never read.
    this.#controller ??= new AbortController();
    this.#abort();
    return this.#controller.signal;
  }

  isHeld(): boolean {
    return this.remainingMs() > 0;
  }

  remainingMs(): number {
    if (this.#ended) return 0;
    const leftMs = this.#host.driver.remainingMs(this.key, this.claim);
    // Expire the lease now, so that the caller never sees an expired lease whose signal is not aborted.
    if (leftMs <= 0) this.#host.driver.feed({ kind: "tick" });
    return leftMs;
  }

  release(): Promise<void> {
    this.#released ??= this.#ended ? Promise.resolve() : this.#host.release(this);
    return this.#released;
  }

  /** Marks the lease as no longer held. */
  end(): void {
    this.#ended = true;
  }

  /** Aborts the lease's signal. This runs user code. */
  announceEnd(reason: () => Error): void {
    this.#reason ??= reason;
    this.#abort();
  }

  #abort(): void {
    if (this.#reason !== undefined && this.#controller?.signal.aborted === false)
      abortInEmptyContext(this.#controller, this.#reason());
  }
}

/** The lease object that users receive. It exposes only the public interface of a `HeldLease`. */
export class LeaseHandle implements Lease {
  static {
    printAs(LeaseHandle, "Lease", ({ name, scope, pid, token }) => ({ name, scope, pid, token }));
  }

  readonly scope: string;
  readonly name: string;
  readonly pid: Pid;
  readonly token: bigint;
  readonly #lease: HeldLease;

  constructor(lease: HeldLease) {
    this.scope = lease.scope;
    this.name = lease.name;
    this.pid = lease.pid;
    this.token = lease.token;
    this.#lease = lease;
  }

  get signal(): AbortSignal {
    return this.#lease.signal;
  }

  isHeld(): boolean {
    return this.#lease.isHeld();
  }

  remainingMs(): number {
    return this.#lease.remainingMs();
  }

  release(): Promise<void> {
    return this.#lease.release();
  }

  [FENCES](): Fence[] {
    return [this.#lease.fence];
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release();
  }
}
