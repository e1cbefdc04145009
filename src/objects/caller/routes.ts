import type { Cancel } from "../../kernel/clock.ts";
import { CallFailedError, LimitExceededError } from "../../kernel/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { Cluster } from "../cluster.ts";
import { groupOf, TOGETHER_DIFFERS } from "../host-meta.ts";
import { type Answer, CALL, NOT_MINE, type Question } from "../messages.ts";
import { Placement } from "../placement.ts";
import { hasRoom } from "../room.ts";

/** Retry interval after a host replies that it does not own a shard. It covers the loss of the update that names the new owner. */
const AGAIN_MS = 100;
/** Spacing between the random starting points of queue ids, so that the ids of different nodes do not overlap. */
const LINES = 0x10_0000;
/** How often finished and abandoned calls are removed from the queues. */
const SWEEP_MS = 5_000;

/** A call that is being routed to the owner of its object. */
export interface RoutedCall {
  /** Sequence number, set by `Routes`. Calls from one node to one shard start in this order. */
  order?: number;
  /** The host may correct this, because the caller may not know the type's `together` function. */
  shard: number;
  /** How often a host has corrected `shard`. More than once means that the hosts disagree on `together`. */
  corrections?: number;
  readonly question: Question;
  /** True if the caller has given up or already has a reply. */
  isOver(): boolean;
  remainingMs(): number;
  readonly signal: AbortSignal | undefined;
  /** Called when the call is sent. From then on it may have started. */
  sent(): void;
  /** Called when the host sends the call back without starting it. The call is queued again. */
  sentBack(): void;
  answered(answer: Answer, by: Pid): void;
  /** @returns true if the call may be retried */
  failed(error: unknown): boolean;
  /** Fails the call without a retry. */
  fail(error: unknown): void;
}

interface Line {
  /** Calls that are waiting to be sent or resent. */
  waiting: RoutedCall[];
  /** Number of calls in flight to `owner`. No other owner is used until they complete, which keeps calls in order. */
  sent: number;
  owner: Pid | undefined;
  /** The host that replied that it is not the owner. Cleared at the next host update or retry. */
  refused: Pid | undefined;
  /** The id by which the owner knows this queue, and how many sent-back calls have arrived here. See `Refusals`. */
  id: number;
  heard: number;
  /** How many calls the owner says it sent back, and how many ended without a reply. The latter may be among the former. */
  told: number;
  unanswered: number;
}

interface RoutesListener {
  /** Called when no node hosts the type and no call is waiting, so that made-up type names do not leak memory. */
  onUseless(): void;
  /** Called when a call timed out because no node hosts the type. */
  onMissed(): void;
}

/** Routes calls for one object type to the nodes that own the objects. */
export class Routes {
  readonly #cluster: Cluster;
  readonly #type: string;
  readonly #group: string;
  readonly #lines = new Map<number, Line>();
  readonly #unwatch: () => void;
  readonly #placement: Placement;
  #calls = 0;
  #lastId: number;
  #cancelAgain: Cancel | undefined;
  #cancelSweep: Cancel | undefined;
  readonly #listener: RoutesListener;

  constructor(cluster: Cluster, type: string, listener: RoutesListener) {
    this.#cluster = cluster;
    this.#lastId = cluster.random.u32() * LINES;
    this.#listener = listener;
    this.#type = type;
    this.#group = groupOf(type);
    this.#placement = new Placement(type);
    this.#placement.update(cluster.hosts(this.#group));
    this.#unwatch = cluster.watch(this.#group, () => this.#changed());
  }

  /** True if this node knows of any host of the type. */
  get hasHosts(): boolean {
    return this.#cluster.hosts(this.#group).length > 0;
  }

  /** Returns the host that should get calls for a shard. */
  ownerOf(shard: number): Pid | undefined {
    return this.#placement.ownerOf(shard)?.pid;
  }

  /** Reports that a call timed out. @returns true if the reason is that no node hosts the type */
  expired(): boolean {
    if (this.hasHosts) return false;
    this.#listener.onMissed();
    return true;
  }

  submit(call: RoutedCall): void {
    this.#calls += 1;
    call.order = this.#calls;
    const { mailbox } = this.#cluster;
    const waiting = this.#lines.get(call.shard)?.waiting ?? [];
    const hasPlace = hasRoom(
      waiting,
      mailbox,
      (one) => !one.isOver(),
      () => undefined,
    );
    if (call.question[0] === CALL && !hasPlace) {
      call.fail(
        new LimitExceededError("mailbox", mailbox, "Too many calls wait for the owner of the object"),
      );
      return;
    }
    this.#add(call);
    this.#send(call.shard);
  }

