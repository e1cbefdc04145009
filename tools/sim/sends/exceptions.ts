import { sumOf } from "../../../src/kernel/telemetry/gauges.ts";
import type { NodeInstance, SimulatedCluster } from "../../../src/testing/simulated-cluster.ts";
import type { Ledger, Message } from "./ledger.ts";
import { AMPLE_DEADLINE_MS, isFixed, isJob, isObject, type SendTestPlan } from "./plan.ts";

export const CALL_MS = 5_000;
/** How long a held send waits for a holder. */
export const HOLD_MS = 60_000;
/** How long an object that moves waits for its running method, and for its last save. */
const OBJECT_MOVE_MS = 10_000;
/** Time until all nodes know that a receiver has come or gone. */
const NEWS_MS = 1_000;
/** The time allowed for a lookup at the simulated lease servers. */
const LOOKUP_MS = 10;
/** The last part of a drain, in which it cuts work short to meet its deadline. */
const DRAIN_RESERVE_MS = 2_000;
/** The same for a last host of objects, which keeps time for `onStop`. */
const ON_STOP_RESERVE_MS = 20_000;
/** Time until the nodes have found each other again, and the leases of dead nodes have expired. */
const RECOVERY_MS = 25_000;
/** The most that a queue counts for a message besides its text. */
const OVERHEAD_BYTES = 512;

interface Term {
  readonly holder: NodeInstance;
  readonly signal: AbortSignal;
  /** When all nodes know of it. */
  readonly knownAtMs: number;
  readonly movesUntilMs: number;
}

/** Marks the messages to which an exception of D1 applies. It goes by what the program did, never by what the nodes report. */
export class ExceptionTracker {
  readonly #plan: SendTestPlan;
  readonly #cluster: SimulatedCluster;
  readonly #ledger: Ledger;
  /** Since when each node has offered a receiver. */
  readonly #hosts = new Map<NodeInstance, number>();
  readonly #leavingHosts = new Set<NodeInstance>();
  /** The latest holder of each key. */
  readonly #terms = new Map<string, Term>();
  #hasMoved = false;
  #wasFull = false;
  #hasSkippedHandover = false;
  #faultyUntilMs = 0;

  constructor(plan: SendTestPlan, cluster: SimulatedCluster, ledger: Ledger) {
    this.#plan = plan;
    this.#cluster = cluster;
    this.#ledger = ledger;
  }

