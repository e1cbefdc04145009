import { EMPTY } from "../../kernel/collections/appended.ts";
import { evictOldest } from "../../kernel/collections/evict-oldest.ts";
import { HashTable } from "../../kernel/collections/hash-table.ts";
import type { NodeId, Pid } from "../../kernel/ids.ts";
import { retryDelayMs } from "../../kernel/time/retry-delay.ts";
import { type Resendable, recordRetry, resendDelayMs } from "../../monitor/retries.ts";
import { hasTimedOutOn, isOverdue, type NameContext } from "../context.ts";
import { CLAIMS_PER_TIMEOUT, MAX_UNKNOWN_HOLDERS } from "../limits.ts";
import type { ClaimMessage } from "../messages.ts";
import { type EntryRef, pidOf } from "../table/name-entry.ts";
import type { Superseded } from "../table/name-ops.ts";
import { laterOf, type Taker } from "../table/takeover.ts";
import type { Arbiter } from "./arbiter.ts";
import type { ArbiterMembership } from "./arbiter-membership.ts";

/** How a claim ended. */
export type ClaimResult =
  /** The registration may be written now. `current` lists the registrations that the arbiters saw, and those they superseded. */
  | {
      readonly kind: "granted";
      readonly claim: number;
      readonly current: readonly Superseded[];
      readonly taker?: Taker | undefined;
    }
  | { readonly kind: "refused"; readonly holder: Pid | undefined };

/** A claim that has not yet been granted or refused. */
export interface OpenClaim<T> extends Resendable {
  readonly subject: T;
  /** The claim's number on the wire. Each restart gets a new number, so that a late grant for an earlier attempt is ignored. */
  claim: number;
  readonly name: string;
  readonly takeover: boolean;
  readonly expect: EntryRef | undefined;
  /** When the claim's command arrived at this node, before any time spent queued behind other commands for the name. */
  readonly sinceMs: number;
  view: number;
  /** The arbiters to ask, in order. Empty while the claim waits for the log of a holder that this node has not met. */
  arbiters: readonly NodeId[];
  /** Number of arbiters that have granted, which is also the index of the arbiter being asked. */
  grantCount: number;
  current: readonly Superseded[];
  taker: Taker | undefined;
  /** Arbiters that did not answer in time. */
  skipped: ReadonlySet<NodeId>;
  /** When the current arbiter last replied about this claim. */
  lastReplyAtMs: number;
}

/** A name's new holder, as reported by its previous holder, on a node that this node has not met yet. */
interface UnknownHolder extends EntryRef {
  readonly reportedBy: NodeId;
  readonly sinceMs: number;
}

const NO_NODES: ReadonlySet<NodeId> = new Set();

/**
 * Runs this node's claims. Each claim asks its arbiters in order, and releases its grants if any of them refuses.
 *
 * @typeParam T the caller's context for a claim
 */
export class Claimer<T extends { readonly sinceMs: number }> {
  readonly #context: NameContext;
  readonly #membership: ArbiterMembership;
  readonly #arbiter: Arbiter;
  readonly #onEnded: (subject: T, end: ClaimResult) => boolean;
  /** Open claims by their current wire number, oldest membership view first. */
  readonly #open = new HashTable<number, OpenClaim<T>>();
  readonly #unknownHolders = new Map<string, UnknownHolder>();
  /** When each peer last left a claim unanswered for `arbiterTimeoutMs`. */
  readonly #timedOutAtMs = new Map<NodeId, number>();
  #lastClaimId = 0;

  /** @param ended called when a claim ends. On a grant it writes the registration before returning, or returns false. */
  constructor(
    context: NameContext,
    membership: ArbiterMembership,
    arbiter: Arbiter,
    ended: (subject: T, end: ClaimResult) => boolean,
  ) {
    this.#context = context;
    this.#membership = membership;
    this.#arbiter = arbiter;
    this.#onEnded = ended;
  }

  get size(): number {
    return this.#open.size;
  }

  /** @param claim the claim's number on the wire */
  isOpen(claim: number): boolean {
    return this.#open.has(claim);
  }

  /** Returns the oldest membership view of any open claim. Called after every message while a node joins or leaves. */
  oldestView(): number {
    return this.#open.get(this.#open.firstKey() ?? 0)?.view ?? Number.POSITIVE_INFINITY;
  }

