import type { NodeId } from "../kernel/ids.ts";
import type { Now } from "../kernel/time/clock.ts";
import { MAX_CLOCK_STEP_MS, NAME_PROBE_EVERY_MS } from "./limits.ts";
import { ObservedClock } from "./observed-clock.ts";
import type { DetectionTimes } from "./settings.ts";

export type NodeNameClaimInput =
  | { readonly kind: "start" }
  | { readonly kind: "busConnected" }
  | { readonly kind: "busDisconnected" }
  /** A probe found no subscriber on the name's subject. */
  | { readonly kind: "noResponders" }
  /** A running node with this name replied with `nodeNameHeld`. */
  | { readonly kind: "answer"; readonly from: NodeId }
  | { readonly kind: "tick" };

export type NodeNameClaimEffect =
  /** Probe whether the name's subject has a subscriber. */
  | { readonly kind: "probeName" }
  /** Send `nodeNameAsk` on the subject of the name. */
  | { readonly kind: "ask" }
  /** No node has this name. Start, with `replaces` set. */
  | { readonly kind: "free" }
  /** Another node has this name. Do not start. */
  | { readonly kind: "taken"; readonly other: NodeId };

/**
 * Checks before startup that no other live node has this node's name. A running node replies. If its connection is gone, two
 * probes get "no responders". A node that is subscribed but silent is paused or hung: it gets `deadAfterMs`, like any silent
 * node, and is then replaced.
 *
 * The starting node does not subscribe to the name's subject yet, or its own probe would find it. So two nodes that start
 * together both pass this check. They detect each other later, and the earlier one stays.
 */
export class NodeNameClaim {
  readonly #times: DetectionTimes;
  readonly #clock = new ObservedClock();
  #open = false;
  #connected = true;
  #failedProbes = 0;
  #sinceMs = 0;
  #askAtMs = 0;
  /** After a stall, the silence timeout waits until this time, so that buffered replies are read first. */
  #pausedUntilMs = 0;

  constructor(times: DetectionTimes) {
    this.#times = times;
  }

  get deadlineMs(): number | undefined {
    if (!this.#open || !this.#connected) return undefined;
    const silentAtMs = Math.max(this.#sinceMs + this.#times.deadAfterMs, this.#pausedUntilMs);
    return this.#clock.toMonotonic(Math.min(this.#askAtMs, silentAtMs));
  }

  step(input: NodeNameClaimInput, now: Now): readonly NodeNameClaimEffect[] {
    const { deadAfterMs } = this.#times;
    const beforeMs = this.#clock.nowMs;
    // A busy node stalls in every step, but reads its socket in between. So those stalls count, and postpone the timeout only once.
    const jobMs = beforeMs < this.#pausedUntilMs ? Math.floor(deadAfterMs / 4) : 0;
    const elapsedMs = this.#clock.advance(now.monotonicMs, Math.max(MAX_CLOCK_STEP_MS, jobMs));
    const nowMs = this.#clock.nowMs;
    if (elapsedMs > MAX_CLOCK_STEP_MS && beforeMs < this.#sinceMs + deadAfterMs)
      this.#pausedUntilMs = nowMs + NAME_PROBE_EVERY_MS;
    switch (input.kind) {
      case "start":
        this.#open = true;
        return this.#begin(nowMs);
      case "busConnected":
        // Start over, because the node that has the name may be reconnecting too.
        this.#connected = true;
        return this.#open ? this.#begin(nowMs) : [];
      case "busDisconnected":
        this.#connected = false;
        return [];
      case "noResponders":
        if (!this.#open || !this.#connected) return [];
        this.#failedProbes += 1;
        return this.#failedProbes < 2 ? [{ kind: "probeName" }] : this.#close({ kind: "free" });
      case "answer":
        return this.#open ? this.#close({ kind: "taken", other: input.from }) : [];
      case "tick":
        return this.#tick(nowMs);
    }
  }

  #begin(nowMs: number): readonly NodeNameClaimEffect[] {
    this.#failedProbes = 0;
    this.#sinceMs = nowMs;
    return this.#ask(nowMs);
  }

  #ask(nowMs: number): readonly NodeNameClaimEffect[] {
    this.#askAtMs = nowMs + NAME_PROBE_EVERY_MS;
    return [{ kind: "ask" }, { kind: "probeName" }];
  }

  #tick(nowMs: number): readonly NodeNameClaimEffect[] {
    if (!this.#open || !this.#connected) return [];
    const silent = nowMs >= this.#sinceMs + this.#times.deadAfterMs && nowMs >= this.#pausedUntilMs;
    if (silent) return this.#close({ kind: "free" });
    return nowMs >= this.#askAtMs ? this.#ask(nowMs) : [];
  }

  #close(outcome: NodeNameClaimEffect): readonly NodeNameClaimEffect[] {
    this.#open = false;
    return [outcome];
  }
}
