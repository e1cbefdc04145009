import { forgetOldest } from "../kernel/forget-oldest.ts";
import { HashTable } from "../kernel/hash-table.ts";
import type { NodeId, Pid } from "../kernel/ids.ts";
import type { Arbiter } from "./arbiter.ts";
import type { ArbiterMembership } from "./arbiter-membership.ts";
import { hasWaitedOut, type NameContext } from "./context.ts";
import { RETRY_MS, UNMET_HOLDERS_KEPT } from "./limits.ts";
import type { ClaimMessage } from "./messages.ts";
import { type EntryRef, pidOf } from "./name-entry.ts";
import type { Superseded } from "./name-ops.ts";

/** How a claim ended. */
export type ClaimEnd =
  /** The registration may be written now. `current` lists the registrations that the arbiters saw, and those they superseded. */
  | { readonly kind: "granted"; readonly claim: number; readonly current: readonly Superseded[] }
  | { readonly kind: "refused"; readonly holder: Pid | undefined };

/** A claim that has not yet been granted or refused. */
export interface OpenClaim<T> {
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
  granted: number;
  current: readonly Superseded[];
  /** Arbiters that did not answer in time. */
  skipped: ReadonlySet<NodeId>;
  askedAtMs: number;
  /** When the current arbiter last replied about this claim. */
  heardAtMs: number;
}

/** A name's new holder, as reported by its previous holder, on a node that this node has not met yet. */
interface UnmetHolder extends EntryRef {
  readonly untilMs: number;
}

const NOBODY: ReadonlySet<NodeId> = new Set();
const NOTHING: readonly Superseded[] = [];

/**
 * Runs this node's claims. Each claim asks its arbiters in order, and releases its grants if any of them refuses.
 *
 * @typeParam T the caller's context for a claim
 */
export class Claimer<T extends { readonly sinceMs: number }> {
  readonly #context: NameContext;
  readonly #membership: ArbiterMembership;
  readonly #arbiter: Arbiter;
  readonly #ended: (subject: T, end: ClaimEnd) => boolean;
  /** Open claims by their current wire number, oldest membership view first. */
  readonly #open = new HashTable<number, OpenClaim<T>>();
  readonly #unmet = new Map<string, UnmetHolder>();
  /** When each peer last left a claim unanswered for `arbiterTimeoutMs`. */
  readonly #timedOutAtMs = new Map<NodeId, number>();
  #last = 0;

