import { compareText, type NodeId } from "../kernel/ids.ts";
import { HELLO_EVERY_MS, MAX_INCOMPATIBLE } from "./limits.ts";

interface Incompatible {
  readonly node: NodeId;
  readonly theirs: readonly [number, number];
}

/**
 * The startup phase in which a node repeatedly broadcasts hellos to find its peers. A node that concluded too early that it is
 * alone would grant names that other nodes hold.
 */
export class Discovery {
  readonly #discoveryMs: number;
  readonly #jitter: () => number;
  readonly #incompatible = new Map<NodeId, readonly [number, number]>();
  #endsMs = 0;
  #helloAtMs = 0;
  #open = false;

  constructor(discoveryMs: number, jitter: () => number) {
    this.#discoveryMs = discoveryMs;
    this.#jitter = jitter;
  }

  begin(nowMs: number): void {
    this.#open = true;
    this.restart(nowMs);
  }

  /** Restarts the discovery period after a bus outage, during which peers may have been missed. */
  restart(nowMs: number): void {
    if (!this.#open) return;
    this.#endsMs = nowMs + this.#discoveryMs;
    this.#scheduleHello(nowMs);
  }

  nextMs(nowMs: number): number {
    if (!this.#open) return Number.POSITIVE_INFINITY;
    return this.#endsMs > nowMs ? Math.min(this.#helloAtMs, this.#endsMs) : this.#helloAtMs;
  }

  metIncompatible(node: NodeId, theirs: readonly [number, number]): void {
    if (this.#open && this.#incompatible.size < MAX_INCOMPATIBLE) this.#incompatible.set(node, theirs);
  }

  /** Returns the incompatible node with the lowest id, so that the result does not depend on the order of discovery. */
  incompatible(): Incompatible | undefined {
    let first: Incompatible | undefined;
    for (const [node, theirs] of this.#incompatible) {
      if (first === undefined || compareText(node, first.node) < 0) first = { node, theirs };
    }
    return first;
  }

  /** True while discovery is running. Call `tick` only then. */
  get isOpen(): boolean {
    return this.#open;
  }

  /** @param hasPendingHandshake returns whether a handshake may still succeed with a node first heard by the given time */
  tick(
    nowMs: number,
    hasPendingHandshake: (firstHeardByMs: number) => boolean,
  ): "greet" | "ended" | "waiting" {
    if (nowMs >= this.#endsMs && !hasPendingHandshake(this.#endsMs)) {
      this.#open = false;
      return "ended";
    }
    if (nowMs < this.#helloAtMs) return "waiting";
    this.#scheduleHello(nowMs);
    return "greet";
  }

  #scheduleHello(nowMs: number): void {
    this.#helloAtMs = nowMs + HELLO_EVERY_MS + Math.floor((HELLO_EVERY_MS / 2) * this.#jitter());
  }
}
