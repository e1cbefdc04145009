import { HashTable } from "../../kernel/collections/hash-table.ts";
import { MAX_PENDING_RELEASES } from "../limits.ts";
import type { LeaseReply, ReleaseItem, SessionId } from "../requests.ts";
import type { QuorumCore } from "./core.ts";
import { QueuedItem } from "./name-request-queue.ts";
import type { ServerRequests } from "./server-requests.ts";

/** A release of a vote or ticket that the server has not acknowledged yet. A class for the reason given at `QueuedItem`. */
class PendingRelease {
  constructor(
    readonly item: ReleaseItem,
    readonly sinceMs: number,
    readonly done: ReleaseCallback | undefined,
  ) {}
}

/** @param next the session of the next waiter, according to the server */
export type ReleaseCallback = (next: SessionId | undefined) => void;

/** Repeats the releases of one server's open session until the server acknowledges them. It is empty without such a session. */
export class PendingReleases {
  /** True if so many releases are overdue that no new votes are requested. */
  hasBacklog = false;
  readonly #core: QuorumCore;
  readonly #requests: ServerRequests;
  /** Unacknowledged releases by claim, oldest first. */
  #releases = new HashTable<number, PendingRelease>();
  /** Those of `#releases` that are neither in the queue nor in flight. */
  #unsent = new Set<PendingRelease>();
  /** True if a release was added in this step. Failed releases are retried with the next renewal, not immediately. */
  #hasNew = false;

  constructor(core: QuorumCore, requests: ServerRequests) {
    this.#core = core;
    this.#requests = requests;
  }

  /** Only overdue releases count against the limit, because a stopping node may release all its names at once. */
  get isOverLimit(): boolean {
    if (this.#releases.size <= MAX_PENDING_RELEASES) return false;
    const beforeMs = this.#core.now.monotonicMs - this.#core.requestMs;
    return this.#releases.countOldest(({ sinceMs }) => sinceMs < beforeMs) > MAX_PENDING_RELEASES;
  }

  /** True if a pending release takes the claim out of its name's queue. */
  isLeaving(claim: number): boolean {
    return this.#releases.get(claim)?.item.leave === true;
  }

  add(item: ReleaseItem, done: ReleaseCallback | undefined): void {
    this.cancel(item.claim);
    const pending = new PendingRelease(item, this.#core.now.monotonicMs, done);
    this.#releases.set(item.claim, pending);
    this.#unsent.add(pending);
    this.#hasNew = true;
  }

  cancel(claim: number): void {
    const pending = this.#releases.get(claim);
    if (pending === undefined) return;
    this.#releases.delete(claim);
    this.#unsent.delete(pending);
  }

  /** Forgets all releases, and returns their callbacks. */
  takeAll(): ReleaseCallback[] {
    const callbacks = this.#releases.values().flatMap(({ done }) => (done === undefined ? [] : [done]));
    this.#releases = new HashTable();
    this.#unsent.clear();
    this.hasBacklog = false;
    return callbacks;
  }

  /** Like `send`, but only if a release was added in this step. Returns true if one was. */
  sendIfNew(): boolean {
    if (!this.#hasNew) return false;
    this.#hasNew = false;
    this.send();
    return true;
  }

  /** Queues the unsent releases as requests. */
  send(): void {
    if (this.#unsent.size === 0 || !this.#requests.isReachable) return;
    // Return early, or every vote request would go through all pending releases again while there is no room.
    if (this.#requests.isQueueFull) return;
    const unsent = this.#unsent;
    // Do not use `clear`: the discarded storage of a long-lived set would retain the entries until a full garbage collection.
    this.#unsent = new Set();
    for (const pending of unsent)
      this.#requests.enqueue(
        "release",
        new QueuedItem(pending.item, (reply, at) => this.#onReply(pending, reply, at)),
      );
  }

  #onReply(pending: PendingRelease, reply: LeaseReply | undefined, index: number): void {
    const isPending = this.#releases.get(pending.item.claim) === pending;
    if (reply?.kind === "released") {
      if (isPending) this.#releases.delete(pending.item.claim);
      pending.done?.(reply.items[index]?.next);
    } else if (isPending) {
      this.#unsent.add(pending);
    }
    if (this.#releases.size <= MAX_PENDING_RELEASES) this.hasBacklog = false;
  }
}
