import type { Cancel } from "../../kernel/clock.ts";
import { CallFailedError, LimitExceededError } from "../../kernel/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { Cluster } from "../cluster.ts";
import { groupOf, TOGETHER_DIFFERS } from "../host-meta.ts";
import { type Answer, CALL, NOT_MINE, type Question } from "../messages.ts";
import { Placement } from "../placement.ts";
import { hasRoom } from "../room.ts";

/** After a host has said that a shard is not its own, somebody tells who has it. Should that get lost, it is asked again. */
const AGAIN_MS = 100;
/** So many lines of a node can be told apart. */
const LINES = 0x10_0000;
/** How often those are forgotten who wait for an owner no more. */
const SWEEP_MS = 5_000;

/** A call on its way to whoever owns its object. */
export interface RoutedCall {
  /** Set by `Routes`: calls of one node to one shard begin in this order. */
  order?: number;
  /** May turn out to be another, where only the host knows which keys live together. */
  shard: number;
  /** How often a host has said that it is in another shard. More than once: the hosts disagree on `together`. */
  corrections?: number;
  readonly question: Question;
  /** Its caller has given up, or has an answer. */
  isOver(): boolean;
  remainingMs(): number;
  readonly signal: AbortSignal | undefined;
  /** It was sent, so that it may have begun. */
  sent(): void;
  /** It has not begun where it was sent, and waits again. */
  sentBack(): void;
  answered(answer: Answer, by: Pid): void;
  /** @returns whether it may be sent once more */
  failed(error: unknown): boolean;
  /** It will not be sent any more. */
  fail(error: unknown): void;
}

interface Line {
  /** Not sent, or to be sent again. */
  waiting: RoutedCall[];
  /** How many are under way to `owner`: until they are back no other one is asked, so that calls stay in order. */
  sent: number;
  owner: Pid | undefined;
  /** Has said that it is not the owner, and nothing since. */
  refused: Pid | undefined;
  /** What the owner knows the line by, and how many calls have come back from it: see `Refusals`. */
  id: number;
  heard: number;
  /** How many the owner says that it has sent back, and how many calls ended without an answer: these may be among them. */
  told: number;
  unanswered: number;
}

interface RoutesListener {
  /** Nobody hosts the type, and nobody waits: whoever made up its name is not to be remembered for ever. */
  onUseless(): void;
  /** A call has waited in vain, for nobody hosts the type. */
  onMissed(): void;
}

/** Brings calls to the nodes that own the objects of one type. */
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

  /** Whether any node runs objects of the type, as far as this one knows. */
  get hasHosts(): boolean {
    return this.#cluster.hosts(this.#group).length > 0;
  }

  /** Whom to ask for the objects of a shard. */
  ownerOf(shard: number): Pid | undefined {
    return this.#placement.ownerOf(shard)?.pid;
  }

  /** The time of a call is up. @returns whether that is because no node hosts the type */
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

  /** Who waits is told so, and nothing is sent any more. */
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

  /** Only when no call is under way, or a later one could get ahead of it. */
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
        // It is retried slowly until its timeout: during a deploy, the hosts with the old definition are about to leave.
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
