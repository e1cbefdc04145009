import { compareText, type NodeId, type Pid } from "../../kernel/ids.ts";
import type { Value } from "../../kernel/values/value.ts";
import { type Resendable, takeRetry } from "../../monitor/retries.ts";
import type { NameContext } from "../context.ts";
import { MAX_PROMISE_REQUESTS } from "../limits.ts";
import type { ClashMessage } from "../messages.ts";
import type { OwnEntries } from "../own-entries.ts";
import {
  byAge,
  type EntryRef,
  type NameEntry,
  pidOf,
  sameRegistration,
  supersedesAll,
  toContender,
} from "../table/name-entry.ts";
import type { SettledClash } from "../table/name-ops.ts";
import { replacedContenders } from "../table/takeover.ts";
import { ClashQueue } from "./clash-queue.ts";

/** Result of the user's resolver. The runtime has validated its shape; the coordinator checks that the winner is a contender. */
export type ResolverOutcome =
  | {
      readonly kind: "keep";
      readonly winner: Pid;
      /** Undefined keeps the winner's current metadata. */
      readonly meta: Value | undefined;
      readonly losers: "exit" | "notify";
    }
  | { readonly kind: "none"; readonly notify: boolean }
  /** The program has chosen no resolver, so a `reregister` replaces the earlier contenders. The oldest of the rest wins. */
  | { readonly kind: "default" }
  /** The resolver threw or returned an invalid verdict. The coordinator detects timeouts itself. */
  | { readonly kind: "failed" };

/** A resolver's outcome, or its progress: `limits.resolverMs` does not count between `queued` and `running`. */
export type ResolverReport = ResolverOutcome | { readonly kind: "queued" } | { readonly kind: "running" };

interface Decision extends Resendable {
  readonly clash: string;
  readonly name: string;
  /** Sorted by pid. Promises are requested in this order, so competing coordinators cannot deadlock. */
  contenders: readonly NameEntry[];
  phase: "promising" | "resolving" | "pinning" | "waiting";
  /** Number of contenders whose owners have promised. */
  promiseCount: number;
  /** Log positions that the promising nodes have applied. The resolver runs only after this node has applied them too. */
  readonly requiredPositions: LogPosition[];
  /** When the resolver was called. Infinity while it waits in the run queue. */
  sinceMs: number;
  verdict: Verdict | undefined;
  /** Earlier attempts with the same contenders. Each doubles the waits, so that an attempt eventually outlasts a slow path. */
  readonly failures: number;
}

interface LogPosition {
  readonly owner: NodeId;
  readonly sequence: number;
}

interface CommittedVerdict {
  readonly clash: string;
  readonly losers: readonly EntryRef[];
  /** The winner's node. Its log contains the verdict from `position` on. */
  readonly winner: NodeId;
  readonly position: number;
}

interface Verdict {
  readonly winner: NameEntry;
  readonly meta: Value | undefined;
  readonly losers: "exit" | "notify";
  readonly takenOver?: readonly EntryRef[];
}

/**
 * Two-phase commit coordinator for the clashes whose oldest contender is on this node. It collects a promise from each
 * contender's owner, runs the resolver, and asks the winner's owner to commit ("pin") the verdict. Losers learn the verdict from
 * the winner's log entry, which supersedes them, so no process is ended before the commit.
 */
export class ClashCoordinator {
  readonly #context: NameContext;
  readonly #entries: OwnEntries;
  readonly #scopeResolver: () => number;
  /** Clashes being decided, by name. */
  readonly #decisions = new Map<string, Decision>();
  /** Decisions that are waiting for the resolver, by clash id. */
  readonly #resolving = new Map<string, Decision>();
  /** Committed verdicts, by name, that some loser's owner has not applied yet. Its promise stays in force until then. */
  readonly #committed = new Map<string, readonly CommittedVerdict[]>();
  readonly #queue = new ClashQueue();
  #lastClashId = 0;

