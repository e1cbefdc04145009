import { HashTable } from "../../kernel/collections/hash-table.ts";
import { MAX_REQUESTS } from "../limits.ts";
import type { LeaseReply, LeaseRequest, SessionId } from "../requests.ts";
import type { QuorumCore } from "./core.ts";
import type { Batch, NamesKind, QueuedItem } from "./name-request-queue.ts";
import { RequestWindow } from "./request-window.ts";
import type { ServerStatus } from "./server-status.ts";

/** Called with undefined if no reply will come. The request may or may not have been executed. */
export type ReplyCallback = (reply: LeaseReply | undefined) => void;

interface InFlight {
  readonly id: number;
  /** Counts the requests to this server. */
  readonly number: number;
  /** Both on the core's `listenedMs` clock. */
  readonly queuedMs: number;
  readonly sentMs: number;
  readonly session: SessionId | undefined;
  readonly done: ReplyCallback;
}

/** Carries requests to one server in batches, and matches them with its replies. */
export class ServerRequests {
  /** While it is false, no request is queued or in flight. */
  isConnected = false;
  /** Counts the connections. A request in a session names the one that it was sent on. */
  connection = 0;
  readonly #core: QuorumCore;
  readonly #server: number;
  readonly #sessionId: () => SessionId | undefined;
  readonly #window: RequestWindow;
  /** By id, oldest first. */
  #inFlight = new HashTable<number, InFlight>();
  /** When the server last replied, on the monotonic clock and on the core's `listenedMs` clock. */
  #lastReplyMs = Number.NEGATIVE_INFINITY;
  #lastHeardMs = Number.NEGATIVE_INFINITY;

  /** @param sessionId returns the session that a batch is sent in */
  constructor(
    core: QuorumCore,
    server: number,
    status: ServerStatus,
    sessionId: () => SessionId | undefined,
  ) {
    this.#core = core;
    this.#server = server;
    this.#sessionId = sessionId;
    this.#window = new RequestWindow(core, server, {
      isGuarded: () => status.isGuarded,
      transmit: (batch) => this.#transmitBatch(batch),
    });
  }

  /** False without a connection, and while a reply is long overdue. */
  get isReachable(): boolean {
    return this.isConnected && this.#isResponsive;
  }

  get isQueueFull(): boolean {
    return this.#window.queue.size >= MAX_REQUESTS;
  }

  /** True if requests are in flight, and the server has not replied since `sinceMs`. */
  isSilentSince(sinceMs: number): boolean {
    return this.#inFlight.size > 0 && this.#lastReplyMs < sinceMs;
  }

  /** True if a request that was waiting in the queue at `listenedMs` has no reply yet. */
  hasUnansweredFromQueue(listenedMs: number): boolean {
    const wasWaiting = ({ queuedMs, sentMs }: InFlight): boolean =>
      queuedMs <= listenedMs && listenedMs < sentMs;
    return this.#window.queue.oldestMs <= listenedMs || this.#inFlight.values().some(wasWaiting);
  }

  connected(): void {
    this.isConnected = true;
    this.connection += 1;
  }

  /** Fails all requests. */
  disconnected(): void {
    this.isConnected = false;
    const lost = this.#inFlight.values();
    const unsent = this.takeQueued();
    this.#inFlight = new HashTable();
    this.#window.free();
    for (const { done } of lost) done(undefined);
    for (const { done } of unsent) done(undefined, 0);
  }

  /** Removes the request that a reply belongs to, unless it has failed already. The caller passes it the reply. */
  takeAnswered(id: number): Pick<InFlight, "done" | "session"> | undefined {
    const request = this.#inFlight.get(id);
    if (request === undefined) return undefined;
    this.#inFlight.delete(id);
    this.#window.free(request.number);
    this.#lastReplyMs = this.#core.now.monotonicMs;
    this.#lastHeardMs = this.#core.listenedMs();
    this.#failRequestsBefore(id);
    return request;
  }

  /** Empties the queue. The caller fails the items. */
  takeQueued(): readonly QueuedItem[] {
    return this.#window.queue.takeAll();
  }

  /** Sends a request about the server or a session at once, so it is never behind more than `REQUEST_WINDOW` others. */
  send(request: LeaseRequest, done: ReplyCallback): void {
    this.#window.send();
    if (!this.isConnected || this.#inFlight.size >= MAX_REQUESTS) done(undefined);
    else this.#transmit(request, done, this.#core.listenedMs());
  }

  /** Adds one name's request to a batch. Only a read needs no session. */
  enqueue(kind: NamesKind, queued: QueuedItem): void {
    const { queue } = this.#window;
    const canSend = this.isConnected && (kind === "read" || this.#sessionId() !== undefined);
    if (canSend && queue.size < MAX_REQUESTS) queue.add(kind, queued, this.#core.listenedMs());
    else queued.done(undefined, 0);
  }

  /** Sends the queued batches, as far as the window allows. */
  sendQueued(): void {
    this.#window.sendPaced();
  }

  #transmitBatch({ items: queued, kind, queuedMs }: Batch): void {
    const parts = queued.filter(({ isObsolete }) => isObsolete?.() !== true);
    if (parts.length === 0) return;
    const items = parts.map(({ item }) => item);
    const request =
      kind === "read"
        ? { kind, names: items.map(({ name }) => name) }
        : ({ kind, session: this.#sessionId(), connection: this.connection, items } as LeaseRequest);
    const done: ReplyCallback = (reply) => {
      for (let index = 0; index < parts.length; index += 1) parts[index]?.done(reply, index);
    };
    this.#transmit(request, done, queuedMs);
  }

  #transmit(request: LeaseRequest, done: ReplyCallback, queuedMs: number): void {
    const id = this.#core.nextId();
    const session = "session" in request ? request.session : undefined;
    const number = this.#window.occupy();
    this.#inFlight.set(id, { id, number, queuedMs, sentMs: this.#core.listenedMs(), session, done });
    this.#core.emit({ kind: "send", server: this.#server, id, request });
  }

  get #oldest(): InFlight | undefined {
    return this.#inFlight.get(this.#inFlight.firstKey() ?? 0);
  }

  get #isResponsive(): boolean {
    const oldest = this.#oldest;
    if (oldest === undefined) return true;
    const sinceMs = Math.max(oldest.sentMs, this.#lastHeardMs);
    return this.#core.listenedMs() - sinceMs <= this.#core.requestMs;
  }

  /** Fails old unanswered requests. They must be lost, because a much later request has been answered. */
  #failRequestsBefore(id: number): void {
    const beforeMs = this.#core.listenedMs() - this.#core.requestMs;
    for (let oldest = this.#oldest; oldest !== undefined; oldest = this.#oldest) {
      if (oldest.id > id || oldest.sentMs > beforeMs) return;
      this.#inFlight.delete(oldest.id);
      oldest.done(undefined);
    }
  }
}
