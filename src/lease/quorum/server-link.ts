import { HashTable } from "../../kernel/hash-table.ts";
import { ITEMS_PER_REQUEST, MAX_IN_FLIGHT, MAX_OWED } from "../limits.ts";
import {
  type AcquireItem,
  type AcquireResult,
  type ConfirmItem,
  type ConfirmResult,
  type Guarded,
  type LeaseReply,
  type LeaseRequest,
  makeSessionId,
  type ReleaseItem,
  type SessionId,
} from "../requests.ts";
import type { QuorumCore } from "./core.ts";

/** Callbacks from one server's link to the rest of the machine. */
interface LinkHooks {
  /** Called when the session was opened or renewed, so that work waiting for this server can continue. */
  onKept(link: ServerLink): void;
  /** Called when the session is gone, along with all its votes. */
  onSessionLost(link: ServerLink): void;
  onGuarded(link: ServerLink, guarded: Guarded): void;
  /** True if a name would be lost without this session's votes. */
  isNeeded(link: ServerLink): boolean;
}

/** When a request was sent, on the monotonic clock and on the lease clock (`elapsedMs`). */
interface Sent {
  readonly atMs: number;
  readonly elapsedMs: number;
}

interface InFlight {
  readonly sentMs: number;
  readonly session: SessionId | undefined;
  /** Called with undefined if no reply will come. The request may or may not have been executed. */
  readonly done: (reply: LeaseReply | undefined) => void;
}

/** A release of a vote or ticket that the server has not acknowledged yet. */
interface Owed {
  readonly item: ReleaseItem;
  readonly sinceMs: number;
  readonly done: Released | undefined;
}

/** @param next the session of the next waiter, according to the server */
type Released = (next: SessionId | undefined) => void;

interface Acquiring {
  readonly item: AcquireItem;
  readonly done: (result: AcquireResult | undefined) => void;
}

type InSession = Extract<LeaseRequest, { readonly session: SessionId }>["kind"];

/** This node's state for one lease server: the connection, the session, and the requests in flight. */
export class ServerLink {
  readonly index: number;
  readonly bit: number;
  readonly #core: QuorumCore;
  readonly #hooks: LinkHooks;
  readonly #inFlight = new Map<number, InFlight>();
  /** Vote requests batched during the current step. */
  #acquiring: Acquiring[] = [];
  /** Unacknowledged releases by claim, oldest first. */
  #owed = new HashTable<number, Owed>();
  /** The unacknowledged releases that are not in flight. */
  #unsent = new Set<Owed>();
  /** True if a release was queued in this step. Failed releases are retried with the next renewal, not immediately. */
  #isPaymentDue = false;
  /** True if so many releases are overdue that no new votes are requested. */
  #isOverdrawn = false;
  /** Release callbacks that wait for an abandoned session to be closed. Undefined if no `close` request is in flight. */
  #closing: Released[] | undefined;
  #isConnected = false;
  #connection = 0;
  #session: SessionId | undefined;
  #sessions = 0;
  /** The session is guaranteed to live until this time, on the core's `elapsedMs` clock. Undefined if it has not been opened. */
  #deadlineMs: number | undefined;
  #heardMs = Number.NEGATIVE_INFINITY;
  /** The error message, if the server's last reply was a failure. */
  #failure: string | undefined;
  #tendedMs = Number.NEGATIVE_INFINITY;
  #withdraw: (() => void) | undefined;
  #lastKept: { readonly serverMs: number; readonly elapsedMs: number } | undefined;
  #misconfigured = false;
  /** True if the server is in a guard period. Its earlier promises still count, but it makes no new ones. */
  #isGuarded = false;
  /** The monotonic time at which the server's guard period ends. Stays set until a session is opened or renewed. */
  #keepsOutUntilMs: number | undefined;

  constructor(core: QuorumCore, index: number, hooks: LinkHooks) {
    this.#core = core;
    this.index = index;
    this.bit = 2 ** index;
    this.#hooks = hooks;
  }

  get isConnected(): boolean {
    return this.#isConnected;
  }

  /** The open session, which new votes are attached to. Votes of any other session are gone. */
  get session(): SessionId | undefined {
    return this.#deadlineMs === undefined ? undefined : this.#session;
  }