  /** @param ended called when a claim ends. On a grant it writes the registration before returning, or returns false. */
  constructor(
    context: NameContext,
    membership: ArbiterMembership,
    arbiter: Arbiter,
    ended: (subject: T, end: ClaimEnd) => boolean,
  ) {
    this.#context = context;
    this.#membership = membership;
    this.#arbiter = arbiter;
    this.#ended = ended;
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
    this.#last += 1;
    const open: OpenClaim<T> = {
      subject,
      claim: this.#last,
      name,
      takeover,
      expect,
      sinceMs: subject.sinceMs,
      view: 0,
      arbiters: [],
      granted: 0,
      current: NOTHING,
      skipped: this.#timedOutSince(subject.sinceMs),
      askedAtMs: nowMs,
      heardAtMs: nowMs,
    };
    this.#open.set(open.claim, open);
    if (!this.#refuseIfHolderHangs(open, nowMs)) this.#start(open, nowMs);
    return open;
  }

  /** Withdraws a claim, unless it has already ended. */
  withdraw(open: OpenClaim<T>, nowMs: number): void {
    if (!this.#open.delete(open.claim)) return;
    this.#giveBack(open, nowMs);
  }

  /**
   * Records that the name is held on a node that this node has not met. Claims for it then wait up to `arbiterTimeoutMs`:
   *
   * 1. A partition heals. Each side has a holder; one loses, and its log names the winner. 2. Another node on the loser's side
   * has not met the winner yet. It would see the name as free, and cause a second clash.
   */
  heldBy(name: string, holder: EntryRef, nowMs: number): void {
    const { owner, id } = holder;
    this.#unmet.set(name, { owner, id, untilMs: nowMs + this.#context.limits.arbiterTimeoutMs });
    forgetOldest(this.#unmet, UNMET_HOLDERS_KEPT);
  }

  /** Handles an arbiter's reply. */
  message(from: NodeId, message: ClaimMessage, nowMs: number): void {
    if (message.kind !== "granted" && message.kind !== "refused" && message.kind !== "queued") return;
    const open = this.#open.get(message.claim);
    if (open === undefined || open.arbiters[open.granted] !== from) {
      // Release a late grant, for a claim that has ended or has moved on to another arbiter.
      if (message.kind === "granted") this.#returnLate(from, message.claim, message.name, open);
      return;
    }
    open.heardAtMs = nowMs;
    switch (message.kind) {
      case "queued":
        return;
      case "granted":
        open.granted += 1;
        open.current = open.current.length === 0 ? message.current : [...open.current, ...message.current];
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
      if (open.arbiters.includes(node)) this.#again(open, nowMs);
    }
  }

  tick(nowMs: number): void {
    for (const name of this.#unmet.keys()) if (!this.#isHeldByUnmet(name, nowMs)) this.#unmet.delete(name);
    if (this.#open.size === 0) return;
    for (const open of this.#open.values()) {
      if (this.#refuseIfHolderHangs(open, nowMs)) continue;
      if (open.arbiters.length === 0 && this.#open.delete(open.claim)) {
        // Reinsert at the end, because the claim gets the latest view.
        this.#open.set(open.claim, open);
        this.#start(open, nowMs);
      }
      const asked = open.arbiters[open.granted];
      if (asked === undefined || asked === this.#context.node.self) continue;
      if (nowMs - open.heardAtMs >= this.#context.limits.arbiterTimeoutMs) {
        this.#skip(open, asked, nowMs);
      } else if (nowMs - open.askedAtMs >= RETRY_MS) {
        open.askedAtMs = nowMs;
        this.#sendClaim(open, asked);
      }
    }
  }

  /**
   * Refuses the claim locally if the holder's node is unresponsive, to avoid waiting twice: 1. The holder's node hangs and is
   * also the name's arbiter. 2. The claim times out and goes to the next arbiter. 3. That arbiter would wait just as long for the
   * holder's node, and then refuse.
   */
  #refuseIfHolderHangs(open: OpenClaim<T>, nowMs: number): boolean {
    if (open.takeover || open.sinceMs === nowMs || !this.#open.has(open.claim)) return false;
    const holder = this.#context.table.holder(open.name);
    if (holder === undefined || !hasWaitedOut(this.#context, holder.owner, open.sinceMs)) return false;
    this.#refuse(open, pidOf(holder), nowMs);
    return true;
  }

  #refuse(open: OpenClaim<T>, holder: Pid | undefined, nowMs: number): void {
    this.#open.delete(open.claim);
    this.#giveBack(open, nowMs);
    this.#ended(open.subject, { kind: "refused", holder });
  }

  /** Returns the arbiters that timed out after `sinceMs`. A command queued since then has already waited for them. */
  #timedOutSince(sinceMs: number): ReadonlySet<NodeId> {
    if (this.#timedOutAtMs.size === 0) return NOBODY;
    const nodes = new Set<NodeId>();
    for (const [node, atMs] of this.#timedOutAtMs) if (atMs > sinceMs) nodes.add(node);
    return nodes;
  }

  /** Retries the claim without the arbiter that timed out. All other suspected nodes are skipped too, to avoid further waits. */
  #skip(open: OpenClaim<T>, silent: NodeId, nowMs: number): void {
    this.#timedOutAtMs.set(silent, nowMs);
    const skipped = new Set(open.skipped).add(silent);
    for (const peer of this.#membership.peers) {
      if (this.#context.node.isSuspect(peer) || !this.#context.node.busConnected()) skipped.add(peer);
    }
    open.skipped = skipped;
    this.#again(open, nowMs);
  }

  #again(open: OpenClaim<T>, nowMs: number): void {
    this.#giveBack(open, nowMs);
    this.#open.delete(open.claim);
    this.#last += 1;
    open.claim = this.#last;
    this.#open.set(open.claim, open);
    this.#start(open, nowMs);
  }

  #start(open: OpenClaim<T>, nowMs: number): void {
    open.view = this.#membership.view;
    open.granted = 0;
    open.current = NOTHING;
    if (!open.takeover && this.#isHeldByUnmet(open.name, nowMs)) {
      open.arbiters = [];
      return;
    }
    open.arbiters = this.#membership.arbitersOf(open.name, open.skipped);
    this.#askNext(open, nowMs);
  }

  #isHeldByUnmet(name: string, nowMs: number): boolean {
    const holder = this.#unmet.size === 0 ? undefined : this.#unmet.get(name);
    return (
      holder !== undefined && nowMs < holder.untilMs && this.#context.log.positionOf(holder.owner) < holder.id
    );
  }

  #askNext(open: OpenClaim<T>, nowMs: number): void {
    const next = open.arbiters[open.granted];
    if (next === undefined) {
      this.#complete(open, nowMs);
      return;
    }
    open.askedAtMs = nowMs;
    open.heardAtMs = nowMs;
    if (next === this.#context.node.self) this.#askSelf(open, nowMs);
    else this.#sendClaim(open, next);
  }

  #complete(open: OpenClaim<T>, nowMs: number): void {
    this.#open.delete(open.claim);
    const end: ClaimEnd = { kind: "granted", claim: open.claim, current: open.current };
    if (!this.#ended(open.subject, end)) this.#giveBack(open, nowMs);
  }

  #askSelf(open: OpenClaim<T>, nowMs: number): void {
    const { claim, name, takeover, expect } = open;
    const seen = takeover ? [] : this.#seen(name);
    this.#arbiter.ask({ from: this.#context.node.self, claim, name, takeover, expect, seen }, nowMs);
  }

  #sendClaim(open: OpenClaim<T>, to: NodeId): void {
    const { claim, name, takeover, expect } = open;
    const seen = takeover ? [] : this.#seen(name);
    this.#context.send(to, {
      kind: "claim",
      scope: this.#context.log.scope,
      claim,
      name,
      takeover,
      expect,
      seen,
    });
  }

  /** Returns the visible registrations of the name that belong to other nodes. */
  #seen(name: string): readonly EntryRef[] {
    const visible = this.#context.table.visible(name);
    if (visible.length === 0) return visible;
    const { self } = this.#context.node;
    return visible.flatMap(({ owner, id }) => (owner === self ? [] : [{ owner, id }]));
  }

  /** Releases the claim at every arbiter that has granted it, and at the one being asked, whose grant may be in flight. */
  #giveBack(open: OpenClaim<T>, nowMs: number): void {
    const { claim, name } = open;
    for (let index = 0; index <= open.granted; index += 1) {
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
  #returnLate(from: NodeId, claim: number, name: string, open: OpenClaim<T> | undefined): void {
    const counted =
      open !== undefined && open.arbiters.indexOf(from) < open.granted && open.arbiters.includes(from);
    if (counted || this.#context.table.entryOf(this.#context.node.self, name)?.claim === claim) return;
    this.#context.send(from, { kind: "claimReleased", scope: this.#context.log.scope, claim, name });
  }
}
