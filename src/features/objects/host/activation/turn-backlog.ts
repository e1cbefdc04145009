import { monotonicNow } from "../../../../kernel/time/clock.ts";
import { LoadShedder } from "../../../../runtime/overload/load-shedder.ts";
import { SWEEP_MS } from "../../../../runtime/processes/mailbox.ts";
import type { Cluster } from "../../cluster.ts";
import { FULL, type HostReply } from "../../messages.ts";
import { isForOnStop, type Turn } from "../../turn.ts";
import type { TurnQueue } from "../../turn-queue.ts";
import { OnStopPriority } from "./on-stop-priority.ts";
import { SEND_BACKLOG } from "./warnings.ts";

/** Sends do not expire, so those that wait for long must leave memory for other objects. Returns a refusal if they would not. */
export function refusalOfLateSends({ core }: Cluster): HostReply | undefined {
  const { inbound } = core.memory;
  return inbound.hasRoom(0, 1 / 2) ? undefined : [FULL, "inboundBytes", inbound.bytes];
}

/** Returns the refusal for a call that cannot finish before its timeout. */
export function timeoutRefusal({ caller }: Pick<Turn, "caller">): HostReply {
  return [FULL, "timeoutMs", Math.ceil(caller?.timeoutMs ?? 0)];
}

interface QueueOwner {
  readonly turns: TurnQueue;
  readonly isQuiet: boolean;
  readonly saver: { readonly waiting: number };
  backlog: TurnBacklog | undefined;
  warn(message: string, error: unknown): void;
}

/** Returns the refusal if a call cannot be queued. If it returns undefined, the caller must queue the call. */
export function refusalOf(call: Turn, owner: QueueOwner, cluster: Cluster): HostReply | undefined {
  const saving = owner.saver.waiting;
  if (!owner.isQuiet || saving >= cluster.core.limits.mailbox)
    owner.backlog ??= new TurnBacklog(cluster, owner);
  return owner.backlog?.refusalOf(call, saving);
}

/** Removes and returns the first entry of a non-empty queue. Undefined if that entry is refused or its caller has given up. */
export function nextTurn(
  { backlog, turns }: QueueOwner,
  { core }: Cluster,
  staysForBacklog = false,
): Turn | undefined {
  backlog?.onStopPriority?.reorder(staysForBacklog);
  const turn = turns.shift() as Turn;
  const mayBegin = backlog?.mayBegin(turn) ?? turn.isAwaited();
  if (turn.caller === undefined) return mayBegin ? turn : undefined;
  if (mayBegin && core.runQueue.mayBegin(turn.caller)) return turn;
  core.runQueue.skipped(turn.caller);
  turn.refuse(timeoutRefusal(turn));
  return undefined;
}

/** Applies mailbox limits and load shedding to the call queue of one object. It exists only while calls have to wait. */
export class TurnBacklog {
  /** Created when an `onStop` first has to wait in the queue. */
  onStopPriority: OnStopPriority | undefined;
  readonly #cluster: Cluster;
  readonly #now: () => number;
  readonly #turns: TurnQueue;
  readonly #owner: QueueOwner;
  readonly #shedder = new LoadShedder();
  #isUsed = true;

  constructor(cluster: Cluster, owner: QueueOwner) {
    this.#cluster = cluster;
    this.#now = () => monotonicNow(cluster.core.clock);
    this.#turns = owner.turns;
    this.#owner = owner;
    this.#sweepLater();
  }