  /** How much longer the session is guaranteed to live. */
  get leftMs(): number {
    return (this.#deadlineMs ?? Number.NEGATIVE_INFINITY) - this.#core.elapsedMs;
  }

  /** True if it makes sense to request a vote. A server with a long overdue reply is treated as too busy. */
  get isUsable(): boolean {
    return this.isReachable && !this.#isGuarded && !this.#isOverdrawn && this.leftMs > 0;
  }

  /** True if the server can take requests that need no session. */
  get isReachable(): boolean {
    return this.#isConnected && this.#isResponsive;
  }

  get failure(): string | undefined {
    return this.isReachable ? this.#failure : undefined;
  }

  /** False if the server is unreachable, reports failures, or has requests pending and has not replied since `sinceMs`. */
  answersSince(sinceMs: number): boolean {
    return (
      this.isReachable &&
      this.#failure === undefined &&
      (this.#inFlight.size === 0 || this.#heardMs >= sinceMs)
    );
  }

  /** The earliest end of the guard period of a reachable server. A time in the past means that the end is unknown. */
  get keepsOutUntilMs(): number | undefined {
    return this.isReachable ? this.#keepsOutUntilMs : undefined;
  }

  /** Records that the server's guard period lasts another `waitMs`. */
  keepsOutFor(waitMs: number): void {
    const { monotonicMs } = this.#core.now;
    // After the wait, the server may lack a token floor indefinitely. Keep the original end time.
    if (waitMs > 0) this.#keepsOutUntilMs = monotonicMs + waitMs;
    else this.#keepsOutUntilMs ??= monotonicMs;
  }

  connected(): void {
    this.#isConnected = true;
    this.#connection += 1;
    this.#tend();
  }

  disconnected(): void {
    this.#isConnected = false;
    const lost = [...this.#inFlight.values()];
    this.#inFlight.clear();
    for (const { done } of lost) done(undefined);
  }

  reply(id: number, reply: LeaseReply): void {
    const request = this.#inFlight.get(id);
    if (request === undefined) return;
    this.#inFlight.delete(id);
    this.#heardMs = this.#core.now.monotonicMs;
    this.#giveUpBefore(id);
    this.#failure = failureIn(reply);
    this.#isGuarded = reply.kind === "guarded";
    if (reply.kind === "guarded") this.#hooks.onGuarded(this, reply);
    if (reply.kind === "misconfigured") this.#warnOfConfiguration(reply.theirs);
    const isGone = reply.kind === "noSession" || reply.kind === "stale";
    if (isGone && request.session !== undefined && request.session === this.#session) this.#sessionLost();
    request.done(reply);
  }

  /** Sends a request as it is, without adding the session. */
  ask(request: LeaseRequest, done: (reply: LeaseReply | undefined) => void): void {
    this.sendAcquires();
    if (!this.#isConnected || this.#inFlight.size >= MAX_IN_FLIGHT) {
      done(undefined);
      return;
    }
    const id = this.#core.nextId();
    const session = "session" in request ? request.session : undefined;
    this.#inFlight.set(id, { sentMs: this.#core.now.monotonicMs, session, done });
    this.#core.emit({ kind: "send", server: this.index, id, request });
  }

  /** Queues a vote request. It is sent in a batch at the end of the step, or before any other request. */
  acquire(item: AcquireItem, done: (result: AcquireResult | undefined) => void): void {
    // A release from an earlier attempt must be sent first on the same connection, and must not be resent after this request.
    this.#payOwed();
    this.#forget(item.claim);
    this.#acquiring.push({ item, done });
    if (this.#acquiring.length >= ITEMS_PER_REQUEST) this.sendAcquires();
  }

  /** Sends the batches of this step: vote requests first, then releases. */
  endStep(): void {
    this.sendAcquires();
    if (!this.#isPaymentDue) return;
    this.#isPaymentDue = false;
    this.#payOwed();
    this.#boundOwed();
  }

  sendAcquires(): void {
    const batch = this.#acquiring;
    if (batch.length === 0) return;
    this.#acquiring = [];
    this.#askInSession("acquire", { items: batch.map(({ item }) => item) }, (reply) => {
      batch.forEach(({ done }, index) => {
        done(reply?.kind === "acquired" ? reply.items[index] : undefined);
      });
    });
  }

  /** @param done called with undefined if the request failed or got no reply */
  store(
    kind: "confirm" | "attach",
    items: readonly ConfirmItem[],
    done: (results: readonly ConfirmResult[] | undefined) => void,
  ): void {
    // As in `acquire`: a release from a lost ballot of the same claim would undo this vote if it were resent afterwards.
    for (const { claim } of items) this.#forget(claim);
    this.#askInSession(kind, { items }, (reply) => {
      done(reply?.kind === "confirmed" ? reply.items : undefined);
    });
  }

  /**
   * Queues the release of a vote or ticket, and retries until the server acknowledges it or the session ends, which also releases
   * it. It is sent in a batch at the end of the step, or before the next vote request.
   * @param done called once the vote is released
   */
  owe(item: ReleaseItem, done?: Released): void {
    if (this.session === undefined) {
      if (this.#closing === undefined) done?.(undefined);
      else if (done !== undefined) this.#closing.push(done);
      return;
    }
    this.#forget(item.claim);
    const owed: Owed = { item, sinceMs: this.#core.now.monotonicMs, done };
    this.#owed.set(item.claim, owed);
    this.#unsent.add(owed);
    this.#isPaymentDue = true;
  }

  /** Closes the session for good. */
  close(): void {
    this.#withdraw?.();
    if (this.#session !== undefined) this.#askInSession("close", {}, () => {});
  }

  /** Schedules the next attempt to open or renew the session. */
  lookAgain(inMs: number): void {
    this.#tendAt(this.#core.now.monotonicMs + inMs);
  }

  get #isResponsive(): boolean {
    const oldest = this.#inFlight.size === 0 ? undefined : this.#inFlight.values().next().value;
    if (oldest === undefined) return true;
    const sinceMs = Math.max(oldest.sentMs, this.#heardMs);
    return this.#core.now.monotonicMs - sinceMs <= this.#core.times.requestMs;
  }

  /** Fails old unanswered requests. They must be lost, because a much later request has been answered. */
  #giveUpBefore(id: number): void {
    const beforeMs = this.#core.now.monotonicMs - this.#core.times.requestMs;
    for (const [earlier, { done, sentMs }] of this.#inFlight) {
      if (earlier > id || sentMs > beforeMs) return;
      this.#inFlight.delete(earlier);
      done(undefined);
    }
  }

  #payOwed(): void {
    if (this.#unsent.size === 0 || !this.isReachable || this.session === undefined) return;
    // Return early, or every vote request would go through all pending releases again while there is no room.
    if (this.#inFlight.size >= MAX_IN_FLIGHT) return;
    const unpaid = [...this.#unsent];
    // Do not use `clear`: the discarded storage of a long-lived set would retain the entries until a full garbage collection.
    this.#unsent = new Set();
    for (let from = 0; from < unpaid.length; from += ITEMS_PER_REQUEST) {
      const batch = unpaid.slice(from, from + ITEMS_PER_REQUEST);
      this.#askInSession("release", { items: batch.map(({ item }) => item) }, (reply) => {
        this.#paid(batch, reply);
      });
    }
  }

  #paid(batch: readonly Owed[], reply: LeaseReply | undefined): void {
    for (const [index, owed] of batch.entries()) {
      const isOwed = this.#owed.get(owed.item.claim) === owed;
      if (reply?.kind === "released") {
        if (isOwed) this.#owed.delete(owed.item.claim);
        owed.done?.(reply.items[index]?.next);
      } else if (isOwed) {
        this.#unsent.add(owed);
      }
    }
    if (this.#owed.size <= MAX_OWED) this.#isOverdrawn = false;
  }

  #forget(claim: number): void {
    const owed = this.#owed.get(claim);
    if (owed === undefined) return;
    this.#owed.delete(claim);
    this.#unsent.delete(owed);
  }

  /**
   * Limits the pending releases. Only overdue ones count, because a stopping node may release all its names at once. The session
   * is kept while names depend on it. Otherwise: 1. two of three servers are slow; 2. both sessions are abandoned; 3. the node
   * loses all its names, even those that it wanted to keep. Instead, no new votes are requested from the server, so the backlog
   * grows by at most the names that this node has, until the server replies or the session expires.
   */
  #boundOwed(): void {
    if (this.#owed.size <= MAX_OWED) return;
    const beforeMs = this.#core.now.monotonicMs - this.#core.times.requestMs;
    if (this.#owed.countOldest(({ sinceMs }) => sinceMs < beforeMs) <= MAX_OWED) return;
    if (this.leftMs <= 0 || !this.#hooks.isNeeded(this)) this.#abandon();
    else this.#isOverdrawn = true;
  }

  #askInSession(kind: InSession, rest: object, done: (reply: LeaseReply | undefined) => void): void {
    if (this.#session === undefined) {
      done(undefined);
      return;
    }
    const request = { kind, session: this.#session, connection: this.#connection, ...rest } as LeaseRequest;
    this.ask(request, done);
  }

  /** Opens or renews the session, and schedules the next renewal. */
  #tend(): void {
    const { now, times } = this.#core;
    if (!this.#isConnected) return;
    const sent = { atMs: now.monotonicMs, elapsedMs: this.#core.elapsedMs };
    if (this.#deadlineMs === undefined) {
      // Use a new id for each `open`. With the old id, a delayed copy of the request could recreate an expired session with its
      // votes, and this node would not know that the session had been gone in between.
      this.#sessions += 1;
      this.#session = makeSessionId(this.#core.owner, this.#sessions);
    }
    const session = this.#session;
    this.#tendedMs = now.monotonicMs;
    this.#tendAt(now.monotonicMs + times.requestMs);
    this.#askInSession(this.#deadlineMs === undefined ? "open" : "renew", {}, (reply) => {
      if (reply?.kind === "kept" && session === this.#session) this.#kept(sent, reply);
    });
  }

  #kept(sent: Sent, { maxToken, serverMs }: Extract<LeaseReply, { kind: "kept" }>): void {
    const { lifeMs, renewEveryMs } = this.#core.times;
    this.#core.sawToken(maxToken);
    this.#keepsOutUntilMs = undefined;
    if (this.#hasStepped(sent, serverMs)) {
      this.#abandon();
      return;
    }
    this.#deadlineMs = Math.max(this.#deadlineMs ?? 0, sent.elapsedMs + lifeMs);
    if (sent.atMs >= this.#tendedMs) this.#tendAt(sent.atMs + renewEveryMs);
    this.#payOwed();
    this.#hooks.onKept(this);
  }

  /**
   * Detects a server clock that jumped ahead by more than is allowed, which may have expired sessions that this node still relies
   * on. Detection comes too late to guarantee safety, but the caller returns to a known state by abandoning the votes and
   * requesting them again.
   */
  #hasStepped(sent: Sent, serverMs: number): boolean {
    const last = this.#lastKept;
    const { clockRateBound, serverStepMs } = this.#core.settings;
    this.#lastKept = { serverMs, elapsedMs: sent.elapsedMs };
    if (last === undefined) return false;
    const elapsedMs = this.#core.elapsedMs - last.elapsedMs;
    const aheadMs = serverMs - last.serverMs - elapsedMs * (1 + clockRateBound);
    if (aheadMs <= serverStepMs + CLOCK_GRAIN_MS) return false;
    const message = `The clock of this lease server jumped ahead by ${Math.round(aheadMs)} ms. Only jumps of up to ${serverStepMs} ms are allowed. Use a time service that adjusts the clock slowly.`;
    this.#core.emit({ kind: "warning", server: this.index, message });
    return true;
  }

  /** Closes a session that this node no longer relies on, so that its votes do not block other nodes. */
  #abandon(): void {
    // Pending releases are complete only when the server has confirmed the close.
    const closing = this.#owed.values().flatMap(({ done }) => (done === undefined ? [] : [done]));
    this.#forgetAll();
    this.#closing = closing;
    this.#askInSession("close", {}, (reply) => {
      if (this.#closing === closing) this.#closing = undefined;
      if (reply?.kind === "closed" || reply?.kind === "noSession")
        for (const done of closing) done(undefined);
    });
    this.#sessionLost();
  }

  #sessionLost(): void {
    // These vote requests were meant for the lost session. Do not send them in the next one.
    const acquiring = this.#acquiring;
    this.#acquiring = [];
    const owed = this.#owed.values();
    this.#session = undefined;
    this.#deadlineMs = undefined;
    this.#lastKept = undefined;
    this.#forgetAll();
    this.#hooks.onSessionLost(this);
    for (const { done } of owed) done?.(undefined);
    for (const { done } of acquiring) done(undefined);
    this.#tend();
  }

  #forgetAll(): void {
    this.#owed = new HashTable();
    this.#unsent.clear();
    this.#isOverdrawn = false;
  }

  #tendAt(atMs: number): void {
    this.#withdraw?.();
    this.#withdraw = this.#core.agenda.at(atMs, () => this.#tend());
  }

  #warnOfConfiguration(theirs: string): void {
    if (this.#misconfigured) return;
    this.#misconfigured = true;
    const message = `Other nodes use this lease server with different settings. Give all nodes the same settings. Theirs are ${theirs}`;
    this.#core.emit({ kind: "warning", server: this.index, message });
  }
}

function failureIn(reply: LeaseReply): string | undefined {
  if (reply.kind === "misconfigured") return "other nodes use this server with different settings";
  return reply.kind === "failed" ? reply.message : undefined;
}

/** Server clocks have millisecond resolution. */
const CLOCK_GRAIN_MS = 1;
