import { SHARD_SCOPE } from "../../global/table-limits.ts";
import type { Notice } from "../../global/types.ts";
import { type Cancel, monotonicNow, pause } from "../../kernel/clock.ts";
import { LimitExceededError, messageOf } from "../../kernel/errors.ts";
import type { Pid } from "../../kernel/ids.ts";
import type { ImmediateResolver } from "../../resolve/resolvers.ts";
import type { Process } from "../../runtime/types.ts";
import type { Cluster, ShardLease, ShardLeases, ShardNames } from "../cluster.ts";
import { hasRoom } from "../room.ts";
import type { StopReason } from "../types.ts";

/** The names that say who owns which shard stand apart from those of users. */
const UNREGISTER_RETRY_MS = 100;
/** After hosts have come or gone, shards stay where they are for so long: more may change, and each move costs a pause. */
const STEADY_MS = 5_000;
/** How many shards a node gives away at once. */
const MOVES = 16;
/** A move that takes longer, because its store does not answer, makes way for the next. */
const MOVE_MS = 1_000;
/** A move that still waits for users' code after this long makes way for two: it costs nothing, and all shards may be like it. */
const BUSY_MS = 100;

/** After a network split both sides own a shard. Whoever had it first goes on, and the other one is told. */
const keepFirst: ImmediateResolver = ({ contenders: [first] }) =>
  first === undefined ? { keep: "none", notify: true } : { keep: first.pid, losers: "notify" };

interface ShardScope {
  readonly names: ShardNames;
  readonly strictNames: ShardLeases;
}

interface Held {
  readonly phase: "held" | "closing";
  readonly lease: ShardLease | undefined;
}
/** Something that is to be done in a shard when this node has it. */
export interface Wanting {
  /** Whether anybody still waits for it. */
  isAwaited(): boolean;
  tell(isOwned: boolean): void;
}
interface Asked {
  readonly phase: "asked";
  readonly over: AbortController;
  /** Calls that have come for it, in order. */
  readonly waiting: Wanting[];
  readonly sinceMs: number;
}

export interface OwnershipOptions {
  readonly cluster: Cluster;
  readonly type: string;
  readonly strict: boolean;
  readonly process: Process;
  /** Other shards are owned than before. */
  onChanged(): void;
  /**
   * It is about to give the shard up. Resolves when nothing of it runs here any more. Never rejects.
   *
   * @param winner who has it already: both owned it for a while, and `winner` has not heard what was done here
   */
  close(shard: number, why: StopReason, isVoluntary: boolean, winner: Pid | undefined): Promise<void>;
  /** Whether a call or hook of an object in the shard is running. */
  isBusy(shard: number): boolean;
  /** It has given the shard up, and may ask for it again. */
  onReleased(shard: number): void;
  /** Its lease has ended, or another node has its name. */
  onLost(shard: number, wasLeased: boolean): void;
}

/**
 * Which shards one node owns. It takes one when the first call for it comes, if it should have it, and gives away what another
 * should have. Who should have a shard only says who tries: the names decide.
 */
export class Ownership {
  readonly #options: OwnershipOptions;
  readonly #shards = new Map<number, Asked | Held>();
  readonly #over = new AbortController();
  #scope: Promise<ShardScope> | undefined;
  /** Those that this node should own. */
  #assigned: ReadonlySet<number> = new Set();
  #assignedAtMs = Number.NEGATIVE_INFINITY;
  #moves = 0;
  /** How many more than `MOVES` may be under way. */
  #extraMoves = 0;
  #cancelLook: Cancel | undefined;
  #onEmpty: (() => void) | undefined;
  #why: StopReason = "moved";

  constructor(options: OwnershipOptions) {
    this.#options = options;
    // Whoever asks for a shard is told what is wrong.
    this.#names().catch(() => undefined);
  }

