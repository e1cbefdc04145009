import { type LeaseReply, makeSessionId, type ReleaseItem, type SessionId } from "../requests.ts";
import type { QuorumCore } from "./core.ts";
import type { PendingReleases, ReleaseCallback } from "./pending-releases.ts";
import type { ReplyCallback, ServerRequests } from "./server-requests.ts";
import type { ServerStatus } from "./server-status.ts";

/** An id goes from `opening` to `open` or to `unconfirmed`, and never back. Each `open` request has a new one. */
type SessionState =
  /** The server has no session that this node could use or should close. */
  | { readonly kind: "none" }
  /** The `open` request is in flight. */
  | { readonly kind: "opening"; readonly id: SessionId }
  /** The `open` request has failed, but the server may have executed it. */
  | { readonly kind: "unconfirmed"; readonly id: SessionId }
  | {
      readonly kind: "open";
      readonly id: SessionId;
      /** The session is guaranteed to live until this time, on the core's `elapsedMs` clock. It never decreases, and may have passed. */
      readonly deadlineMs: number;
      /** The server's clock in the latest reply that kept the session, and the core's when that request was sent. */
      readonly lastRenewal: { readonly serverMs: number; readonly elapsedMs: number };
    };

/** When a request was sent, on the monotonic clock and on the lease clock (`elapsedMs`). */
interface SendTime {
  readonly atMs: number;
  readonly elapsedMs: number;
  /** The node's total of stalls when the previous one was sent. */
  readonly stalledBeforeMs: number;
}

interface SessionOptions {
  readonly core: QuorumCore;
  readonly server: number;
  readonly status: ServerStatus;
  readonly requests: ServerRequests;
  readonly releases: PendingReleases;
  onRenewed(): void;
  onLost(reclaimByMs: number | undefined): void;
}

/** Server clocks have millisecond resolution. */
const CLOCK_RESOLUTION_MS = 1;

/** Keeps a session open on one server: it renews the session, and replaces one that is lost. */
export class ServerSession {
  readonly #core: QuorumCore;
  readonly #options: SessionOptions;
  #state: SessionState = { kind: "none" };
  /** The number in the latest id. */
  #sessionCount = 0;
  /** When the latest `open` or `renew` of any session was sent, on the monotonic clock, and the node's total of stalls by then. */
  #lastSent = { atMs: Number.NEGATIVE_INFINITY, stalledMs: 0 };
  /** The only timer that opens or renews. Its time is in the past if it ran without a connection. */
  #nextRenewal = { atMs: Number.POSITIVE_INFINITY, cancel: (): void => {} };
  /** Release callbacks that wait for an abandoned session to be closed. Undefined if no `close` request is in flight. */
  #closeCallbacks: ReleaseCallback[] | undefined;

  constructor(options: SessionOptions) {
    this.#core = options.core;
    this.#options = options;
  }

  /** The session that requests are sent in. It may not be open yet. */
  get id(): SessionId | undefined {
    return this.#state.kind === "none" ? undefined : this.#state.id;
  }

  get openId(): SessionId | undefined {
    return this.#state.kind === "open" ? this.#state.id : undefined;
  }

  get deadlineMs(): number {
    return this.#state.kind === "open" ? this.#state.deadlineMs : Number.NEGATIVE_INFINITY;
  }

