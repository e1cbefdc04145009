import { evictOldest } from "../../../kernel/collections/evict-oldest.ts";
import { OldGeneration } from "../../../kernel/memory/process-memory.ts";
import { monotonicMs } from "../clock-and-random.ts";
import type { Frame } from "../protocol/messages.ts";
import type { ChannelLimits } from "./limits.ts";

const SECOND_MS = 1_000;

/** The sizes of `limits.largeBytesPerSecond`, in which 256 KiB take about 1 ms to read and validate. */
const LARGE = {
  bytesPerMs: 256 * 1024,
  freeBytes: 16 * 1024,
  /** So few values are quick to validate, even if each of them is invalid. */
  freeValues: 200,
  valueBytes: 32,
  /** A schema describes every issue, which takes far longer than to accept a value. */
  invalidValueBytes: 1_024,
  sentFrameBytes: 256,
  /** A connection always gets at least one such part of the limit. */
  parts: 100,
  burstMs: 10_000,
  maxDebtMs: 120_000,
} as const;

/**
 * Some schema libraries block the node while they describe each issue of an input. A connection gets this share of the time for that,
 * which is too little to move the 99th percentile of the others' latency. The measured time may include waits, so it has a maximum.
 */
const INVALID = { share: 1 / 200, maxValueMs: 0.01, burstMs: 30_000, maxDebtMs: 300_000 } as const;

/** The node is busy once frames take half of its time. Only then do connections wait for using more than their share. */
const TIME = { nodeShare: 0.5, nodeBurstMs: 500, burstMs: 1_000, maxDebtMs: 5_000, retryMs: 50 } as const;

/** Frames that start no work, and so never wait: refusals, heartbeats and pings. Only closing limits them. */
const EXCESS = {
  minPerSecond: 1_000,
  burstMs: 10_000,
  /** The burst of a connection that follows a flood. Another guest's burst of 3,000 small events still fits. */
  mediumBurstMs: 2_500,
  /** The burst while its account waits for admissions. */
  shortBurstMs: 200,
  frameMs: 0.02,
  /** Each frame counts so many times if its connection takes others' time, or has just sent a large frame that can never work. */
  factor: 20,
} as const;

/**
 * From the second flood in a short time, a user's connections wait for their admission while that user keeps the node busy or owes
 * for large frames. That wait is short, because it hits all guests behind a proxy. The longer one hits only the client that floods
 * again: it is not told of its close for `holdShare` of the debt.
 */
const FLOODS = {
  eachMs: 20_000,
  burstMs: 30_000,
  maxDebtMs: 60_000,
  admissionMs: 1_000,
  holdShare: 0.2,
} as const;
const RENEWAL_BURST_MS = 3_000;
const MAX_USER_ACCOUNTS = 10_000;
/** V8 gives up from 80 % on. */
const HEAP = { shortFraction: 0.7, readEveryMs: 100 } as const;

/** The use of a rate, as the monotonic time at which it is paid off. */
type Debt = number;

const owedMs = (debt: Debt | undefined, nowMs: number): number => Math.max(0, (debt ?? 0) - nowMs);

function charged(debt: Debt, ms: number, nowMs: number, maxMs = Number.POSITIVE_INFINITY): Debt {
  return nowMs + Math.max(0, Math.min(owedMs(debt, nowMs) + ms, maxMs));
}

/** What reconnecting must not clear. All guests may share an account, so its debts count only after it has harmed others. */
interface UserAccount {
  floods: Debt;
  /** Like `NodeBudget.time`, for this account alone. */
  time: Debt;
  /** What its connections owed for large frames when they were closed for flooding. Its next connections start with that. */
  large: Debt;
  /** The time to read the rest of oversized frames, with the share and burst of `INVALID`. */
  discarded: Debt;
}

/** Guests have one id, and clients behind a proxy have one address. Only those who share both share an account. */
export function accountOf(userId: string, address = ""): string {
  return `${address} ${userId}`;
}

/** The open connections of a node. */
interface Population {
  readonly connectionCount: number;
  readonly userCount: number;
  connectionsOf(userId: string): { readonly size: number };
}

