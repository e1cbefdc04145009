import { getOrCreate } from "../kernel/collections/get-or-create.ts";
import { HashTable } from "../kernel/collections/hash-table.ts";
import type { NodeId } from "../kernel/ids.ts";
import { type PeerPaths, type Resendable, takeRetry } from "../monitor/retries.ts";
import type { TableMessage } from "./protocol.ts";

type RequiredPosition = Extract<TableMessage, { kind: "settleAsk" }>["wants"][number];

interface SettleTrackerPort {
  readonly paths: PeerPaths;
  send(to: NodeId, message: TableMessage): void;
  /** Returns the log positions that cover all writes made so far by this node or on its behalf. */
  requiredPositions(): readonly RequiredPosition[];
  /** True if the peer is known to have the scope open. */
  hasOpen(peer: NodeId, scope: string): boolean;
  /** True if a command submitted before this request is still running, so its writes are not known yet. */
  hasPendingBefore(request: number): boolean;
  peers(): Iterable<NodeId>;
  settled(request: number): void;
}

/** Maximum unanswered questions to one peer. Further callers share the next question, which costs them up to one more round trip. */
const MAX_OPEN_QUESTIONS = 16;

interface Question extends Resendable {
  /** The newest request that the question covers, and its rank. The answer also holds for all lower ranks. */
  readonly request: number;
  readonly rank: number;
  wants: readonly RequiredPosition[];
}

interface PeerProgress {
  confirmedRank: number;
  /** Unanswered questions, oldest first. */
  questions: Question[];
}

/**
 * Implements `settled()`, which waits until every live node has applied this node's writes. Each peer is asked until it confirms
 * or goes down. A peer that comes up meanwhile is asked too, since it may have been disconnected and dropped the entries.
 *
 * Log positions only grow, so requests finish in order, and a step looks only at the oldest.
 */
export class SettleTracker {
  readonly #port: SettleTrackerPort;
  /** Requests that wait for earlier commands, oldest first. */
  readonly #blocked = new HashTable<number, true>();
  /** Requests that wait for peers, oldest first, each with its rank in that order. */
  readonly #ranks = new HashTable<number, number>();
  readonly #peers = new Map<NodeId, PeerProgress>();
  /** For each ping, the peers that have not replied. A ping asks for no position, so it must not wait behind other questions. */
  readonly #pings = new Map<number, Map<NodeId, Resendable>>();
  #newest: Omit<Question, keyof Resendable> = { request: 0, rank: 0, wants: [] };
  #hasChanged = false;

  constructor(port: SettleTrackerPort) {
    this.#port = port;
  }

  begin(request: number): void {
    this.#blocked.set(request, true);
  }

  ping(request: number, peers: readonly NodeId[], nowMs: number): void {
    if (peers.length === 0) this.#port.settled(request);
    else this.#pings.set(request, new Map(peers.map((peer) => [peer, { sentAtMs: nowMs, retries: 0 }])));
    for (const peer of peers) this.#sendPing(peer, request);
  }

  abandon(request: number): void {
    this.#blocked.delete(request);
    this.#ranks.delete(request);
    this.#pings.delete(request);
  }

  answered(from: NodeId, request: number): void {
    const pinged = this.#pings.get(request);
    if (pinged?.delete(from) === true && pinged.size === 0) {
      this.#pings.delete(request);
      this.#port.settled(request);
    }
    const progress = this.#peers.get(from);
    const question = progress?.questions.find((each) => each.request === request);
    if (progress === undefined || question === undefined) return;
    progress.confirmedRank = question.rank;
    progress.questions = progress.questions.filter(({ rank }) => rank > question.rank);
    this.#hasChanged = true;
  }

