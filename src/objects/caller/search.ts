import type { Cancel } from "../../kernel/clock.ts";
import { BusClosedError } from "../../kernel/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import { type Deferred, deferred } from "../../runtime/waits.ts";
import type { Cluster } from "../cluster.ts";
import { type Answer, FIND, type Question, VALUE } from "../messages.ts";
import type { Key } from "../store.ts";
import type { RoutedCall, Routes } from "./routes.ts";

/** How often to check that some node still hosts the type. */
const LOOK_MS = 1_000;

/**
 * Looks up the current pid of an object without starting it. The lookup is routed like a call, so it finds objects that earlier
 * calls have started.
 */
export class Search implements RoutedCall {
  shard: number;
  readonly question: Question;
  readonly signal: AbortSignal;
  readonly #cluster: Cluster;
  readonly #routes: Routes;
  readonly #found: Deferred<Pid | undefined> = deferred();
  #isOver = false;
  #cancelLook: Cancel | undefined;

  constructor(cluster: Cluster, routes: Routes, shard: number, key: Key, signal: AbortSignal) {
    this.#cluster = cluster;
    this.#routes = routes;
    this.shard = shard;
    this.question = [FIND, key];
    this.signal = signal;
  }

  /** Resolves with the pid, or undefined if the object is not running. Never settles if the signal aborts or the node stops. */
  run(): Promise<Pid | undefined> {
    this.#look();
    if (!this.isOver()) this.#routes.submit(this);
    return this.#found.promise;
  }

  isOver(): boolean {
    return this.#isOver || this.signal.aborted;
  }

  remainingMs(): number {
    return this.#cluster.callMs;
  }

  sent(): void {}

  sentBack(): void {}

  answered([kind, value]: Answer): void {
    this.#end(kind === VALUE ? (value as Pid | undefined) : undefined);
  }

  /** If this owner does not reply, the lookup is retried with the next owner. */
  failed(error: unknown): boolean {
    if (error instanceof BusClosedError) this.#isOver = true;
    return !this.isOver();
  }

  /** Called when the node has stopped. No caller is left to notify. */
  fail(): void {
    this.#isOver = true;
  }

  #look(): void {
    if (this.isOver()) return;
    if (!this.#routes.hasHosts) this.#end(undefined);
    else this.#cancelLook = this.#cluster.clock.after(LOOK_MS, () => this.#look());
  }

  #end(pid: Pid | undefined): void {
    this.#isOver = true;
    this.#cancelLook?.();
    this.#found.resolve(pid);
  }
}
