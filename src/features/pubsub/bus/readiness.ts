import type { BusRefusal } from "../../../bus/port.ts";
import type { NodeParts } from "../../../node/assemble-node.ts";
import type { Barrier } from "./barrier.ts";
import type { TopicConnection } from "./connection.ts";
import { notConnectedError, refusalMessage } from "./errors.ts";
import type { Interest } from "./interest.ts";
import type { TopicSender } from "./sender.ts";
import { PROBES, TICK_MS } from "./ticks.ts";

/**
 * For how many ticks silence is excused after a hanging node was declared down. Before 2.10.26, NATS stalls all nodes that send to
 * it until `write_deadline`, which is 10 s by default. They must not all become unready together.
 */
const HUNG_PEER_TICKS = 15;

const NOT_CONNECTED = 'The connection for topics with routing "bus" is not open.';
const STALLED = 'NATS does not reply on the connection for topics with routing "bus".';

interface ReadinessParts {
  readonly parts: NodeParts;
  readonly connection: TopicConnection;
  readonly sender: TopicSender;
  readonly interest: Interest;
  readonly barrier: Barrier;
  /** What a node needs to take part in barriers. */
  readonly ownSubjects: readonly string[];
}

/** Tracks whether this node can reply on the subjects of topics, and why not. */
export class TopicReadiness {
  readonly #options: ReadinessParts;
  /** Callbacks of `onChange` that wait for a round to succeed, and those that have seen one. */
  readonly #notReady: ((isReady: boolean) => void)[] = [];
  readonly #ready: ((isReady: boolean) => void)[] = [];
  /** Why NATS has refused a round or a probe, until a round succeeds. */
  #refusal: BusRefusal | undefined;
  #lastRefusedSubscription: BusRefusal | undefined;
  #excusedTicks = 0;
  /** For how many ticks in a row this node has been on the bus, but unable to reply on the subjects of topics. */
  #failedTicks = 0;
  #isCheckingReady = false;

  constructor(options: ReadinessParts) {
    this.#options = options;
  }

  get problem(): string | undefined {
    const { connection, interest, sender } = this.#options;
    const { failure } = connection;
    if (failure !== undefined) return notConnectedError(failure.cause).message;
    if (sender.isAway) return NOT_CONNECTED;
    if (sender.waitedMs >= this.silenceLimitMs) return STALLED;
    // Health checks show this, so it omits the server's text, which names the topic.
    const refusal = this.#refusal ?? (interest.refusalOf() && this.#lastRefusedSubscription);
    return refusal && refusalMessage(refusal);
  }

  /** Reports when this node can reply to the others, and when it no longer can. They wait for it only in between. */
  onChange(callback: (isReady: boolean) => void): void {
    this.#notReady.push(callback);
    this.#checkReady();
  }

  /** How long a connection or a peer may be silent before its topics count as broken. */
  get silenceLimitMs(): number {
    if (this.#excusedTicks > 0) return Number.POSITIVE_INFINITY;
    const { core } = this.#options.parts;
    const { deadAfterMs } = core.failureDetection;
    const minMs = PROBES.minMissed * PROBES.everyTicks * TICK_MS;
    return core.roundTrips.waitMs({ minMs: Math.max(minMs, deadAfterMs), roundTrips: 4 });
  }

  get canReply(): boolean {
    const { interest, ownSubjects, sender } = this.#options;
    if (sender.isAway || this.#refusal?.operation === "publish") return false;
    return !ownSubjects.some((subject) => interest.refusalOf(subject));
  }

  /** Call it every `TICK_MS`, before anything reads `silenceLimitMs`. */
  countDownExcuse(): void {
    this.#excusedTicks = Math.max(0, this.#excusedTicks - 1);
  }

  /** Call it every `TICK_MS`. */
  review(): void {
    this.#withdrawIfFailed();
    this.#checkReady();
  }

  /** Called when a node was declared down for its silence. */
  peerHung(): void {
    this.#excusedTicks = HUNG_PEER_TICKS;
  }

  /** Call it once `Interest` knows of the refusal. Returns true if rounds need that subscription. */
  subscriptionRefused(refusal: BusRefusal): boolean {
    const { barrier, interest, ownSubjects } = this.#options;
    this.#lastRefusedSubscription = refusal;
    const isNeeded = [...ownSubjects, barrier.subject ?? ""].some((each) => interest.refusalOf(each));
    if (isNeeded) this.#refusal = refusal;
    return isNeeded;
  }

  controlRefused(refusal: BusRefusal): void {
    this.#refusal = refusal;
  }

  roundSucceeded(): void {
    this.#refusal = undefined;
    this.#failedTicks = 0;
    for (const callback of this.#notReady.splice(0)) {
      this.#ready.push(callback);
      callback(true);
    }
  }

  #checkReady(): void {
    if ((this.#notReady.length === 0 && this.#refusal === undefined) || this.#isCheckingReady) return;
    this.#isCheckingReady = true;
    void this.#options.barrier.next().then(({ error }) => {
      this.#isCheckingReady = false;
      if (error === undefined) this.roundSucceeded();
    });
  }

  /** Probes do not spare everyone the wait: a node that has just started has no results yet. */
  #withdrawIfFailed(): void {
    const { connected } = this.#options.parts.connection;
    this.#failedTicks = this.canReply || !connected ? 0 : this.#failedTicks + 1;
    if (!connected || Math.max(this.#failedTicks * TICK_MS, this.#ownStallMs) < this.silenceLimitMs) return;
    for (const callback of this.#ready.splice(0)) {
      this.#notReady.push(callback);
      callback(false);
    }
  }

  /** A stall of the node's only connection is left to failure detection. */
  get #ownStallMs(): number {
    return this.#options.connection.isShared ? 0 : this.#options.sender.waitedMs;
  }
}