  /** Starts a claim. The claim may end before this method returns. */
  begin(
    subject: T,
    name: string,
    takeover: boolean,
    expect: EntryRef | undefined,
    nowMs: number,
  ): OpenClaim<T> {
    this.#lastClaimId += 1;
    const open: OpenClaim<T> = {
      subject,
      claim: this.#lastClaimId,
      name,
      takeover,
      expect,
      sinceMs: subject.sinceMs,
      view: 0,
      arbiters: EMPTY,
      grantCount: 0,
      current: EMPTY,
      taker: undefined,
      skipped: this.#timedOutSince(subject.sinceMs),
      sentAtMs: nowMs,
      retries: 0,
      lastReplyAtMs: nowMs,
    };
    this.#open.set(open.claim, open);
    if (!this.#refuseIfHolderHangs(open, nowMs)) this.#start(open, nowMs);
    return open;
  }

  /** Withdraws a claim, unless it has already ended. */
  withdraw(open: OpenClaim<T>, nowMs: number): void {
    if (!this.#open.delete(open.claim)) return;
    this.#releaseGrants(open, nowMs);
  }

  /**
   * Records that the name is held on a node that this node has not met. Claims for it then wait up to `arbiterTimeoutMs`:
   *
   * 1. A partition heals. Each side has a holder; one loses, and its log names the winner. 2. Another node on the loser's side
   * has not met the winner yet. It would see the name as free, and cause a second clash.
   */
  noteUnknownHolder(name: string, holder: EntryRef, reportedBy: NodeId, nowMs: number): void {
    const { owner, id } = holder;
    this.#unknownHolders.set(name, { owner, id, reportedBy, sinceMs: nowMs });
    evictOldest(this.#unknownHolders, MAX_UNKNOWN_HOLDERS);
  }

  /** True if a holder recorded by `noteUnknownHolder` is still awaited. */
  hasUnknownHolder(name: string, nowMs: number): boolean {
    const holder = this.#unknownHolders.size === 0 ? undefined : this.#unknownHolders.get(name);
    if (holder === undefined || this.#context.log.positionOf(holder.owner) >= holder.id) return false;
    // The round trip to the holder's node is not known before it is met, so that of the reporting node stands in.
    const peer = this.#context.log.follows(holder.owner) ? holder.owner : holder.reportedBy;
    return !isOverdue(this.#context, peer, nowMs - holder.sinceMs);
  }

  /** Handles an arbiter's reply. */
  message(from: NodeId, message: ClaimMessage, nowMs: number): void {
    if (message.kind !== "granted" && message.kind !== "refused" && message.kind !== "queued") return;
    const open = this.#open.get(message.claim);
    if (open === undefined || open.arbiters[open.grantCount] !== from) {
      // Release a late grant, for a claim that has ended or has moved on to another arbiter.
      if (message.kind === "granted") this.#releaseLateGrant(from, message.claim, message.name, open);
      return;
    }
    open.lastReplyAtMs = nowMs;
    switch (message.kind) {
      case "queued":
        return;
      case "granted":
        open.grantCount += 1;
        open.current = open.current.length === 0 ? message.current : [...open.current, ...message.current];
        open.taker = laterOf(open.taker, message.taker);
        // An active arbiter knows every name that was granted without it, so the remaining arbiters need not be asked.
        if (this.#membership.isActive(from)) this.#complete(open, nowMs);
        else this.#askNext(open, nowMs);
        return;
      case "refused":
        this.#refuse(open, message.holder, nowMs);
        return;
    }
  }

  /** Restarts the claims that involve the node. Call this after `ArbiterMembership` has removed it. */
  peerDown(node: NodeId, nowMs: number): void {
    this.#timedOutAtMs.delete(node);
    for (const open of this.#open.values()) {
      if (open.arbiters.includes(node)) this.#restart(open, nowMs);
    }
  }

  tick(nowMs: number): void {
    for (const name of this.#unknownHolders.keys())
      if (!this.hasUnknownHolder(name, nowMs)) this.#unknownHolders.delete(name);
    if (this.#open.size === 0) return;
    for (const open of this.#open.values()) {
      if (this.#refuseIfHolderHangs(open, nowMs)) continue;
      if (open.arbiters.length === 0 && this.#open.delete(open.claim)) {
        // Reinsert at the end, because the claim gets the latest view.
        this.#open.set(open.claim, open);
        this.#start(open, nowMs);
      }
      const arbiter = open.arbiters[open.grantCount];
      if (arbiter === undefined || arbiter === this.#context.node.self) continue;
      if (isOverdue(this.#context, arbiter, nowMs - open.lastReplyAtMs)) {
        this.#skipArbiter(open, arbiter, nowMs);
      } else if (nowMs - open.sentAtMs >= this.#resendDelayMs(open, arbiter)) {
        recordRetry(open, nowMs);
        this.#ask(open, arbiter, nowMs);
      }
    }
  }

  /** Limits the backoff, because a queued claim and its arbiter each give up if they do not hear from the other. */
  #resendDelayMs(open: OpenClaim<T>, arbiter: NodeId): number {
    const { limits, node } = this.#context;
    const firstMs = retryDelayMs(node.roundTripMs(arbiter), 0);
    const longestMs = Math.max(firstMs, limits.arbiterTimeoutMs / CLAIMS_PER_TIMEOUT);
    return Math.min(longestMs, resendDelayMs(node, arbiter, open));
  }

  /**
   * Refuses the claim locally if the holder's node is unresponsive, to avoid waiting twice: 1. The holder's node hangs and is
   * also the name's arbiter. 2. The claim times out and goes to the next arbiter. 3. That arbiter would wait just as long for the
   * holder's node, and then refuse.
   */
  #refuseIfHolderHangs(open: OpenClaim<T>, nowMs: number): boolean {
    if (open.takeover || open.sinceMs === nowMs || !this.#open.has(open.claim)) return false;
    const holder = this.#context.table.holder(open.name);
    if (holder === undefined || !hasTimedOutOn(this.#context, holder.owner, open.sinceMs)) return false;
    this.#refuse(open, pidOf(holder), nowMs);
    return true;
  }

  #refuse(open: OpenClaim<T>, holder: Pid | undefined, nowMs: number): void {
    this.#open.delete(open.claim);
    this.#releaseGrants(open, nowMs);
    this.#onEnded(open.subject, { kind: "refused", holder });
  }

  /** Returns the arbiters that timed out after `sinceMs`. A command queued since then has already waited for them. */
  #timedOutSince(sinceMs: number): ReadonlySet<NodeId> {
    if (this.#timedOutAtMs.size === 0) return NO_NODES;
    const nodes = new Set<NodeId>();
    for (const [node, atMs] of this.#timedOutAtMs) if (atMs > sinceMs) nodes.add(node);
    return nodes;
  }

  /** Retries the claim without the arbiter that timed out. All other suspected nodes are skipped too, to avoid further waits. */
  #skipArbiter(open: OpenClaim<T>, silent: NodeId, nowMs: number): void {
    this.#timedOutAtMs.set(silent, nowMs);
    const skipped = new Set(open.skipped).add(silent);
    for (const peer of this.#membership.peers) {
      if (this.#context.node.isSuspect(peer) || !this.#context.node.busConnected()) skipped.add(peer);
    }
    open.skipped = skipped;
    this.#restart(open, nowMs);
  }

  #restart(open: OpenClaim<T>, nowMs: number): void {
    this.#releaseGrants(open, nowMs);
    this.#open.delete(open.claim);
    this.#lastClaimId += 1;
    open.claim = this.#lastClaimId;
    this.#open.set(open.claim, open);
    this.#start(open, nowMs);
  }

  #start(open: OpenClaim<T>, nowMs: number): void {
    open.view = this.#membership.view;
    open.grantCount = 0;
    open.current = EMPTY;
    open.taker = undefined;
    if (!open.takeover && this.hasUnknownHolder(open.name, nowMs)) {
      open.arbiters = [];
      return;
    }
    open.arbiters = this.#membership.arbitersOf(open.name, open.skipped);
    this.#askNext(open, nowMs);
  }

  #askNext(open: OpenClaim<T>, nowMs: number): void {
    const next = open.arbiters[open.grantCount];
    if (next === undefined) {
      this.#complete(open, nowMs);
      return;
    }
    open.retries = 0;
    open.sentAtMs = nowMs;
    open.lastReplyAtMs = nowMs;
    this.#ask(open, next, nowMs);
  }

  #complete(open: OpenClaim<T>, nowMs: number): void {
    this.#open.delete(open.claim);
    const end: ClaimResult = { kind: "granted", claim: open.claim, current: open.current, taker: open.taker };
    if (!this.#onEnded(open.subject, end)) this.#releaseGrants(open, nowMs);
  }

  #ask({ claim, name, takeover, expect }: OpenClaim<T>, arbiter: NodeId, nowMs: number): void {
    const { log, node } = this.#context;
    const seen = takeover ? [] : this.#remoteHolders(name);
    if (arbiter === node.self)
      this.#arbiter.handleClaim({ from: arbiter, claim, name, takeover, expect, seen }, nowMs);
    else
      this.#context.send(arbiter, { kind: "claim", scope: log.scope, claim, name, takeover, expect, seen });
  }

  /** Returns the visible registrations of the name that belong to other nodes. */
  #remoteHolders(name: string): readonly EntryRef[] {
    const visible = this.#context.table.visible(name);
    if (visible.length === 0) return visible;
    const { self } = this.#context.node;
    return visible.flatMap(({ owner, id }) => (owner === self ? [] : [{ owner, id }]));
  }

  /** Releases the claim at every arbiter that has granted it, and at the one being asked, whose grant may be in flight. */
  #releaseGrants(open: OpenClaim<T>, nowMs: number): void {
    const { claim, name } = open;
    for (let index = 0; index <= open.grantCount; index += 1) {
      const arbiter = open.arbiters[index];
      if (arbiter === this.#context.node.self) this.#arbiter.release(arbiter, claim, name, nowMs);
      else if (arbiter !== undefined)
        this.#context.send(arbiter, { kind: "claimReleased", scope: this.#context.log.scope, claim, name });
    }
  }

  /**
   * Releases a grant that arrived late, unless the claim counted it or the registration was already written under it.
   *
   * 1. A claim is resent because the reply is slow. 2. The first copy is refused. 3. The second copy finds the name free.
   */
  #releaseLateGrant(from: NodeId, claim: number, name: string, open: OpenClaim<T> | undefined): void {
    const counted =
      open !== undefined && open.arbiters.indexOf(from) < open.grantCount && open.arbiters.includes(from);
    if (counted || this.#context.table.entryOf(this.#context.node.self, name)?.claim === claim) return;
    this.#context.send(from, { kind: "claimReleased", scope: this.#context.log.scope, claim, name });
  }
}