  constructor(context: NameContext, entries: OwnEntries, scopeResolver: () => number) {
    this.#context = context;
    this.#entries = entries;
    this.#scopeResolver = scopeResolver;
  }

  get size(): number {
    return this.#queue.size;
  }

  /** Starts, advances or ends the decision for a name. Called whenever the name's entries change. */
  nameTouched(name: string, nowMs: number): void {
    const decision = this.#decisions.get(name);
    const visible = this.#context.table.visible(name);
    const [oldest] = visible;
    const ours = visible.length > 1 && oldest?.owner === this.#context.node.self;
    this.#sweepName(name);
    if (decision === undefined) {
      if (ours) this.#begin(name, visible, nowMs);
      else this.#queue.remove(name);
      return;
    }
    if (!ours && decision.phase === "pinning" && this.#isPinned(decision)) {
      this.#recordCommit(decision, 0, nowMs);
      return;
    }
    if (!ours && decision.phase !== "resolving") {
      this.#end(decision);
      return;
    }
    switch (decision.phase) {
      case "promising":
      case "waiting":
        if (!sameSet(decision.contenders, visible)) this.#restart(decision, visible, nowMs);
        else if (decision.promiseCount === decision.contenders.length) this.#runResolver(decision, nowMs);
        return;
      case "pinning":
        // The winner exited or moved before the commit. The remaining contenders still clash.
        if (!showsWinner(decision, visible)) this.#restart(decision, visible, nowMs);
        return;
      case "resolving":
        // Changes to the contenders are handled once the resolver has returned.
        return;
    }
  }

  /** Begins the decision of a queued clash. Returns false if none can begin. */
  beginNext(nowMs: number): boolean {
    const name = this.#queue.takeNext();
    if (name !== undefined) this.nameTouched(name, nowMs);
    return name !== undefined;
  }

  /** Forgets verdicts whose losers went down with their nodes. A loser that ends in any other way triggers `nameTouched`. */
  sweep(): void {
    for (const name of this.#committed.keys()) this.#sweepName(name);
  }

  message(from: NodeId, message: ClashMessage, nowMs: number): void {
    if (message.kind === "promiseCheck") {
      this.#sweepName(message.name);
      const open =
        this.#committed.get(message.name)?.some(({ clash }) => clash === message.clash) === true ||
        this.#decisions.get(message.name)?.clash === message.clash;
      if (!open) this.#releasePromise(from, message.clash, message.name);
      return;
    }
    const decision = this.#decisions.get(message.name);
    if (decision === undefined || decision.clash !== message.clash) {
      if (message.kind === "promised" && message.status.kind === "promised")
        this.#releasePromise(from, message.clash, message.name);
      return;
    }
    if (message.kind === "promised") this.#onPromised(decision, from, message, nowMs);
    else if (message.kind === "pinned") this.#onPinned(decision, message, nowMs);
  }

  resolved(clash: string, report: ResolverReport, nowMs: number): void {
    const decision = this.#resolving.get(clash);
    if (decision === undefined) return;
    if (report.kind === "queued") decision.sinceMs = Number.POSITIVE_INFINITY;
    else if (report.kind === "running") decision.sinceMs = nowMs;
    else this.#applyOutcome(decision, report, nowMs);
  }

  tick(nowMs: number): void {
    if (this.#decisions.size === 0) return;
    for (const decision of [...this.#decisions.values()]) {
      switch (decision.phase) {
        case "waiting":
          if (this.#takeRetry(decision, nowMs))
            this.#restart(decision, this.#context.table.visible(decision.name), nowMs, decision.failures + 1);
          break;
        case "promising":
          this.#tickPromising(decision, nowMs);
          break;
        case "resolving":
          if (nowMs - decision.sinceMs < this.#context.limits.resolverMs) break;
          this.#context.counts.resolverTimeouts += 1;
          this.#context.emit({
            kind: "resolverTimedOut",
            scope: this.#context.log.scope,
            name: decision.name,
          });
          this.#applyOutcome(decision, { kind: "failed" }, nowMs);
          break;
        case "pinning":
          if (this.#takeRetry(decision, nowMs)) this.#sendPin(decision);
          break;
      }
    }
  }

  #tickPromising(decision: Decision, nowMs: number): void {
    const isDue = this.#takeRetry(decision, nowMs);
    if (decision.retries >= decision.failures + MAX_PROMISE_REQUESTS) this.#retryLater(decision, nowMs);
    else if (isDue || decision.promiseCount === decision.contenders.length)
      this.#requestNextPromise(decision, nowMs);
  }

  /** Paces a decision by its most distant contender, because the resolver also waits for that node's log. */
  #takeRetry(decision: Decision, nowMs: number): boolean {
    const { node } = this.#context;
    let farthest = node.self;
    for (const { owner } of decision.contenders) {
      if (owner !== node.self && node.roundTripMs(owner) >= node.roundTripMs(farthest)) farthest = owner;
    }
    return takeRetry(node, farthest, decision, nowMs);
  }

  #begin(name: string, visible: readonly NameEntry[], nowMs: number, failures = 0): void {
    if (!this.#queue.admit(name, visible)) return;
    this.#lastClashId += 1;
    const decision: Decision = {
      clash: `${this.#context.node.self}:${this.#lastClashId}`,
      name,
      contenders: [...visible].sort((left, right) => compareText(pidOf(left), pidOf(right))),
      phase: "promising",
      promiseCount: 0,
      requiredPositions: [],
      sinceMs: nowMs,
      sentAtMs: nowMs,
      retries: failures,
      verdict: undefined,
      failures,
    };
    this.#decisions.set(name, decision);
    this.#requestNextPromise(decision, nowMs);
  }

  #restart(decision: Decision, visible: readonly NameEntry[], nowMs: number, failures = 0): void {
    this.#end(decision);
    if (visible.length > 1 && visible[0]?.owner === this.#context.node.self)
      this.#begin(decision.name, visible, nowMs, failures);
  }

  #end(decision: Decision): void {
    this.#forget(decision.name);
    for (const entry of decision.contenders) this.#releasePromise(entry.owner, decision.clash, decision.name);
  }

  #forget(name: string): void {
    this.#decisions.delete(name);
    this.#queue.remove(name);
  }