  peerUp(node: NodeId): void {
    this.#forget(node);
    for (const [request, pinged] of this.#pings) if (pinged.has(node)) this.#sendPing(node, request);
  }

  /**
   * Stops waiting for a down node, and for other nodes to apply its log, which they may never do:
   *
   * 1. n1 asks n2 to register a process of n2. 2. n2 is killed. 3. n3 has just started, and never meets n2. 4. n1, unaware of
   * this, asks n3 whether it has applied n2's write.
   */
  peerDown(node: NodeId): void {
    this.#forget(node);
    for (const request of this.#pings.keys()) this.answered(node, request);
    const isLive = (want: RequiredPosition): boolean => want.owner !== node;
    this.#newest.wants = this.#newest.wants.filter(isLive);
    for (const question of [...this.#peers.values()].flatMap(({ questions }) => questions)) {
      if (question.wants.every(isLive)) continue;
      question.wants = question.wants.filter(isLive);
      // The question has changed, so ask again at the next tick.
      question.sentAtMs = Number.NEGATIVE_INFINITY;
    }
  }

  lagging(request: number): readonly NodeId[] {
    const rank = this.#ranks.get(request);
    if (rank === undefined) return [...(this.#pings.get(request)?.keys() ?? [])];
    return [...this.#port.peers()].filter((peer) => this.#progressOf(peer).confirmedRank < rank);
  }

  review(nowMs: number): void {
    if (this.#blocked.size > 0) this.#unblock();
    if (!this.#hasChanged || this.#ranks.size === 0) return;
    let settledRank = this.#newest.rank;
    for (const peer of this.#port.peers()) {
      const progress = this.#progressOf(peer);
      const askedRank = progress.questions.at(-1)?.rank ?? progress.confirmedRank;
      if (askedRank < this.#newest.rank && progress.questions.length < MAX_OPEN_QUESTIONS) {
        const question = { ...this.#newest, sentAtMs: nowMs, retries: 0 };
        progress.questions.push(question);
        this.#ask(peer, question);
      }
      settledRank = Math.min(settledRank, progress.confirmedRank);
    }
    this.#hasChanged = false;
    while (this.#oldestRank() <= settledRank) {
      const request = this.#ranks.firstKey() as number;
      this.#ranks.delete(request);
      this.#port.settled(request);
    }
  }

  tick(nowMs: number): void {
    const { paths } = this.#port;
    for (const [peer, progress] of this.#peers) {
      if (progress.questions.length === 0) continue;
      // Questions whose callers have all given up make room for new ones.
      progress.questions = progress.questions.filter(({ rank }) => rank >= this.#oldestRank());
      this.#hasChanged = true;
      for (const question of progress.questions)
        if (takeRetry(paths, peer, question, nowMs)) this.#ask(peer, question);
    }
    for (const [request, pinged] of this.#pings) {
      for (const [peer, ping] of pinged)
        if (takeRetry(paths, peer, ping, nowMs)) this.#sendPing(peer, request);
    }
  }

  #unblock(): void {
    let request = this.#blocked.firstKey();
    let wants: readonly RequiredPosition[] | undefined;
    while (request !== undefined && !this.#port.hasPendingBefore(request)) {
      wants ??= this.#port.requiredPositions();
      this.#newest = { request, rank: this.#newest.rank + 1, wants };
      this.#ranks.set(request, this.#newest.rank);
      this.#hasChanged = true;
      this.#blocked.delete(request);
      request = this.#blocked.firstKey();
    }
  }

  #oldestRank(): number {
    const request = this.#ranks.firstKey();
    return request === undefined ? Number.POSITIVE_INFINITY : (this.#ranks.get(request) as number);
  }

  #progressOf(peer: NodeId): PeerProgress {
    return getOrCreate(this.#peers, peer, () => ({ confirmedRank: 0, questions: [] }));
  }

  #forget(peer: NodeId): void {
    this.#peers.delete(peer);
    this.#hasChanged = true;
  }

  #ask(peer: NodeId, { request, wants }: Question): void {
    const relevant = wants.filter((want) => this.#port.hasOpen(peer, want.scope));
    if (relevant.length === 0) this.answered(peer, request);
    else this.#port.send(peer, { kind: "settleAsk", request, wants: relevant });
  }

  #sendPing(peer: NodeId, request: number): void {
    this.#port.send(peer, { kind: "settleAsk", request, wants: [] });
  }
}
