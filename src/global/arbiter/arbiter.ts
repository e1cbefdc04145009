import { HashTable } from "../../kernel/collections/hash-table.ts";
import type { NodeId } from "../../kernel/ids.ts";
import { type Gauges, sumOf } from "../../kernel/telemetry/gauges.ts";
import { type Resendable, takeRetry } from "../../monitor/retries.ts";
import { isOverdue, type NameContext } from "../context.ts";
import { MAX_WAITING_CLAIMS, MIN_QUEUED_MS } from "../limits.ts";
import { LogWaiters } from "../log-waiters.ts";
import type { ClaimMessage } from "../messages.ts";
import { type EntryRef, pidOf, sameRegistration } from "../table/name-entry.ts";
import type { Superseded } from "../table/name-ops.ts";
import { latestTaker } from "../table/takeover.ts";

/** A node's request for permission to register a name. */
export interface Claim {
  readonly from: NodeId;
  readonly claim: number;
  readonly name: string;
  readonly takeover: boolean;
  readonly expect: EntryRef | undefined;
  /** Registrations of the name that the claimer sees. Each has either ended or not yet reached the arbiter. */
  readonly seen: readonly EntryRef[];
}

/** What the arbiter needs from this node's `Claimer`. */
interface LocalClaimer {
  isOpen(claim: number): boolean;
  hasUnknownHolder(name: string, nowMs: number): boolean;
}

interface PendingConfirm extends Resendable {
  readonly owner: NodeId;
  readonly id: number;
  readonly claim: number;
  readonly sinceMs: number;
}

/** The claims for one name. Exists only while a claim is granted or waiting. */
interface ClaimQueue {
  readonly name: string;
  granted: Claim | undefined;
  /** When the claim was granted, or its claimer last confirmed that it is still open. */
  grantedAtMs: number;
  /** Waiting claims, in order of arrival. */
  readonly claims: Claim[];
  /** When a claim last arrived. Waiting claimers resend their claims periodically. */
  lastClaimAtMs: number;
  /** Pending `confirm` request to the node whose registration or grant blocks the queue. */
  pendingConfirm: PendingConfirm | undefined;
  /**
   * The queue waits until this log is applied up to this position. By then the blocking registration is gone, as its owner
   * reported, or the registration to be taken over is known here.
   */
  awaitedLog: { readonly owner: NodeId; readonly position: number; readonly sinceMs: number } | undefined;
}

/**
 * Grants names to claimers, one claim per name at a time. A grant lasts until its registration is applied here, or its claimer
 * releases it or goes down. It never expires, because a slow claimer could then write alongside the next one. A claim for a name
 * that appears to be held is refused only after the holder's node confirms it, since a release may be in flight.
 */
export class Arbiter {
  readonly #context: NameContext;
  readonly #claimer: LocalClaimer;
  readonly #queues = new HashTable<string, ClaimQueue>();
  /** Names whose queues wait for a log to be applied further. */
  readonly #namesAwaitingLog = new LogWaiters<string>();
  /** Number of waiting claims, over all names. */
  #waitingCount = 0;

  constructor(context: NameContext, claimer: LocalClaimer) {
    this.#context = context;
    this.#claimer = claimer;
  }

  /** Names with a grant or a waiting claim. */
  get size(): number {
    return this.#queues.size;
  }

