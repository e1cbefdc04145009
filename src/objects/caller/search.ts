import type { Cancel } from "../../kernel/clock.ts";
import { BusClosedError } from "../../kernel/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import { type Deferred, deferred } from "../../runtime/waits.ts";
import type { Cluster } from "../cluster.ts";
import { type Answer, FIND, type Question, VALUE } from "../messages.ts";
import type { Key } from "../store.ts";
import type { RoutedCall, Routes } from "./routes.ts";

/** How often it is looked whether any node hosts the type still. */
const LOOK_MS = 1_000;

/**
 * Finds out which process an object is just now, and starts none. It goes the way of calls: what those before it have started is
 * found.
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

  /** Never settles when the signal aborts, or the node stops. */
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

  /** The next owner knows, if this one does not answer. */
  failed(error: unknown): boolean {
    if (error instanceof BusClosedError) this.#isOver = true;
    return !this.isOver();
  }

  /** The node has stopped, and with it everybody who waits for this. */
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