  #releasePromise(owner: NodeId, clash: string, name: string): void {
    this.#context.send(owner, { kind: "unpromise", scope: this.#context.log.scope, clash, name });
  }

  #retryLater(decision: Decision, nowMs: number): void {
    for (const entry of decision.contenders) this.#releasePromise(entry.owner, decision.clash, decision.name);
    decision.phase = "waiting";
    decision.promiseCount = 0;
    restartRetries(decision, nowMs);
  }

  #requestNextPromise(decision: Decision, nowMs: number): void {
    const next = decision.contenders[decision.promiseCount];
    if (next === undefined) {
      this.#runResolver(decision, nowMs);
      return;
    }
    const { clash, name } = decision;
    this.#context.send(next.owner, {
      kind: "promise",
      scope: this.#context.log.scope,
      clash,
      name,
      id: next.id,
    });
  }

  #onPromised(
    decision: Decision,
    from: NodeId,
    message: Extract<ClashMessage, { kind: "promised" }>,
    nowMs: number,
  ): void {
    const nextContender = decision.contenders[decision.promiseCount];
    if (decision.phase !== "promising" || nextContender?.owner !== from || nextContender.id !== message.id)
      return;
    if (message.status.kind !== "promised") {
      // If the contender is gone, that log entry is on its way here. Retry then too, since the others may still clash.
      this.#retryLater(decision, nowMs);
      return;
    }
    // Apply everything the owner has applied before deciding. Keep its promise meanwhile: if asked again, it might always be
    // ahead.
    decision.requiredPositions.push({ owner: from, sequence: message.position }, ...message.known);
    decision.promiseCount += 1;
    restartRetries(decision, nowMs);
    this.#requestNextPromise(decision, nowMs);
  }

  /**
   * True if this node has not yet applied the owner's log up to `sequence`. The resolver must wait for that:
   *
   * 1. n0 holds a name and loses its bus connection. 2. n2 takes the name over; n3 takes it over from n2. 3. n0 reconnects and
   * decides between itself and n3. Without first reading n2's log, it could end n3 in favor of a registration that has ended.
   */
  #isUnapplied({ owner, sequence }: LogPosition): boolean {
    return this.#context.log.follows(owner) && this.#context.log.positionOf(owner) < sequence;
  }

  #runResolver(decision: Decision, nowMs: number): void {
    if (decision.requiredPositions.some((position) => this.#isUnapplied(position))) return;
    const { table } = this.#context;
    const visible = table.visible(decision.name);
    if (!sameSet(decision.contenders, visible)) {
      this.#restart(decision, visible, nowMs);
      return;
    }
    decision.contenders = [...visible].sort((left, right) => compareText(pidOf(left), pidOf(right)));
    decision.phase = "resolving";
    this.#resolving.set(decision.clash, decision);
    decision.sinceMs = nowMs;
    this.#context.counts.clashes += 1;
    this.#context.counts.resolverRuns += 1;
    const contenders = visible.map(toContender);
    this.#context.emit({
      kind: "resolve",
      clash: decision.clash,
      resolver: this.#entries.resolverOf(decision.name) || this.#scopeResolver(),
      definition: this.#entries.definitionOf(decision.name),
      hasTakeover: replacedContenders(visible).length > 0,
      details: { name: decision.name, scope: this.#context.log.scope, contenders },
    });
  }

  #applyOutcome(decision: Decision, outcome: ResolverOutcome, nowMs: number): void {
    const { name } = decision;
    this.#resolving.delete(decision.clash);
    const winner =
      outcome.kind === "keep"
        ? decision.contenders.find((entry) => pidOf(entry) === outcome.winner)
        : undefined;
    if (outcome.kind === "none") {
      this.#commitKeepNone(decision, outcome.notify, nowMs);
      return;
    }
    if (winner === undefined && outcome.kind !== "default") this.#context.counts.resolverFailures += 1;
    const takenOver = outcome.kind === "default" ? replacedContenders(decision.contenders) : [];
    const [oldest, rival] = decision.contenders.filter((entry) => !takenOver.includes(entry)).sort(byAge);
    const survivor = winner ?? oldest;
    if (survivor === undefined) return;
    decision.verdict =
      outcome.kind === "keep" && winner !== undefined
        ? { winner: survivor, meta: outcome.meta, losers: outcome.losers }
        : { winner: survivor, meta: undefined, losers: rival === undefined ? "notify" : "exit", takenOver };
    decision.phase = "pinning";
    restartRetries(decision, nowMs);
    const visible = this.#context.table.visible(name);
    if (showsWinner(decision, visible)) this.#sendPin(decision);
    else this.#restart(decision, visible, nowMs);
  }

  #commitKeepNone(decision: Decision, notify: boolean, nowMs: number): void {
    const { name } = decision;
    const entry = this.#entries.get(name);
    const own = decision.contenders.find((contender) => contender.owner === this.#context.node.self);
    if (entry === undefined || own?.id !== entry.id) {
      this.#restart(decision, this.#context.table.visible(name), nowMs);
      return;
    }
    this.#forget(name);
    const losers = decision.contenders.filter((contender) => contender !== own);
    this.#context.counts.pins += 1;
    const settled: SettledClash = {
      contenders: settledContenders(decision),
      winner: undefined,
      losers: "none",
    };
    this.#entries.commitKeepNone(entry, losers, notify, settled);
  }

  #sendPin(decision: Decision): void {
    const verdict = decision.verdict;
    if (verdict === undefined) return;
    const { clash, name } = decision;
    const losers = decision.contenders.filter((entry) => entry !== verdict.winner);
    const inherited = losers.flatMap((loser) => loser.supersedes);
    this.#context.send(verdict.winner.owner, {
      kind: "pin",
      scope: this.#context.log.scope,
      clash,
      name,
      id: verdict.winner.id,
      losers: losers.map(({ owner, id }) => ({ owner, id })),
      how: { kind: verdict.losers },
      meta: verdict.meta,
      contenders: settledContenders(decision),
      inherited: inherited.length === 0 ? undefined : inherited,
      takenOver: verdict.takenOver?.length ? verdict.takenOver : undefined,
    });
  }

  #onPinned(
    decision: Decision,
    { done, position }: Extract<ClashMessage, { kind: "pinned" }>,
    nowMs: number,
  ): void {
    if (decision.phase !== "pinning") return;
    if (done) this.#recordCommit(decision, position, nowMs);
    else this.#retryLater(decision, nowMs);
  }

  /**
   * Records a committed verdict. The losers' promises stay in force until their owners apply it, so no other coordinator can
   * decide about them meanwhile. Contenders that appeared during the decision now clash with the winner.
   *
   * @param position the position from which the log of the winner's owner contains the verdict
   */
  #recordCommit(decision: Decision, position: number, nowMs: number): void {
    this.#forget(decision.name);
    const winner = decision.verdict?.winner;
    const losers = decision.contenders.filter((entry) => entry !== winner);
    const before = this.#committed.get(decision.name) ?? [];
    if (winner !== undefined) {
      const announced = { clash: decision.clash, losers, winner: winner.owner, position };
      this.#committed.set(decision.name, [...before, announced]);
    }
    this.#context.counts.pins += 1;
    this.nameTouched(decision.name, nowMs);
  }

  #sweepName(name: string): void {
    const announced = this.#committed.get(name);
    if (announced === undefined) return;
    const open = announced.filter(({ losers, winner, position }) => {
      const isVerdictInFlight =
        this.#context.log.follows(winner) && this.#context.log.positionOf(winner) < position;
      return losers.some((loser) => this.#isLoserPending(loser, name, isVerdictInFlight));
    });
    if (open.length > 0) this.#committed.set(name, open);
    else this.#committed.delete(name);
  }

  /**
   * True if a loser's owner has yet to apply the verdict. False once no entry on this node records the loss any more:
   *
   * 1. n1 wins, n0 loses, and n0 cannot hear n1. 2. n1 rewrites the name without superseding n0, which it considers down; or n1
   * goes down itself. 3. The nodes reconnect. Unless n0's promise is void by now, the clash is never decided.
   */
  #isLoserPending(loser: EntryRef, name: string, isVerdictInFlight: boolean): boolean {
    const { table } = this.#context;
    return (
      this.#context.log.follows(loser.owner) &&
      table.mayBeLive(loser, name) &&
      (isVerdictInFlight || table.superseder(loser, name) !== undefined)
    );
  }

  #isPinned(decision: Decision): boolean {
    const winner = decision.verdict?.winner;
    if (winner === undefined) return false;
    const entry = this.#context.table.entryOf(winner.owner, decision.name);
    const losers = decision.contenders.filter((contender) => contender !== winner);
    return entry?.id === winner.id && supersedesAll(entry, losers);
  }
}

function settledContenders({ contenders }: Decision): SettledClash["contenders"] {
  return contenders.toSorted(byAge).map((entry) => ({
    pid: pidOf(entry),
    meta: entry.meta,
    stamp: entry.stamp,
    revision: entry.sequence,
  }));
}

/** Called when a decision starts to wait for something new. */
function restartRetries(decision: Decision, nowMs: number): void {
  decision.sentAtMs = nowMs;
  decision.retries = decision.failures;
}

function showsWinner({ verdict }: Decision, visible: readonly NameEntry[]): boolean {
  return verdict !== undefined && visible.some((entry) => sameRegistration(entry, verdict.winner));
}

function sameSet(left: readonly NameEntry[], right: readonly NameEntry[]): boolean {
  return (
    left.length === right.length &&
    left.every((entry) => right.some((other) => sameRegistration(entry, other)))
  );
}