  /** Fails all waiting calls and stops sending. */
  close(fail: () => unknown): void {
    this.#unwatch();
    this.#cancelAgain?.();
    this.#cancelSweep?.();
    const lines = [...this.#lines.values()];
    this.#lines.clear();
    for (const { waiting } of lines) for (const call of waiting) call.fail(fail());
  }

  #sweep(): void {
    this.#cancelSweep = undefined;
    for (const [shard, line] of this.#lines) {
      line.waiting = line.waiting.filter((call) => !call.isOver());
      if (line.sent === 0 && line.waiting.length === 0) this.#lines.delete(shard);
    }
    if (this.#lines.size > 0) this.#sweepLater();
    else if (!this.hasHosts) this.#listener.onUseless();
  }

  #sweepLater(): void {
    this.#cancelSweep ??= this.#cluster.clock.after(SWEEP_MS, () => this.#sweep());
  }

  #add(call: RoutedCall): void {
    this.#sweepLater();
    const line = this.#lines.get(call.shard);
    if (line !== undefined) line.waiting.push(call);
    else {
      const waiting = [call];
      this.#lines.set(call.shard, {
        waiting,
        sent: 0,
        owner: undefined,
        refused: undefined,
        id: 0,
        heard: 0,
        told: 0,
        unanswered: 0,
      });
    }
  }

  #changed(): void {
    this.#placement.update(this.#cluster.hosts(this.#group));
    for (const [shard, line] of this.#lines) {
      line.refused = undefined;
      if (line.waiting.length > 0) this.#send(shard);
    }
  }

  #send(shard: number): void {
    const line = this.#lines.get(shard);
    if (line === undefined) return;
    const owner = this.#placement.ownerOf(shard);
    const isReady = line.sent === 0 || line.owner === owner?.pid;
    if (owner !== undefined && isReady && owner.pid !== line.refused && this.#cluster.isUp(owner.node)) {
      if (line.sent === 0) this.#renew(line);
      line.owner = owner.pid;
      const calls = line.waiting.splice(0);
      if (calls.length > 1) calls.sort((one, other) => (one.order ?? 0) - (other.order ?? 0));
      for (const call of calls) if (!call.isOver()) this.#ask(call, line, owner.pid);
    }
    if (line.sent === 0 && line.waiting.every((call) => call.isOver())) this.#lines.delete(shard);
  }

  #ask(call: RoutedCall, line: Line, owner: Pid): void {
    line.sent += 1;
    call.sent();
    const { question, shard } = call;
    const heard = Math.max(line.heard, Math.min(line.told, line.heard + line.unanswered));
    const inLine = question[0] === CALL ? [...question.slice(0, 6), line.id, heard] : question;
    const options = { timeoutMs: call.remainingMs(), signal: call.signal };
    this.#cluster.call(owner, inLine, options).then(
      (answer) => {
        line.sent -= 1;
        const [kind, actual, told] = answer as Answer;
        if (kind === NOT_MINE && question[0] === CALL) line.heard += 1;
        if (kind === NOT_MINE && typeof told === "number") line.told = Math.max(line.told, told);
        if (kind === NOT_MINE) this.#refused(call, line, owner, actual as number);
        else call.answered(answer as Answer, owner);
        if (line.sent === 0) this.#send(shard);
      },
      (error: unknown) => {
        line.sent -= 1;
        if (!(error instanceof CallFailedError)) line.unanswered += 1;
        if (call.failed(error)) {
          line.waiting.push(call);
          this.#sendAgain();
        }
        if (line.sent === 0) this.#send(shard);
      },
    );
  }

  /** Gives the queue a new id. Only safe with no call in flight, or a later call could overtake an earlier one. */
  #renew(line: Line): void {
    this.#lastId += 1;
    line.id = this.#lastId;
    line.heard = 0;
    line.told = 0;
    line.unanswered = 0;
  }

  #refused(call: RoutedCall, line: Line, owner: Pid, shard: number): void {
    if (call.isOver()) return;
    this.#cluster.counts.sentOn += 1;
    call.sentBack();
    if (shard !== call.shard) {
      call.shard = shard;
      this.#add(call);
      call.corrections = (call.corrections ?? 0) + 1;
      if (call.corrections === 1) this.#send(shard);
      else {
        // Retry the call slowly until its timeout: during a deploy, the hosts with the old definition are about to leave.
        this.#cluster.logger.warn({ object: this.#type }, TOGETHER_DIFFERS);
        this.#sendAgain();
      }
      return;
    }
    line.refused = owner;
    line.waiting.push(call);
    this.#sendAgain();
  }

  #sendAgain(): void {
    this.#cancelAgain ??= this.#cluster.clock.after(AGAIN_MS, () => {
      this.#cancelAgain = undefined;
      this.#changed();
      if ([...this.#lines.values()].some(({ refused }) => refused !== undefined)) this.#sendAgain();
    });
  }
}