  handleClaim(claim: Claim, nowMs: number): void {
    const { log, node } = this.#context;
    // A node with partial tables abstains. It never becomes active, so its grant only sends the claimer on to the next arbiter.
    if (node.isPartial) {
      const grant = { scope: log.scope, claim: claim.claim, name: claim.name, current: [], taker: undefined };
      this.#context.send(claim.from, { kind: "granted", ...grant });
      return;
    }
    const queue = this.#queueOf(claim.name);
    queue.lastClaimAtMs = nowMs;
    const granted = queue.granted;
    if (granted !== undefined && sameClaim(granted, claim)) {
      this.#sendGrant(queue, claim);
      return;
    }
    if (granted === undefined && queue.claims.length === 0 && this.#needsNoWait(claim)) {
      this.#grantClaim(queue, claim, nowMs);
      return;
    }
    const index = queue.claims.findIndex((waiting) => sameClaim(waiting, claim));
    if (index >= 0) {
      // Use the newer copy. A holder that the old copy listed may have gone down with a node that this arbiter never met.
      queue.claims[index] = claim;
    } else {
      if (this.#waitingCount >= MAX_WAITING_CLAIMS) {
        this.#deleteIfEmpty(queue);
        return;
      }
      queue.claims.push(claim);
      this.#waitingCount += 1;
    }
    this.#processQueue(queue, nowMs);
    // If the node we are waiting for is unresponsive, send no "queued" reply, so the claimer times out and tries the next
    // arbiter.
    const waiting = queue.pendingConfirm ?? queue.awaitedLog;
    const blocked =
      waiting !== undefined &&
      isOverdue(this.#context, waiting.owner, nowMs - waiting.sinceMs, MIN_QUEUED_MS);
    if (!blocked && queue.claims.some((waiting) => sameClaim(waiting, claim))) {
      this.#context.send(claim.from, { kind: "queued", scope: this.#context.log.scope, claim: claim.claim });
    }
  }

  /** Removes a claim, granted or waiting, that its claimer has withdrawn. */
  release(from: NodeId, claim: number, name: string, nowMs: number): void {
    const queue = this.#queues.get(name);
    if (queue === undefined) return;
    if (queue.granted?.from === from && queue.granted.claim === claim) queue.granted = undefined;
    this.#remove(queue, (waiting) => waiting.from === from && waiting.claim === claim);
    this.#processQueue(queue, nowMs);
  }

  /** Ends the grant of a registration that was just applied. This cannot wait for the next review: it may be gone by then. */
  registrationApplied(owner: NodeId, name: string, claim: number): void {
    const queue = this.#queues.get(name);
    if (queue?.granted?.from !== owner || queue.granted.claim !== claim) return;
    queue.granted = undefined;
    // Refuse the waiting claims: the name was held at some point while they were pending.
    if (queue.claims.length > 0) this.#refuseAll(queue);
    else this.#deleteIfEmpty(queue);
  }

  /** True if claims are waiting for the name. */
  hasWaitingClaims(name: string): boolean {
    return this.#waitingCount > 0 && this.#queues.has(name);
  }

  /** Re-examines the name's queue after a table change, since the blocking registration may be gone. */
  nameTouched(name: string, nowMs: number): void {
    const queue = this.#queues.get(name);
    if (queue !== undefined) this.#processQueue(queue, nowMs);
  }

  confirmed(from: NodeId, message: Extract<ClaimMessage, { kind: "confirmed" }>, nowMs: number): void {
    const queue = this.#queues.get(message.name);
    const pending = queue?.pendingConfirm;
    if (queue === undefined || pending === undefined) return;
    if (pending.owner !== from || pending.id !== message.id || pending.claim !== message.claim) return;
    queue.pendingConfirm = undefined;
    if (!message.stands) {
      this.#awaitLog(queue, { owner: from, position: message.position, sinceMs: nowMs });
      if (this.#context.log.positionOf(from) >= message.position) this.#onLogCaughtUp(queue, nowMs);
    } else {
      if (message.claim === 0) this.#refuseAll(queue);
      else queue.grantedAtMs = nowMs;
      this.#processQueue(queue, nowMs);
    }
  }

  /** Resumes the queues that were waiting for the log of `owner` to reach `position`. */
  logAdvanced(owner: NodeId, position: number, nowMs: number): void {
    if (this.#namesAwaitingLog.size === 0) return;
    for (const name of this.#namesAwaitingLog.takeReached(owner, position)) {
      const queue = this.#queues.get(name);
      if (queue?.awaitedLog?.owner === owner && position >= queue.awaitedLog.position)
        this.#onLogCaughtUp(queue, nowMs);
    }
  }

  /** Called after the table has been purged of the node. */
  peerDown(node: NodeId, nowMs: number): void {
    for (const queue of this.#queues.values()) {
      if (queue.granted?.from === node) queue.granted = undefined;
      if (queue.pendingConfirm?.owner === node) queue.pendingConfirm = undefined;
      if (queue.awaitedLog?.owner === node) queue.awaitedLog = undefined;
      this.#remove(queue, (waiting) => waiting.from === node);
      this.#processQueue(queue, nowMs);
    }
  }

  tick(nowMs: number): void {
    if (this.#queues.size === 0) return;
    for (const queue of this.#queues.values()) {
      const pending = queue.pendingConfirm;
      if (pending === undefined) {
        this.#verifyOldGrant(queue, nowMs);
      } else if (pending.claim === 0 && isOverdue(this.#context, pending.owner, nowMs - pending.sinceMs)) {
        // The holder's node is unresponsive. Its registration is valid until it is declared down, so refuse instead of waiting.
        queue.pendingConfirm = undefined;
        this.#refuseAll(queue);
        this.#processQueue(queue, nowMs);
      } else if (takeRetry(this.#context.node, pending.owner, pending, nowMs)) {
        this.#sendConfirm(queue.name, pending);
      }
      if (nowMs - queue.lastClaimAtMs >= this.#context.limits.arbiterTimeoutMs)
        this.#dropStaleClaims(queue, nowMs);
    }
  }

  readGauges(gauges: Gauges): void {
    gauges.counts({ waitingClaims: this.#waitingCount });
    gauges.holds({ waitingClaims: sumOf(this.#queues.values(), ({ claims }) => claims.length) });
  }

  /**
   * Drops waiting claims that are no longer resent, because their release was lost. They may be waiting for a log that never
   * arrives, from a node that this one never meets.
   */
  #dropStaleClaims(queue: ClaimQueue, nowMs: number): void {
    const { self } = this.#context.node;
    this.#remove(queue, ({ from, claim }) =>
      from === self
        ? !this.#claimer.isOpen(claim)
        : isOverdue(this.#context, from, nowMs - queue.lastClaimAtMs),
    );
    this.#deleteIfEmpty(queue);
  }

  /** Asks the claimer whether an old grant is still in use. If its release was lost, the grant could otherwise stay for ever. */
  #verifyOldGrant(queue: ClaimQueue, nowMs: number): void {
    const { granted, grantedAtMs } = queue;
    if (granted === undefined || !isOverdue(this.#context, granted.from, nowMs - grantedAtMs)) return;
    this.#requestConfirm(queue, granted.from, 0, granted.claim, nowMs);
    this.#deleteIfEmpty(queue);
  }

  #awaitLog(queue: ClaimQueue, awaited: NonNullable<ClaimQueue["awaitedLog"]>): void {
    queue.awaitedLog = awaited;
    this.#namesAwaitingLog.set(queue.name, awaited.owner, awaited.position);
  }

  #onLogCaughtUp(queue: ClaimQueue, nowMs: number): void {
    const awaited = queue.awaitedLog;
    queue.awaitedLog = undefined;
    this.#namesAwaitingLog.delete(queue.name);
    // The claimer reported that the claim is closed, and everything it wrote before that is now applied here.
    if (awaited !== undefined && queue.granted?.from === awaited.owner) queue.granted = undefined;
    this.#processQueue(queue, nowMs);
  }

  /** Grants or refuses claims from the front of the queue until one has to wait. */
  #processQueue(queue: ClaimQueue, nowMs: number): void {
    for (;;) {
      const first = queue.claims[0];
      if (first === undefined) break;
      if (queue.granted !== undefined) {
        this.#requestConfirm(queue, queue.granted.from, 0, queue.granted.claim, nowMs);
        break;
      }
      const visible = this.#context.table.visible(queue.name);
      const [holder] = visible;
      const ahead = this.#findUnapplied(first);
      if (first.takeover ? this.#mayTakeOver(first, visible) : holder === undefined && ahead === undefined) {
        this.#remove(queue, (waiting) => waiting === first);
        this.#grantClaim(queue, first, nowMs);
        continue;
      }
      if (ahead !== undefined && (first.takeover || holder === undefined)) {
        if (queue.awaitedLog?.owner !== ahead.owner || queue.awaitedLog.position !== ahead.id) {
          this.#awaitLog(queue, { owner: ahead.owner, position: ahead.id, sinceMs: nowMs });
        }
        break;
      }
      if (first.takeover || holder === undefined || holder.owner === this.#context.node.self) {
        this.#refuse(first);
        this.#remove(queue, (waiting) => waiting === first);
        continue;
      }
      this.#requestConfirm(queue, holder.owner, holder.id, 0, nowMs);
      break;
    }
    this.#deleteIfEmpty(queue);
  }

  /**
   * Returns a registration that the claimer knows of but this node has not applied yet. That happens just after a join or while a
   * partition heals, when even the owner may be unknown here. Granting the name now would take it from its holder.
   */
  #findUnapplied(claim: Claim): EntryRef | undefined {
    const known = claim.takeover ? (claim.expect === undefined ? [] : [claim.expect]) : claim.seen;
    const { log, node, nowMs } = this.#context;
    // A node that is down here is back if another node's log has just named it as the holder.
    const mayArrive = (owner: NodeId) =>
      !node.isGone(owner) || this.#claimer.hasUnknownHolder(claim.name, nowMs);
    return known.find(({ owner, id }) => log.positionOf(owner) < id && mayArrive(owner));
  }

  /** True for most claims: a takeover from any holder, or a name of which neither the claimer nor this node knows a holder. */
  #needsNoWait({ expect, name, takeover, seen }: Claim): boolean {
    return takeover
      ? expect === undefined
      : seen.length === 0 && this.#context.table.holder(name) === undefined;
  }

  #mayTakeOver(claim: Claim, visible: readonly EntryRef[]): boolean {
    const expected = claim.expect;
    return expected === undefined || visible.some((entry) => sameRegistration(entry, expected));
  }

  #requestConfirm(queue: ClaimQueue, owner: NodeId, id: number, claim: number, nowMs: number): void {
    if (owner === this.#context.node.self) {
      if (claim !== 0 && !this.#claimer.isOpen(claim)) queue.granted = undefined;
      return;
    }
    if (queue.awaitedLog?.owner === owner) return;
    const pending = queue.pendingConfirm;
    if (pending !== undefined && pending.owner === owner && pending.id === id && pending.claim === claim)
      return;
    queue.pendingConfirm = { owner, id, claim, sentAtMs: nowMs, retries: 0, sinceMs: nowMs };
    // A fresh grant needs no confirmation, since its registration is on the way. `tick` asks only if that takes long.
    if (claim === 0) this.#sendConfirm(queue.name, queue.pendingConfirm);
  }

  #sendConfirm(name: string, pending: PendingConfirm): void {
    this.#context.send(pending.owner, {
      kind: "confirm",
      scope: this.#context.log.scope,
      name,
      id: pending.id,
      claim: pending.claim,
    });
  }

  #grantClaim(queue: ClaimQueue, claim: Claim, nowMs: number): void {
    queue.granted = claim;
    queue.grantedAtMs = nowMs;
    this.#sendGrant(queue, claim);
  }

  #sendGrant(queue: ClaimQueue, claim: Claim): void {
    queue.pendingConfirm = undefined;
    queue.awaitedLog = undefined;
    const { table } = this.#context;
    const current: Superseded[] = [];
    const visible = table.visible(claim.name);
    for (const { owner, id } of visible) current.push({ owner, id, how: "takenOver" });
    for (const superseded of table.supersededFor(claim.name)) current.push(superseded);
    for (const { owner, id } of table.recentEndsFor(claim.name)) {
      if (owner !== claim.from) current.push({ owner, id, how: "ended" });
    }
    this.#context.send(claim.from, {
      kind: "granted",
      scope: this.#context.log.scope,
      claim: claim.claim,
      name: claim.name,
      current,
      taker: latestTaker(visible),
    });
  }

  #refuseAll(queue: ClaimQueue): void {
    for (const waiting of queue.claims) {
      if (!waiting.takeover) this.#refuse(waiting);
    }
    this.#remove(queue, (waiting) => !waiting.takeover);
  }

  #refuse(claim: Claim): void {
    const holder = this.#context.table.holder(claim.name);
    this.#context.send(claim.from, {
      kind: "refused",
      scope: this.#context.log.scope,
      claim: claim.claim,
      holder: holder === undefined ? undefined : pidOf(holder),
    });
  }

  #remove(queue: ClaimQueue, shouldRemove: (claim: Claim) => boolean): void {
    for (let index = queue.claims.length - 1; index >= 0; index -= 1) {
      if (!shouldRemove(queue.claims[index] as Claim)) continue;
      queue.claims.splice(index, 1);
      this.#waitingCount -= 1;
    }
  }

  #queueOf(name: string): ClaimQueue {
    let queue = this.#queues.get(name);
    if (queue === undefined) {
      queue = {
        name,
        granted: undefined,
        grantedAtMs: 0,
        claims: [],
        lastClaimAtMs: 0,
        pendingConfirm: undefined,
        awaitedLog: undefined,
      };
      this.#queues.set(name, queue);
    }
    return queue;
  }

  #deleteIfEmpty(queue: ClaimQueue): void {
    if (queue.granted !== undefined || queue.claims.length > 0) return;
    this.#queues.delete(queue.name);
    this.#namesAwaitingLog.delete(queue.name);
  }
}

function sameClaim(left: Claim, right: Claim): boolean {
  return left.from === right.from && left.claim === right.claim;
}
