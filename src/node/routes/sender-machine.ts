import { nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { exponentialBackoff } from "../../kernel/random.ts";
import { RETRY_MS } from "../strict/limits.ts";
import type { HolderRoute } from "./route.ts";
import type { JobView } from "./types.ts";

/** A backlog shrinks by this many messages per turn of the event loop. All at once, it would stall the node. */
const MESSAGES_PER_TURN = 1_000;
/** A waiting sender looks for the holder this often, in case a change came without an event. */
const RECHECK_MS = 500;
/** Sends delay a drain for the time of this many lookups without an answer. */
const LOOKUPS_PER_DRAIN = 2;

export interface SenderLimits {
  /** How long a send waits for a holder. */
  readonly holdMs: number;
  readonly lookupMs: number;
  /** How long a strict name may be free between two holders. */
  vacancyMs(hasQueuedSends: boolean): number;
}

/** What the sender's node knows at one moment. */
export interface Facts {
  readonly nowMs: number;
  /** How many messages have been held so far. */
  readonly arrivals: number;
  /** The holder, if it is known without a lookup. */
  readonly holder: Pid | undefined;
  readonly job: JobView | undefined;
  readonly route: Pick<HolderRoute, "pid" | "node" | "state"> | undefined;
  readonly isRouteSuspect: boolean;
  /** True if the route's node drains, or is gone. */
  readonly isRouteLeaving: boolean;
  readonly isDraining: boolean;
}

/**
 * Each state tells the shell what to do next. `upTo` is the last arrival that a result applies to: a message that came during a
 * lookup needs a later one, because the name may have got a holder before it was sent.
 */
export type SenderState =
  /** Nothing is held, so messages go straight to a known holder. */
  | { readonly kind: "direct" }
  /** The first message has just been held. */
  | { readonly kind: "holding" }
  | { readonly kind: "lookingUp"; readonly began: Facts }
  /** The lease servers have not answered. Calls fail, and sends wait. */
  | { readonly kind: "lookupFailed"; readonly upTo: number; readonly error: unknown; readonly waitMs: number }
  /** A strict name has lost its holder, and a waiter may be about to get it. Calls fail, and sends wait. */
  | { readonly kind: "vacant"; readonly upTo: number; readonly waitMs: number }
  /** No holder is expected. Calls fail, and sends are discarded. */
  | { readonly kind: "free"; readonly upTo: number }
  /** A singleton stops, or a candidate is about to start it. */
  | { readonly kind: "awaitingJob"; readonly waitMs: number }
  /** The former holder may still return messages, which must go first. */
  | { readonly kind: "closingRoute"; readonly waitMs: number }
  /** The name still leads to a process that has refused messages, or cannot be reached. */
  | { readonly kind: "backingOff"; readonly waitMs: number }
  /** `isBacklog` exempts the messages from `limits.mailbox`. */
  | { readonly kind: "sending"; readonly pid: Pid; readonly count: number; readonly isBacklog: boolean };

/** The result of `lookingUp`. */
export type Outcome =
  | {
      readonly kind: "answered";
      readonly pid: Pid | undefined;
      readonly isUp: boolean;
      readonly hasLeft?: boolean;
    }
  | { readonly kind: "failed"; readonly error: unknown };

/** What has happened since the sender was last `direct`. */
class HoldHistory {
  hasAwaitedJob = false;
  hasReturnedSends = false;
  /** True if a returned send had been in a mailbox. */
  hasQueuedSends = false;
  /** True if the `acceptMs` of the holder's drain has refused a send. */
  wasRefusedByDrain = false;
  hasFailedLookup = false;
  /** The last process that the held messages went to or waited for. */
  awaited: Pid | undefined;
  arrivalsAtSend: number | undefined;
  /** When the messages last moved, or waited only for other traffic. */
  progressAtMs = Number.NEGATIVE_INFINITY;
  delaysDrainUntilMs = Number.POSITIVE_INFINITY;
}

/** Decides what the held messages to one name wait for. It has no clock and no effects: `NameSender` acts on its states. */
export class SenderMachine {
  #state: SenderState = { kind: "direct" };
  #history = new HoldHistory();
  readonly #isStrict: boolean;
  readonly #limits: SenderLimits;
  /** A holder that refuses again and again, because its grant is late, gets the messages less and less often. */
  #refusal: { readonly by: Pid; readonly repeats: number; readonly atMs: number } | undefined;
  /** Outlives the history, so that sends wait only once for a name that stays free. */
  #vacantSinceMs: number | undefined;

  constructor(isStrict: boolean, limits: SenderLimits) {
    this.#isStrict = isStrict;
    this.#limits = limits;
  }

  get state(): SenderState {
    return this.#state;
  }

  get history(): Readonly<Pick<HoldHistory, "awaited" | "hasAwaitedJob" | "delaysDrainUntilMs">> {
    return this.#history;
  }

  /** Returns true if the message is the first. */
  held(): boolean {
    if (this.#state.kind !== "direct") return false;
    this.#state = { kind: "holding" };
    return true;
  }

  emptied(): void {
    this.#state = { kind: "direct" };
    this.#history = new HoldHistory();
  }

  routeRefused(by: Pid, nowMs: number): void {
    this.#refusal = { by, repeats: this.#refusal?.by === by ? this.#refusal.repeats + 1 : 0, atMs: nowMs };
    this.#history.awaited = by;
  }

  sendReturned(nowMs: number, wasQueued: boolean, isRefusedByDrain = false): void {
    this.#history.wasRefusedByDrain ||= isRefusedByDrain;
    this.#history.hasQueuedSends ||= wasQueued;
    this.#history.hasReturnedSends = true;
    this.#history.progressAtMs = nowMs;
    this.#vacantSinceMs = undefined;
  }

  /** True if a send has waited too long for a holder. The time that a backlog takes to move does not count. */
  hasExpired(heldAtMs: number, nowMs: number): boolean {
    return nowMs - Math.max(heldAtMs, this.#history.progressAtMs) >= this.#limits.holdMs;
  }

  /** Called when the shell has done what the current state asks for, and messages are still held. */
  next(facts: Facts, outcome?: Outcome): SenderState {
    const state = this.#state;
    if (state.kind === "lookingUp" && outcome) this.#state = this.#afterLookup(state.began, facts, outcome);
    else this.#state = this.#findHolder(facts);
    return this.#state;
  }

  #findHolder(facts: Facts): SenderState {
    const { arrivals, holder, job, nowMs } = facts;
    const pid = holder ?? (job?.runsOn.length === 0 ? job.stopping[0] : undefined);
    if (pid !== undefined) return this.#withHolder(facts, pid);
    if (!this.#isStrict) return this.#withoutHolder(facts, arrivals);
    const untilMs = nowMs + LOOKUPS_PER_DRAIN * this.#limits.lookupMs;
    this.#history.delaysDrainUntilMs = Math.min(this.#history.delaysDrainUntilMs, untilMs);
    return { kind: "lookingUp", began: facts };
  }

  #afterLookup(began: Facts, facts: Facts, outcome: Outcome): SenderState {
    const history = this.#history;
    if (outcome.kind === "failed") {
      history.hasFailedLookup = true;
      const waitMs = Math.max(0, began.nowMs + RETRY_MS.last - facts.nowMs);
      return { kind: "lookupFailed", upTo: began.arrivals, error: outcome.error, waitMs };
    }
    const { hasLeft, isUp, pid } = outcome;
    history.delaysDrainUntilMs = Number.POSITIVE_INFINITY;
    // The job has moved during the lookup, so the result may be out of date.
    if (facts.job !== began.job && !(pid && facts.job?.runsOn.includes(nodeOfPid(pid))))
      return this.#findHolder(facts);
    if (pid !== undefined) {
      // A node that has left while the lease servers were unreachable stays the holder until its lease expires.
      if (
        !isUp &&
        facts.job?.hasCandidate === true &&
        (hasLeft || history.hasAwaitedJob || history.hasFailedLookup)
      )
        return this.#awaitJob(pid);
      // The former holder's node may have left since the servers answered, or the next one's may not be known yet.
      const waitMs = !isUp && history.hasReturnedSends ? this.#vacancyWaitMs(facts) : undefined;
      return waitMs === undefined ? this.#withHolder(facts, pid, isUp) : { kind: "backingOff", waitMs };
    }
    const state = this.#withoutHolder(facts, began.arrivals);
    // Otherwise steady sends to a free name would use up the drain.
    if (state.kind === "free" && began.isDraining) history.delaysDrainUntilMs = facts.nowMs;
    return state;
  }

  #withoutHolder(facts: Facts, upTo: number): SenderState {
    if (facts.job?.hasCandidate === true) return this.#awaitJob(undefined);
    const { hasAwaitedJob, hasReturnedSends } = this.#history;
    // A singleton's candidates are known, but the waiters for a strict name are not.
    const mayMove = this.#isStrict && !hasAwaitedJob && (hasReturnedSends || facts.isRouteLeaving);
    // Sends cannot leave until all are back, and the name may have a holder by then.
    const isReturning = hasReturnedSends && facts.route?.state === "closing" && !facts.isRouteSuspect;
    const waitMs = mayMove
      ? (this.#vacancyWaitMs(facts) ?? (isReturning ? RECHECK_MS : undefined))
      : undefined;
    return waitMs === undefined ? { kind: "free", upTo } : { kind: "vacant", upTo, waitMs };
  }

  #withHolder(facts: Facts, pid: Pid, isUp = true): SenderState {
    const { arrivals, job, nowMs } = facts;
    const history = this.#history;
    history.delaysDrainUntilMs = Number.POSITIVE_INFINITY;
    if (job?.stopping.includes(pid) === true) return this.#awaitJob(pid);
    history.progressAtMs = nowMs;
    if (mayReturnMessages(facts, pid)) return { kind: "closingRoute", waitMs: RECHECK_MS };
    if (this.#refusal?.by === pid) {
      const waitMs = Math.ceil(
        this.#refusal.atMs + exponentialBackoff(RETRY_MS, this.#refusal.repeats) - nowMs,
      );
      if (waitMs > 0) return { kind: "backingOff", waitMs };
    }
    if (isUp) this.#vacantSinceMs = undefined;
    const count = MESSAGES_PER_TURN + arrivals - (history.arrivalsAtSend ?? arrivals);
    history.arrivalsAtSend = arrivals;
    const hasMoved = history.hasAwaitedJob || history.hasReturnedSends || history.awaited !== undefined;
    return { kind: "sending", pid, count, isBacklog: hasMoved || history.hasFailedLookup || isStarting(job) };
  }

  #awaitJob(stopping: Pid | undefined): SenderState {
    this.#history.hasAwaitedJob = true;
    this.#history.awaited = stopping ?? this.#history.awaited;
    return { kind: "awaitingJob", waitMs: RECHECK_MS };
  }

  /** Returns undefined once the vacancy is over. */
  #vacancyWaitMs({ isDraining, nowMs }: Facts): number | undefined {
    this.#vacantSinceMs ??= nowMs;
    const waitedMs = nowMs - this.#vacantSinceMs;
    const { hasQueuedSends, wasRefusedByDrain } = this.#history;
    // If this node drains too, the whole cluster may be shutting down, and no successor would come.
    const limitMs =
      wasRefusedByDrain && !isDraining ? this.#limits.holdMs : this.#limits.vacancyMs(hasQueuedSends);
    return waitedMs < limitMs ? retryMs(waitedMs) : undefined;
  }
}

/** The backlog of a move goes on growing in the next holder's mailbox until its job has started. */
export function isStarting(job: JobView | undefined): boolean {
  return job?.hasStarted === false;
}

function mayReturnMessages({ isRouteSuspect, route }: Facts, holder: Pid): boolean {
  if (route === undefined || (isRouteSuspect && route.node !== nodeOfPid(holder))) return false;
  return route.state === "closing" || (route.state === "open" && route.pid !== holder);
}

/** Waiting as long again is a backoff that needs no counter. */
function retryMs(waitedMs: number): number {
  return Math.min(RETRY_MS.last, Math.max(RETRY_MS.first, Math.ceil(waitedMs)));
}