  /** @param saving the number of calls that have run and are waiting for a save */
  refusalOf(turn: Turn, saving: number): HostReply | undefined {
    const turns = this.#turns;
    this.#isUsed = true;
    let refusal = this.#limitReached(turn, saving);
    // Callers mostly time out in arrival order, so scan for expired calls only if the first one has expired.
    if (refusal !== undefined && turns.first?.isAwaited() === false) {
      this.#removeExpired();
      refusal = this.#limitReached(turn, saving);
    }
    if (refusal !== undefined) return refusal;
    if (turns.length === 0) this.#shedder.filled(this.#now());
    // The shedder's estimate does not hold for a call that can overtake sends.
    const mayOvertake = isForOnStop(turn) && turns.some(({ isSend }) => isSend);
    if (mayOvertake) {
      this.onStopPriority ??= new OnStopPriority(this.#cluster.core, turns);
      this.onStopPriority.add(turn);
    } else if (turn.caller !== undefined && !this.#shedder.admits(turn.caller, this.#now(), turns.length, 0))
      return timeoutRefusal(turn);
    return undefined;
  }

  /** True if a call that was just dequeued is still awaited and has enough time left. */
  mayBegin(turn: Turn): boolean {
    const { caller } = turn;
    const nowMs = this.#now();
    const mayBegin =
      !this.#isExpired(turn, nowMs) &&
      (caller === undefined || this.#shedder.mayBegin(caller, nowMs, 1, this.#turns.length));
    if (mayBegin) this.#shedder.started(nowMs, 1, 1);
    if (this.#turns.length === 0) this.#shedder.emptied(nowMs);
    return mayBegin;
  }

  #limitReached({ bytes = 0, renewalMs }: Turn, saving: number): HostReply | undefined {
    const { limits, memory } = this.#cluster.core;
    const turns = this.#turns;
    if (turns.length + saving >= limits.mailbox) return [FULL, "mailbox", limits.mailbox];
    if (turns.bytes > 0 && turns.bytes + bytes > memory.mailbox.bytes)
      return [FULL, "mailboxBytes", memory.mailbox.bytes];
    if (renewalMs === undefined) return undefined;
    const waitedMs = this.#waitedMs(turns.find(({ caller }) => caller !== undefined));
    return waitedMs > renewalMs ? refusalOfLateSends(this.#cluster) : undefined;
  }

  #waitedMs(turn: Turn | undefined): number {
    const caller = turn?.caller;
    return caller === undefined ? 0 : caller.timeoutMs - (caller.expiresAtMs - this.#now());
  }

  /** Sends do not expire, so load shedding neither refuses nor reports them. */
  #warnOfLateSends(): void {
    const turns = this.#turns;
    const waitedMs = Math.floor(this.#waitedMs(turns.find(({ isSend }) => isSend)));
    if (waitedMs < this.#cluster.core.limits.callMs) return;
    // A burst that has ended and delays no call is harmless.
    if (!this.#isUsed && !turns.some(({ caller, isSend }) => !isSend && caller !== undefined)) return;
    this.#owner.warn(SEND_BACKLOG, `The oldest has waited ${waitedMs} ms in a queue of ${turns.length}.`);
  }

  #isExpired(turn: Turn, nowMs: number): boolean {
    if (turn.isAwaited()) return false;
    if (turn.caller !== undefined) this.#shedder.expired(turn.caller, nowMs);
    return true;
  }

  #removeExpired(): void {
    if (this.#turns.length === 0) return;
    const nowMs = this.#now();
    for (const turn of this.#turns.takeAll()) {
      if (turn.caller !== undefined && this.#isExpired(turn, nowMs)) {
        this.#cluster.core.runQueue.skipped(turn.caller);
        turn.refuse(timeoutRefusal(turn));
      } else this.#turns.push(turn);
    }
    if (this.#turns.length === 0) this.#shedder.emptied(nowMs);
  }

  #sweepLater(): void {
    const sweep = (): void => {
      this.#warnOfLateSends();
      this.#removeExpired();
      if (
        this.#turns.some(({ caller }) => caller !== undefined) ||
        this.#isUsed ||
        this.#shedder.isOverloadedAt(this.#now())
      )
        this.#sweepLater();
      else this.#owner.backlog = undefined;
      this.#isUsed = false;
    };
    this.#cluster.core.clock.after(SWEEP_MS, sweep, () =>
      this.#turns.length > 0 ? Number.POSITIVE_INFINITY : 0,
    );
  }
}