  onAccepted(message: Message): void {
    const { address } = this.#plan;
    const { exceptions, key } = message;
    if (this.#isFree(key) || !this.#hasHost) exceptions.add("noReceiver");
    if (this.#cluster.nowMs < this.#faultyUntilMs) exceptions.add("crashOrSplit");
    const isFull = this.#mayFillMailbox(key) || this.#mayFillOutbox;
    if (isFull) exceptions.add("sizeLimit");
    // Earlier messages may still be on their way to the full queue.
    if (isFull && !this.#wasFull) this.#ledger.excuse("sizeLimit");
    this.#wasFull = isFull;
    if (address === "service")
      this.#cluster.clock.after(CALL_MS - NEWS_MS, () => {
        if (!message.hasBegun && this.#mayDelayService) exceptions.add("limitedWait");
      });
  }

  /** Called when an object's method begins. */
  onMethodBegins({ exceptions }: Message): void {
    const { address, faults, handleMs, operations, storeMs } = this.#plan;
    // Its change may have to wait for the save before its own.
    const takesMs = handleMs + (address === "memoryObject" ? 0 : 2 * storeMs);
    const mayMove = faults.length > 0 || operations.some(({ endsWith }) => endsWith !== undefined);
    if (mayMove && takesMs > OBJECT_MOVE_MS) exceptions.add("slowMethod");
  }

  onHolder(holder: NodeInstance, key: string, signal: AbortSignal): void {
    const { clock, nowMs } = this.#cluster;
    const term = {
      holder,
      signal,
      knownAtMs: nowMs + NEWS_MS + this.#returnMs(holder),
      movesUntilMs: this.#terms.has(key) ? nowMs + this.#plan.startMs : 0,
    };
    this.#terms.set(key, term);
    signal.addEventListener("abort", () => {
      this.#hasMoved = true;
      // A lookup that is under way finds the name free.
      if (this.#plan.address === "strictName")
        this.#ledger.excuse(
          "noReceiver",
          ({ location, sender, sentAtMs }) =>
            location === sender.name && this.#cluster.nowMs - sentAtMs < LOOKUP_MS,
        );
      if (this.#mayFillOutbox) this.#ledger.excuse("sizeLimit");
      const excuseHeld = (): void => {
        if (this.#terms.get(key) !== term) return;
        const oldestMs = this.#cluster.nowMs - HOLD_MS + 2 * NEWS_MS;
        this.#ledger.excuse("limitedWait", (each) => each.key === key && each.sentAtMs < oldestMs);
        clock.after(NEWS_MS, excuseHeld);
      };
      clock.after(HOLD_MS - NEWS_MS, excuseHeld);
    });
  }

  onHostJoins(member: NodeInstance): void {
    this.#hosts.set(member, this.#cluster.nowMs);
  }

  /** Returns a function to call when it has left. */
  onHostLeaves(member: NodeInstance): () => void {
    if (!this.#hosts.delete(member)) return () => {};
    this.#leavingHosts.add(member);
    const { address } = this.#plan;
    this.#hasSkippedHandover ||= this.#hosts.size === 0;
    const finishesQueue = isFixed(address) || (isObject(address) && this.#leavingHosts.size === 1);
    if (!this.#hasHost)
      this.#ledger.excuse("noReceiver", ({ location }) => !finishesQueue || location !== member.name);
    return () => this.#leavingHosts.delete(member);
  }

  /** Returns a function to call when it has ended. */
  onNodeEnds(member: NodeInstance, deadlineMs: number): () => void {
    const isHost = this.#hosts.has(member) || this.#leavingHosts.has(member);
    const onLeft = this.onHostLeaves(member);
    this.#hasSkippedHandover ||= isHost && deadlineMs === 0;
    // `stop()` frees the names of a family's jobs at once. Sends that are still on their way find an ended process.
    if (deadlineMs === 0 && this.#plan.address === "familyJob")
      this.#ledger.excuse(
        "noReceiver",
        ({ key, location, sender }) =>
          this.#holderOf(key) === member &&
          sender !== member &&
          (location === undefined || location === sender.name),
      );
    const beganAtMs = this.#cluster.nowMs;
    const isLastHost = isHost && isObject(this.#plan.address) && !this.#hasHost;
    const forOnStopMs = isLastHost ? Math.min(ON_STOP_RESERVE_MS, deadlineMs * 0.9) : 0;
    const hurriesAtMs = beganAtMs + deadlineMs - Math.max(DRAIN_RESERVE_MS, forOnStopMs);
    return () => {
      onLeft();
      if (this.#cluster.nowMs < hurriesAtMs || deadlineMs === AMPLE_DEADLINE_MS) return;
      this.#hasSkippedHandover ||= isHost;
      const excuse = () =>
        this.#ledger.excuse(
          "deadline",
          ({ location }) => isHost || location === undefined || location === member.name,
        );
      excuse();
      // A node withdraws and reports its unconfirmed messages. `stop()` first waits `callMs` for hosts of objects to confirm them.
      const { address } = this.#plan;
      const isOutOfTime = deadlineMs > 0 || this.#cluster.nowMs - beganAtMs > CALL_MS - NEWS_MS;
      // If its goodbye waits behind its own backlog, a former holder still returns messages to it.
      const isGoodbyeLate = [...this.#ledger.unhandled].some(
        ({ location, sender }) => sender === member && location === undefined,
      );
      if (isGoodbyeLate && !isFixed(address))
        this.#ledger.excuse("deadline", ({ sender }) => sender === member);
      // A former holder drops the returns that are still in its outbox when their sender runs out of time (N1).
      if (isOutOfTime && this.#hasMoved)
        this.#ledger.excuse(
          "deadline",
          ({ key, location, sender }) => sender === member && location !== this.#holderOf(key)?.name,
        );
      const withdraws = address === "service" || (isObject(address) && isOutOfTime);
      for (const { exceptions, hasBegun, sender } of this.#ledger.accepted)
        if ((hasBegun && isHost) || (withdraws && sender === member)) exceptions.add("deadline");
      if (isHost) this.#cluster.clock.after(NEWS_MS, excuse);
    };
  }

  /** Sends whose lookups fail may take only half of `outboundBytes`. */
  onLeaseOutageEnds(): void {
    const { unhandled, unhandledBytes } = this.#ledger;
    if (unhandledBytes + unhandled.size * OVERHEAD_BYTES > this.#plan.limits.outboundBytes / 2)
      this.#ledger.excuse("sizeLimit", ({ location, sender }) => location === sender.name);
  }

  onCrashOrSplit(forMs: number): void {
    this.#faultyUntilMs = Math.max(this.#faultyUntilMs, this.#cluster.nowMs + forMs + RECOVERY_MS);
    this.#ledger.excuse("crashOrSplit");
  }

  /** A strict name is free between two holders. So is a family's job whose node has ended, or left last, without handing it over. */
  #isFree(key: string): boolean {
    const { address } = this.#plan;
    const term = this.#terms.get(key);
    if (address === "strictName") return term?.signal.aborted !== false;
    if (address !== "familyJob" || !this.#hasSkippedHandover) return false;
    return term === undefined || term.signal.aborted || this.#cluster.nowMs < term.knownAtMs;
  }

  /** The time that a node needs to return the messages that had no receiver. Its news waits behind them (A2). */
  #returnMs({ name }: NodeInstance): number {
    const returning = [...this.#ledger.unhandled].filter(
      ({ exceptions, location, sender }) =>
        exceptions.has("noReceiver") && sender.name !== name && (location === undefined || location === name),
    );
    return (1_000 * sumOf(returning, ({ bytes }) => bytes)) / this.#plan.bytesPerSecond;
  }

  #holderOf(key: string): NodeInstance | undefined {
    const term = this.#terms.get(key);
    return term?.signal.aborted === false ? term.holder : undefined;
  }

  get #hasHost(): boolean {
    return [...this.#hosts.values()].some((sinceMs) => this.#cluster.nowMs - sinceMs > NEWS_MS);
  }

  /** True if the instances or the link may have been full. */
  get #mayDelayService(): boolean {
    const { bytesPerSecond, concurrency } = this.#plan;
    const { accepted } = this.#ledger;
    return accepted.length > concurrency || sumOf(accepted, ({ bytes }) => bytes) > bytesPerSecond;
  }

  /** The backlog of a singleton's move does not count toward the mailbox. */
  #mayFillMailbox(key: string): boolean {
    const { address, limits } = this.#plan;
    const isMoving =
      isJob(address) && this.#cluster.nowMs + NEWS_MS < (this.#terms.get(key)?.movesUntilMs ?? 0);
    return !isMoving && this.#ledger.unhandled.size > limits.mailbox;
  }

  /** `send` refuses what does not fit. But it cannot refuse a message that comes back, or that waits for a host or instance. */
  get #mayFillOutbox(): boolean {
    const { address, limits } = this.#plan;
    const { unhandled, unhandledBytes } = this.#ledger;
    const isRefused = ["pid", "name", "strictName"].includes(address) || isJob(address);
    return (
      (!isRefused || this.#hasMoved) &&
      unhandledBytes + unhandled.size * OVERHEAD_BYTES > limits.outboundBytes
    );
  }
}