  /** Without an open session, the vote is gone already, or goes when the abandoned session has been closed. */
  release(item: ReleaseItem, done: ReleaseCallback | undefined): void {
    if (this.#state.kind === "open") this.#options.releases.add(item, done);
    else if (this.#closeCallbacks === undefined) done?.(undefined);
    else if (done !== undefined) this.#closeCallbacks.push(done);
  }

  /** Opens or renews the session, and schedules the next renewal. */
  openOrRenew(): void {
    const { elapsedMs, latency, now, stalledMs, times } = this.#core;
    const { requests, server } = this.#options;
    const listenedMs = this.#core.listenedMs();
    if (!requests.isConnected) return;
    if (this.#state.kind === "opening") {
      const replyDueMs = this.#openReplyDueMs();
      if (now.monotonicMs < replyDueMs) {
        this.#renewAt(replyDueMs);
        return;
      }
    }
    const isOpen = this.#state.kind === "open";
    const id = this.openId ?? this.#beginOpening();
    const sent = { atMs: now.monotonicMs, elapsedMs, stalledBeforeMs: this.#lastSent.stalledMs };
    this.#lastSent = { atMs: now.monotonicMs, stalledMs };
    this.#renewAt(now.monotonicMs + times.requestMs);
    this.#send(isOpen ? "renew" : "open", (reply) => {
      if (reply !== undefined) latency.record(server, this.#core.listenedMs() - listenedMs);
      if (id === this.id) this.#onReply(id, sent, reply);
    });
  }

  /** Opens or renews the session within `inMs`. Never postpones that, or a stream of refused requests would let it expire. */
  retryIn(inMs: number): void {
    this.#renewAt(Math.min(this.#nextRenewal.atMs, this.#core.now.monotonicMs + inMs));
  }

  close(): void {
    this.#nextRenewal.cancel();
    this.#send("close", () => {});
  }

  /** Closes a session that this node no longer relies on, so that its votes do not block other nodes. */
  abandon(): void {
    // Pending releases are complete only when the server has confirmed the close.
    const closing = this.#options.releases.takeAll();
    this.#closeCallbacks = closing;
    this.#send("close", (reply) => {
      if (this.#closeCallbacks === closing) this.#closeCallbacks = undefined;
      if (reply?.kind === "closed" || reply?.kind === "noSession")
        for (const done of closing) done(undefined);
    });
    this.lost();
  }

  /** Forgets the session, and opens another. */
  lost(reclaimByMs?: number): void {
    // Requests that were meant for the lost session must not be sent in the next one.
    const unsent = this.#options.requests.takeQueued();
    const releasing = this.#options.releases.takeAll();
    this.#state = { kind: "none" };
    this.#options.onLost(reclaimByMs);
    for (const done of releasing) done(undefined);
    for (const { done } of unsent) done(undefined, 0);
    this.openOrRenew();
  }

  /**
   * A new `open` replaces the one in flight. If that happened before each reply, a distant server would never get a session. Nor
   * would a node whose jobs outlast `requestMs`.
   */
  #openReplyDueMs(): number {
    const { latency } = this.#core;
    const stalledMs = this.#core.stalledMs - this.#lastSent.stalledMs;
    const replyMs = latency.replyMs(latency.roundTripMs(this.#options.server));
    return this.#lastSent.atMs + (stalledMs > 0 ? stalledMs + this.#core.requestMs : replyMs);
  }

  #beginOpening(): SessionId {
    // An unanswered `open` may have created a session. Nothing would renew it, so it would keep a guard period from ending early.
    this.#send("close", () => {});
    // Use a new id for each `open`. With the old id, a delayed copy of the request could recreate an expired session with its
    // votes, and this node would not know that the session had been gone in between.
    this.#sessionCount += 1;
    const id = makeSessionId(this.#core.owner, this.#sessionCount);
    this.#state = { kind: "opening", id };
    return id;
  }

  /** Handles the end of an `open` or `renew` of the current session. */
  #onReply(id: SessionId, sent: SendTime, reply: LeaseReply | undefined): void {
    const state = this.#state;
    if (reply?.kind === "kept") this.#onKept(id, sent, reply);
    else if (state.kind !== "open")
      this.#state = reply?.kind === "guarded" ? { kind: "none" } : { kind: "unconfirmed", id };
    else if (reply?.kind === "guarded" && reply.mayReclaim === true) this.lost(state.deadlineMs);
  }

  #onKept(id: SessionId, sent: SendTime, reply: Extract<LeaseReply, { kind: "kept" }>): void {
    const { maxToken, serverMs, waitMs } = reply;
    const { lifeMs, renewEveryMs, requestMs } = this.#core.times;
    this.#core.sawToken(maxToken);
    this.#options.status.keptSession(waitMs);
    if (this.#hasClockJumped(serverMs)) {
      this.abandon();
      return;
    }
    const deadlineMs = Math.max(this.deadlineMs, sent.elapsedMs + lifeMs);
    this.#state = { kind: "open", id, deadlineMs, lastRenewal: { serverMs, elapsedMs: sent.elapsedMs } };
    // A node that has stalled may do so again, and then send the next renewal and read its reply late.
    const everyMs = this.#core.stalledMs > sent.stalledBeforeMs ? requestMs / 2 : renewEveryMs;
    if (sent.atMs >= this.#lastSent.atMs) this.#renewAt(sent.atMs + everyMs);
    if (waitMs !== undefined) this.retryIn(Math.min(waitMs + 1, requestMs));
    this.#options.releases.send();
    this.#options.onRenewed();
  }

  /**
   * Detects a server clock that jumped ahead by more than is allowed, which may have expired sessions that this node still relies
   * on. Detection comes too late to guarantee safety, but the caller returns to a known state by abandoning the votes and
   * requesting them again.
   */
  #hasClockJumped(serverMs: number): boolean {
    const last = this.#state.kind === "open" ? this.#state.lastRenewal : undefined;
    const { clockRateBound, serverStepMs } = this.#core.settings;
    if (last === undefined || this.#core.sharesClock) return false;
    const elapsedMs = this.#core.elapsedMs - last.elapsedMs;
    const aheadMs = serverMs - last.serverMs - elapsedMs * (1 + clockRateBound);
    if (aheadMs <= serverStepMs + CLOCK_RESOLUTION_MS) return false;
    const message = `The clock of this lease server jumped ahead by ${Math.round(aheadMs)} ms. Only jumps of up to ${serverStepMs} ms are allowed. Use a time service that adjusts the clock slowly.`;
    this.#core.emit({ kind: "warning", server: this.#options.server, message });
    return true;
  }

  #send(kind: "open" | "renew" | "close", done: ReplyCallback): void {
    const { requests } = this.#options;
    const session = this.id;
    if (session === undefined) done(undefined);
    else requests.send({ kind, session, connection: requests.connection }, done);
  }

  #renewAt(atMs: number): void {
    this.#nextRenewal.cancel();
    this.#nextRenewal = { atMs, cancel: this.#core.schedule.at(atMs, () => this.openOrRenew()) };
  }
}