/** What a frame is charged for. */
export interface FrameSize {
  readonly bytes: number;
  /** The number of JSON values. */
  readonly values: number;
  readonly isJoin: boolean;
}

/** The part of the budgets that all connections of one application share. */
export class NodeBudget {
  readonly limits: ChannelLimits;
  readonly population: Population;
  time: Debt = 0;
  /** The size of the frames that wait in all frame queues. */
  queuedBytes = 0;
  /** Each connection counts itself in `served` once per round, when it is sent a frame. A round lasts at least a second. */
  round = 0;
  served = 0;
  #servedBefore = 0;
  #roundEndsAtMs = 0;
  /** Only users that have flooded or sent large frames, the most recent last. */
  readonly #accounts = new Map<string, UserAccount>();
  readonly #oldGeneration = new OldGeneration();
  #heap = { isShort: false, readAtMs: Number.NEGATIVE_INFINITY };

  constructor(limits: ChannelLimits, population: Population) {
    this.limits = limits;
    this.population = population;
  }

  /** The time in which one connection may send so many large bytes. Idle connections need no share. */
  largeMs(bytes: number, nowMs: number): number {
    if (nowMs >= this.#roundEndsAtMs) {
      this.#servedBefore = Math.min(this.served, this.population.connectionCount);
      this.served = 0;
      this.round += 1;
      this.#roundEndsAtMs = nowMs + SECOND_MS;
    }
    const parts = Math.min(LARGE.parts, Math.max(1, this.served, this.#servedBefore));
    return (bytes * parts * SECOND_MS) / this.limits.largeBytesPerSecond;
  }

  /** The time until an account no longer keeps the node busy. */
  busyMs(name: string, nowMs: number): number {
    return Math.max(0, owedMs(this.#accounts.get(name)?.time, nowMs) - TIME.nodeBurstMs);
  }

  /** Returns the account, if one of its connections was recently closed for flooding. */
  flooder(name: string, nowMs: number): UserAccount | undefined {
    const account = this.#accounts.get(name);
    return owedMs(account?.floods, nowMs) > 0 ? account : undefined;
  }

  /** Counts processor time, if the account is open. */
  spend(name: string, ms: number, nowMs: number): void {
    const account = this.#accounts.get(name);
    if (account !== undefined)
      account.time = charged(account.time, ms / TIME.nodeShare, nowMs, LARGE.burstMs);
  }

  open(name: string): UserAccount {
    const account = this.#accounts.get(name) ?? { floods: 0, time: 0, large: 0, discarded: 0 };
    this.#accounts.delete(name);
    this.#accounts.set(name, account);
    evictOldest(this.#accounts, MAX_USER_ACCOUNTS);
    return account;
  }

  /** Slows down a loop of floods and reconnects. It refuses nobody, because all guests may have this id. */
  admissionDelayMs(account: string): number {
    const nowMs = monotonicMs();
    const { floods, large } = this.#accounts.get(account) ?? {};
    if (owedMs(floods, nowMs) <= FLOODS.burstMs) return 0;
    const debtMs = owedMs(large, nowMs) - LARGE.burstMs;
    return Math.min(FLOODS.admissionMs, Math.max(debtMs, this.busyMs(account, nowMs)));
  }

  isMemoryShort(nowMs: number): boolean {
    if (nowMs - this.#heap.readAtMs >= HEAP.readEveryMs) {
      const { limitBytes, usedBytes, youngBytes } = this.#oldGeneration.read();
      const isShort = usedBytes + youngBytes > HEAP.shortFraction * limitBytes;
      this.#heap = { isShort, readAtMs: nowMs };
    }
    return this.#heap.isShort;
  }
}

/** Decides when the frames of one connection may start. */
export class ConnectionBudget {
  readonly node: NodeBudget;
  readonly #userId: string;
  readonly #account: string;
  readonly #openedAfterFlood: boolean;
  #events: Debt = 0;
  #bytes: Debt = 0;
  #large: Debt = 0;
  /** The time that invalid inputs took. It holds back only frames with many values. */
  #invalid: Debt = 0;
  #joins: Debt = 0;
  #time: Debt = 0;
  #excess: Debt = 0;
  #renewals: Debt = 0;
  #round = -1;
  /** What was sent to this client alone since its last join. */
  #sentBytes = 0;
  #joinedAtMs = 0;
  #invalidUntilMs = 0;

  constructor(node: NodeBudget, userId: string, address?: string) {
    this.node = node;
    this.#userId = userId;
    this.#account = accountOf(userId, address);
    const nowMs = monotonicMs();
    const flooder = node.flooder(this.#account, nowMs);
    this.#openedAfterFlood = flooder !== undefined;
    // At most the burst, so that another guest's first large frame starts at once.
    this.#large = charged(0, owedMs(flooder?.large, nowMs), nowMs, LARGE.burstMs);
  }

  /** True while the account owes for a flood from before this connection. It keeps its rates, but gets smaller bursts. */
  get followsFlood(): boolean {
    return this.#openedAfterFlood && this.node.flooder(this.#account, monotonicMs()) !== undefined;
  }

  /** The wait of a frame behind so many others, by `eventsPerSecond` alone. */
  turnMs(ahead: number, nowMs: number): number {
    return owedMs(this.#events, nowMs) + (ahead + 1) * this.#eventMs - SECOND_MS;
  }

  /** Returns how long the frame must wait at least, or 0 if it may start. */
  waitMs({ bytes, isJoin, values }: FrameSize, nowMs: number): number {
    const isLarge = bytes > LARGE.freeBytes || values > LARGE.freeValues;
    return Math.max(
      0,
      this.turnMs(0, nowMs),
      owedMs(this.#bytes, nowMs) - SECOND_MS,
      isLarge ? owedMs(this.#large, nowMs) - LARGE.burstMs : 0,
      isLarge ? this.node.busyMs(this.#account, nowMs) : 0,
      values > LARGE.freeValues ? owedMs(this.#invalid, nowMs) - INVALID.burstMs : 0,
      isJoin ? owedMs(this.#joins, nowMs) - LARGE.burstMs : 0,
      this.#takesOthersTime(nowMs) || ((isLarge || isJoin) && this.#takesOthersMemory(nowMs))
        ? TIME.retryMs
        : 0,
    );
  }

  /** Charges a frame that starts. */
  take({ bytes, isJoin, values }: FrameSize, nowMs: number): void {
    this.#events = charged(this.#events, this.#eventMs, nowMs);
    this.#bytes = charged(this.#bytes, (bytes * SECOND_MS) / this.node.limits.bytesPerSecond, nowMs);
    this.#large = this.#chargedLarge(this.#large, bytes + values * LARGE.valueBytes - LARGE.freeBytes, nowMs);
    if (!isJoin) return;
    // A join costs what it makes the server send: presences, a replay or a value. That is known only at the next one.
    const seconds = Math.max(1, (nowMs - this.#joinedAtMs) / SECOND_MS);
    this.#joins = this.#chargedLarge(this.#joins, this.#sentBytes / seconds, nowMs);
    this.#sentBytes = 0;
    this.#joinedAtMs = nowMs;
  }

  /** Takes back the event of a frame that started no work, so that refused joins do not delay the topics that work. */
  refund(nowMs: number): void {
    this.#events = charged(this.#events, -this.#eventMs, nowMs);
  }

  /** Charges processor time. Users have equal shares, and so have the connections of one user. */
  spend(ms: number, startMs: number): void {
    const { population } = this.node;
    const parts = Math.max(1, population.userCount * population.connectionsOf(this.#userId).size);
    this.#time = charged(this.#time, ms * parts, startMs, TIME.maxDebtMs);
    this.node.time = charged(this.node.time, ms / TIME.nodeShare, startMs, TIME.maxDebtMs);
    this.node.spend(this.#account, ms, startMs);
  }

  /** Returns false if the client sends so much in vain that it must be closed. */
  takeExcess(frames: number, nowMs: number): boolean {
    const perSecond = Math.max(EXCESS.minPerSecond, this.node.limits.eventsPerSecond);
    const factor = nowMs < this.#invalidUntilMs || this.#takesOthersTime(nowMs) ? EXCESS.factor : 1;
    this.spend(frames * EXCESS.frameMs, nowMs);
    this.#excess = charged(this.#excess, (frames * factor * SECOND_MS) / perSecond, nowMs);
    const debtMs = owedMs(this.#excess, nowMs);
    if (debtMs <= EXCESS.shortBurstMs) return true;
    const burstMs = this.followsFlood ? EXCESS.mediumBurstMs : EXCESS.burstMs;
    return debtMs <= burstMs && this.node.admissionDelayMs(this.#account) === 0;
  }

  /** Returns false if the account has had too much read in vain. Its client then waits `closeMs` for the end of the connection. */
  takeDiscarded(bytes: number): boolean {
    const nowMs = monotonicMs();
    const account = this.node.open(this.#account);
    if (owedMs(account.discarded, nowMs) > INVALID.burstMs) return false;
    account.discarded = charged(account.discarded, bytes / LARGE.bytesPerMs / INVALID.share, nowMs);
    return true;
  }

  /** A renewal runs `connect` and every `join`. It must not wait behind events, so it has a budget of its own. */
  takeRenewal(channels: number): boolean {
    const nowMs = monotonicMs();
    if (owedMs(this.#renewals, nowMs) > RENEWAL_BURST_MS) return false;
    this.#renewals = charged(this.#renewals, Math.min(SECOND_MS, (1 + channels) * this.#eventMs), nowMs);
    return true;
  }

  onSent(frame: Frame): void {
    // A Buffer is a broadcast, which this client did not cause.
    if (typeof frame === "string") this.#sentBytes += frame.length + LARGE.sentFrameBytes;
    if (this.#round === this.node.round) return;
    this.#round = this.node.round;
    this.node.served += 1;
  }

  /** @param ms at least the time of the validation, which may have run later than the frame began, or on another node */
  onInvalid(frameBytes: number, values: number, ms: number): void {
    const nowMs = monotonicMs();
    if (frameBytes > LARGE.freeBytes) this.#invalidUntilMs = nowMs + EXCESS.burstMs;
    const bytes = (values - LARGE.freeValues) * LARGE.invalidValueBytes;
    if (bytes <= 0) return;
    this.#large = this.#chargedLarge(this.#large, bytes, nowMs);
    const debtMs = Math.min(ms, values * INVALID.maxValueMs) / INVALID.share;
    this.#invalid = charged(this.#invalid, debtMs, nowMs, INVALID.maxDebtMs);
    // From now on the account's processor time counts, so that many connections cannot take all of the node's.
    this.node.open(this.#account);
  }

  /** How long a client that floods now is left waiting for its close. It is 0 for an account's first flood. */
  holdMs(): number {
    const nowMs = monotonicMs();
    return owedMs(this.node.flooder(this.#account, nowMs)?.floods, nowMs) * FLOODS.holdShare;
  }

  onClosed(wasFlooding: boolean): void {
    const nowMs = monotonicMs();
    if (!wasFlooding && owedMs(this.#large, nowMs) === 0) return;
    const account = this.node.open(this.#account);
    if (!wasFlooding) return;
    account.floods = charged(account.floods, FLOODS.eachMs, nowMs, FLOODS.maxDebtMs);
    account.large = charged(account.large, owedMs(this.#large, nowMs), nowMs, FLOODS.maxDebtMs);
  }

  get #eventMs(): number {
    return SECOND_MS / this.node.limits.eventsPerSecond;
  }

  #chargedLarge(debt: Debt, bytes: number, nowMs: number): Debt {
    return bytes > 0 ? charged(debt, this.node.largeMs(bytes, nowMs), nowMs, LARGE.maxDebtMs) : debt;
  }

  #takesOthersTime(nowMs: number): boolean {
    return owedMs(this.#time, nowMs) > TIME.burstMs && owedMs(this.node.time, nowMs) > TIME.nodeBurstMs;
  }

  /** Joins and large events stay in memory, and parsed JSON can take twenty times the size of its text. */
  #takesOthersMemory(nowMs: number): boolean {
    const { population } = this.node;
    const own = population.connectionsOf(this.#userId).size;
    return own > Math.max(10, population.connectionCount / 10) && this.node.isMemoryShort(nowMs);
  }
}