  /**
   * Tells whether this node has it, as soon as that is known. Who asks first is told first.
   *
   * @returns false: too many wait for the shard, and this one will not be told
   */
  want(shard: number, wanting: Wanting): boolean {
    const held = this.#shards.get(shard);
    if (held?.phase === "asked") {
      const { mailbox } = this.#options.cluster;
      const isAwaited = (one: Wanting): boolean => one.isAwaited();
      if (!hasRoom(held.waiting, mailbox, isAwaited, (one) => one.tell(false))) return false;
      held.waiting.push(wanting);
    } else if (held !== undefined || !this.#assigned.has(shard)) wanting.tell(held?.phase === "held");
    else void this.#ask(shard, wanting);
    return true;
  }

  /** Whether a call may begin now: for strict objects the clock is asked, and not a timer. */
  owns(shard: number): boolean {
    const held = this.#shards.get(shard);
    return held !== undefined && held.phase !== "asked" && held.lease?.isHeld() !== false;
  }

  isClosing(shard: number): boolean {
    return this.#shards.get(shard)?.phase === "closing";
  }

  tokenOf(shard: number): bigint | undefined {
    const held = this.#shards.get(shard);
    return held === undefined || held.phase === "asked" ? undefined : held.lease?.token;
  }

  get owned(): readonly number[] {
    return [...this.#shards].flatMap(([shard, { phase }]) => (phase === "asked" ? [] : [shard]));
  }

  /** Shards that are asked for, and how long the first has been. */
  get awaited(): { readonly shards: number; readonly forMs: number } {
    const since = [...this.#shards.values()].flatMap((held) => (held.phase === "asked" ? held.sinceMs : []));
    const nowMs = this.#nowMs;
    return { shards: since.length, forMs: since.reduce((most, atMs) => Math.max(most, nowMs - atMs), 0) };
  }

  get assigned(): ReadonlySet<number> {
    return this.#assigned;
  }

  assign(shards: ReadonlySet<number>): void {
    this.#assigned = shards;
    this.#assignedAtMs = this.#nowMs;
    this.#look();
  }

  /** Gives everything away. Resolves when nothing is left. */
  async leave(why: StopReason): Promise<void> {
    this.#why = why;
    this.#over.abort();
    this.#assigned = new Set();
    const empty = new Promise<void>((resolve) => {
      this.#onEmpty = resolve;
    });
    this.#look();
    await empty;
  }

  /** What the process that holds the names is told. */
  noticed(notice: Notice): void {
    if (notice.kind === "draining" || notice.scope !== SHARD_SCOPE) return;
    const shard = Number(notice.name.slice(this.#options.type.length + 1));
    const winner = notice.kind === "nameClash" ? notice.winner : undefined;
    const held = this.#shards.get(shard);
    // Another node may run its objects by now: what still finishes here is to stop.
    if (held !== undefined && held.phase !== "asked") this.#options.onLost(shard, held.lease !== undefined);
    void this.#close(shard, false, winner);
  }

  get #nowMs(): number {
    return monotonicNow(this.#options.cluster.clock);
  }

  #look(): void {
    this.#act();
    if (this.#over.signal.aborted && this.#shards.size === 0) this.#onEmpty?.();
  }

  /** Gives away what is another's. */
  #act(): void {
    const steadyInMs = this.#over.signal.aborted ? 0 : this.#assignedAtMs + STEADY_MS - this.#nowMs;
    let isLate = false;
    for (const [shard, held] of this.#shards) {
      if (this.#assigned.has(shard)) continue;
      if (held.phase === "asked") held.over.abort();
      else if (held.phase === "held" && steadyInMs > 0) isLate = true;
      else if (held.phase === "held" && this.#moves < MOVES + this.#extraMoves) void this.#close(shard, true);
    }
    this.#cancelLook?.();
    this.#cancelLook = undefined;
    if (isLate) this.#cancelLook = this.#options.cluster.clock.after(steadyInMs, () => this.#look());
  }

  /** Stands in line for a shard until it has it, or should not have it any more. Never rejects. */
  async #ask(shard: number, wanting: Wanting): Promise<void> {
    const { cluster, process, strict } = this.#options;
    const over = new AbortController();
    const waiting = [wanting];
    this.#shards.set(shard, { phase: "asked", over, waiting, sinceMs: this.#nowMs });
    const wait = { wait: true, timeoutMs: Number.POSITIVE_INFINITY, signal: over.signal } as const;
    try {
      const { names, strictNames } = await this.#names();
      const lease = strict
        ? await strictNames.register(this.#nameOf(shard), process, { ...wait, onLost: "notify" })
        : undefined;
      if (!strict) await names.register(this.#nameOf(shard), process, wait);
      this.#shards.set(shard, { phase: "held", lease });
      this.#options.onChanged();
    } catch (error) {
      this.#shards.delete(shard);
      if (!over.signal.aborted) {
        const { type } = this.#options;
        cluster.logger.warn({ object: type, shard, error: messageOf(error) }, NOT_TAKEN);
      }
    }
    const isOwned = this.#shards.has(shard);
    for (const one of waiting) one.tell(isOwned);
    // Meanwhile it may have become another's to have, or have been lost.
    this.#look();
  }

  async #close(shard: number, isMine: boolean, winner?: Pid): Promise<void> {
    const held = this.#shards.get(shard);
    if (held?.phase !== "held") return;
    this.#moves += 1;
    let isCounted = true;
    const makeWay = (): void => {
      if (isCounted) this.#moves -= 1;
      isCounted = false;
      this.#look();
    };
    const { clock } = this.#options.cluster;
    let isBusy = false;
    let cancel = clock.after(BUSY_MS, () => {
      isBusy = this.#options.isBusy(shard);
      if (isBusy) this.#extraMoves += 1;
      cancel = clock.after(isBusy ? 0 : MOVE_MS - BUSY_MS, makeWay);
    });
    this.#shards.set(shard, { phase: "closing", lease: held.lease });
    await this.#options.close(shard, this.#why, isMine, winner);
    if (isBusy) this.#extraMoves -= 1;
    try {
      if (held.lease !== undefined) await held.lease.release();
      else if (isMine) await this.#unregister(shard);
    } catch {
      // The node has stopped, and the name is free with it.
    }
    this.#shards.delete(shard);
    this.#options.onReleased(shard);
    this.#options.onChanged();
    cancel();
    // Idle objects wait for nothing: all shards would go in one turn of the event loop, in which no call and no probe is answered.
    clock.endOfTurn(makeWay);
  }

  /** An overloaded node may refuse this. It is retried, because the next owner waits for the name without a timeout. */
  async #unregister(shard: number): Promise<void> {
    const { cluster, process } = this.#options;
    while (!process.signal.aborted) {
      try {
        await (await this.#names()).names.unregister(this.#nameOf(shard), { pid: process });
        return;
      } catch (error) {
        if (!(error instanceof LimitExceededError)) throw error;
        await pause(cluster.clock, UNREGISTER_RETRY_MS, process.signal);
      }
    }
  }

  /** Opened again if that has failed: a node that stands still can hold it up. */
  #names(): Promise<ShardScope> {
    this.#scope ??= this.#options.cluster
      .scope(SHARD_SCOPE, { resolve: keepFirst })
      .catch((error: unknown) => {
        this.#scope = undefined;
        throw error;
      });
    return this.#scope;
  }

  #nameOf(shard: number): string {
    return `${this.#options.type}/${shard}`;
  }
}

const NOT_TAKEN =
  "This node could not take over a part of an object type. It tries again with the next call.";
