import type { Notice } from "../../../../global/types.ts";
import { BusClosedError, LimitExceededError, messageOf } from "../../../../kernel/errors/errors.ts";
import type { Pid } from "../../../../kernel/ids.ts";
import { asInternal, SHARD_SCOPE } from "../../../../kernel/internal-symbols.ts";
import { exposeGauges } from "../../../../kernel/telemetry/gauges.ts";
import { type Cancel, monotonicNow, pause, untilAborted } from "../../../../kernel/time/clock.ts";
import type { Lease } from "../../../../node/strict/types.ts";
import type { Scope } from "../../../../node/types.ts";
import type { ImmediateResolver } from "../../../../resolve/resolvers.ts";
import type { Process } from "../../../../runtime/types.ts";
import { deferred } from "../../../../runtime/waiting/waits.ts";
import type { Cluster } from "../../cluster.ts";
import { hasRoom } from "../../queue-capacity.ts";
import type { StopReason } from "../../types.ts";

const UNREGISTER_RETRY_MS = 100;
/** Shards stay in place for this long after hosts join or leave, because more changes may follow and each move causes a pause. */
const REBALANCE_DELAY_MS = 5_000;
/** Maximum number of shards that a node hands over concurrently. */
const MAX_MOVES = 16;
/** A move that takes longer than this, because its store is not replying, frees its slot for the next move. */
const SLOW_MOVE_MS = 1_000;
/**
 * A handover takes a round trip, so a leaving host starts `MAX_MOVES` for each `roundTripMs` that it takes, up to `max` times as
 * many. Otherwise it would still own shards at the end of its drain, and lose their states.
 */
const LEAVE_SCALE = { roundTripMs: 50, max: 16 } as const;
/** A move still waiting for user code after this long lets two more start: waiting is free, and all shards may be just as slow. */
const BUSY_MS = 100;

/** Resolves the clash when both sides of a network split own a shard. The first owner keeps it, and the other is notified. */
const keepFirst: ImmediateResolver = ({ contenders: [first] }) =>
  first === undefined ? { keep: "none", notify: true } : { keep: first.pid, losers: "notify" };

interface HeldShard {
  readonly phase: "held" | "closing";
  readonly lease: Lease | undefined;
}
/** A request that is waiting for this node to acquire a shard. */
interface ShardWaiter {
  isAwaited(): boolean;
  /** True for a call, which can go to whichever host owns the shard. */
  readonly followsOwner?: boolean;
  /** @param error why this node did not get the shard's name */
  notify(isOwned: boolean, error?: unknown): void;
}
interface RequestedShard {
  readonly phase: "asked";
  readonly controller: AbortController;
  /** Requests that are waiting for the shard, in arrival order. */
  readonly waiting: ShardWaiter[];
  readonly sinceMs: number;
}

interface OwnershipOptions {
  readonly cluster: Cluster;
  readonly type: string;
  readonly strict: boolean;
  readonly process: Process;
  /** Returns a promise if the node must wait for it before it acquires a shard. */
  hold?(): Promise<void> | undefined;
  /** Returns a promise while another host may have states of the shard without its name. It resolves when that may have changed. */
  transitWait?(shard: number): Promise<void> | undefined;
  /** Called when the set of owned shards changes. */
  onChanged(): void;
  /**
   * Called before the node gives up a shard. Resolves when all of the shard's objects have stopped. Never rejects.
   *
   * @param winner the host that won a clash over the shard. Both owned it for a while, and `winner` has not seen this node's
   * changes
   */
  close(shard: number, why: StopReason, isVoluntary: boolean, winner: Pid | undefined): Promise<void>;
  /** Whether a call or hook of an object in the shard is running. */
  isBusy(shard: number): boolean;
  /** Called when the node has released the shard, and may acquire it again. */
  onReleased(shard: number): void;
  /** Called when the shard's lease has ended, or another node holds its name. */
  onLost(shard: number, wasLeased: boolean): void;
}

/**
 * Tracks the shards that this node owns. It acquires an assigned shard on the first call to it, and releases shards that are
 * assigned elsewhere. The assignment only says which node tries: the owner is the holder of the shard's name.
 */
export class Ownership {
  /** The factor on the number of concurrent moves. They may queue on one link, so it also applies to their timeouts. */
  moveScale = 1;
  /** The shards that this node should own. */
  assigned: ReadonlySet<number> = new Set();
  readonly #options: OwnershipOptions;
  readonly #shards = new Map<number, RequestedShard | HeldShard>();
  #isLeaving = false;
  #scope: Promise<Scope> | undefined;
  #assignedAtMs = Number.NEGATIVE_INFINITY;
  #isUrgent = false;
  #moves = 0;
  /** Shards that are closing, or have closed in this turn of the event loop. */
  #closing = 0;
  /** Number of concurrent moves allowed on top of `MAX_MOVES`. */
  #extraMoves = 0;
  #cancelReconcile: Cancel | undefined;
  readonly #empty = deferred<void>();

  constructor(options: OwnershipOptions) {
    this.#options = options;
    exposeGauges(options.cluster.core, (gauges) => {
      // A stop does not wait for shards that are closing.
      if (this.#closing === 0) gauges.releases({ moves: this.#moves, extraMoves: this.#extraMoves });
    });
    // Open the scope early. A failure is reported later, when a shard is requested.
    this.#names().catch(() => undefined);
  }

  /**
   * Acquires the shard if necessary, then notifies the waiter whether this node owns it. Waiters are notified in order.
   *
   * @returns false if too many are waiting for the shard. The waiter is then never notified
   */
  acquire(shard: number, waiter: ShardWaiter): boolean {
    const held = this.#shards.get(shard);
    if (held?.phase === "asked") {
      const { mailbox } = this.#options.cluster.core.limits;
      const isAwaited = (queued: ShardWaiter): boolean => queued.isAwaited();
      if (!hasRoom(held.waiting, mailbox, isAwaited, (queued) => queued.notify(false))) return false;
      held.waiting.push(waiter);
    } else if (held !== undefined || !this.assigned.has(shard)) waiter.notify(held?.phase === "held");
    else void this.#register(shard, waiter);
    return true;
  }

  /** True if this node owns the shard right now. A lease is checked against the clock, without relying on a timer. */
  owns(shard: number): boolean {
    const held = this.#shards.get(shard);
    return held !== undefined && held.phase !== "asked" && held.lease?.isHeld() !== false;
  }

  /** True if this node does not have the shard, and will not try to get it. */
  isForeign(shard: number): boolean {
    return !this.#shards.has(shard) && !this.assigned.has(shard);
  }

  isClosing(shard: number): boolean {
    return this.#shards.get(shard)?.phase === "closing";
  }

  tokenOf(shard: number): bigint | undefined {
    const held = this.#shards.get(shard);
    return held === undefined || held.phase === "asked" ? undefined : held.lease?.token;
  }

  get owned(): readonly number[] {
    const owned: number[] = [];
    for (const [shard, { phase }] of this.#shards) if (phase !== "asked") owned.push(shard);
    return owned;
  }

  /** The number of shards being acquired, and the longest wait so far. */
  get awaited(): { readonly shards: number; readonly forMs: number } {
    const since = [...this.#shards.values()].flatMap((held) => (held.phase === "asked" ? held.sinceMs : []));
    const nowMs = this.#nowMs;
    return { shards: since.length, forMs: since.reduce((most, atMs) => Math.max(most, nowMs - atMs), 0) };
  }

  /**
   * Sends back the calls that wait for a shard which another host has got first. That host keeps the shard for
   * `REBALANCE_DELAY_MS` even if it is assigned here, which is as long as most callers wait.
   */
  redirectCalls(isOwnedElsewhere: (shard: number) => boolean): void {
    for (const [shard, held] of this.#shards) {
      if (held.phase !== "asked" || held.waiting.length === 0 || !isOwnedElsewhere(shard)) continue;
      for (const waiter of held.waiting.splice(0)) {
        if (waiter.followsOwner === true) waiter.notify(false);
        else held.waiting.push(waiter);
      }
    }
  }

  /** @param isUrgent true to release the other shards now, and all at once */
  assign(shards: ReadonlySet<number>, isUrgent: boolean): void {
    this.#setAssigned(shards);
    this.#assignedAtMs = isUrgent ? Number.NEGATIVE_INFINITY : this.#nowMs;
    this.#isUrgent = isUrgent;
    this.#reconcile();
  }

  /** Releases all shards. Resolves when none is left. */
  async leave(): Promise<void> {
    const scale = Math.ceil(this.#options.cluster.core.roundTrips.longestMs / LEAVE_SCALE.roundTripMs);
    this.moveScale = Math.min(Math.max(1, scale), LEAVE_SCALE.max);
    this.#isLeaving = true;
    this.#setAssigned(new Set());
    this.#reconcile();
    await this.#empty.promise;
  }

  /** Handles a notice to the host process, which holds the shard names. */
  onNotice(notice: Notice): void {
    if (notice.kind === "draining" || notice.scope !== SHARD_SCOPE) return;
    const shard = Number(notice.name.slice(this.#options.type.length + 1));
    const winner = notice.kind === "nameClash" ? notice.winner : undefined;
    const held = this.#shards.get(shard);
    // Another node may already be running the shard's objects, so calls that are still finishing here must stop.
    if (held !== undefined && held.phase !== "asked") this.#options.onLost(shard, held.lease !== undefined);
    void this.#close(shard, false, winner);
  }

  get #nowMs(): number {
    return monotonicNow(this.#options.cluster.core.clock);
  }

  #setAssigned(shards: ReadonlySet<number>): void {
    this.assigned = shards;
    for (const [shard, held] of this.#shards)
      if (held.phase === "asked" && !shards.has(shard)) held.controller.abort();
  }

  #reconcile(): void {
    this.#releaseUnassigned();
    if (this.#isLeaving && this.#shards.size === 0) this.#empty.resolve();
  }

  #releaseUnassigned(): void {
    const steadyInMs = this.#isLeaving ? 0 : this.#assignedAtMs + REBALANCE_DELAY_MS - this.#nowMs;
    const maxMoves = MAX_MOVES * this.moveScale;
    let isLate = false;
    for (const [shard, held] of this.#shards) {
      if (held.phase !== "held" || this.assigned.has(shard)) continue;
      isLate = steadyInMs > 0;
      if (isLate || (!this.#isUrgent && this.#moves >= maxMoves + this.#extraMoves)) break;
      void this.#close(shard, true);
    }
    this.#cancelReconcile?.();
    this.#cancelReconcile = undefined;
    if (isLate)
      this.#cancelReconcile = this.#options.cluster.core.clock.after(steadyInMs, () => this.#reconcile());
  }

  /** Waits for the shard's name until this node holds it or the shard is assigned elsewhere. Never rejects. */
  async #register(shard: number, waiter: ShardWaiter): Promise<void> {
    const { cluster, process, strict, transitWait, type } = this.#options;
    const controller = new AbortController();
    const waiting = [waiter];
    this.#shards.set(shard, { phase: "asked", controller, waiting, sinceMs: this.#nowMs });
    const wait = asInternal({ wait: true, timeoutMs: Number.POSITIVE_INFINITY, signal: controller.signal });
    let failure: unknown;
    try {
      for (let hold = this.#options.hold?.() ?? transitWait?.(shard); hold; hold = transitWait?.(shard)) {
        await untilAborted(controller.signal, hold);
        controller.signal.throwIfAborted();
      }
      const { names, strictNames } = await this.#names();
      const lease = strict
        ? await strictNames.register(this.#nameOf(shard), process, {
            ...wait,
            onLost: "notify",
            duringDrain: true,
          })
        : undefined;
      if (!strict) await names.register(this.#nameOf(shard), process, wait);
      this.#shards.set(shard, { phase: "held", lease });
      // The previous owner gave the states to another host while this one waited for the name.
      if (transitWait?.(shard) !== undefined) void this.#close(shard, true);
      else this.#options.onChanged();
    } catch (error) {
      failure = error;
      this.#shards.delete(shard);
      // The shard was assigned elsewhere and back. States that wait for it have no other host to go to.
      if (controller.signal.aborted && this.assigned.has(shard)) {
        for (const queued of waiting) this.acquire(shard, queued);
        return;
      }
      if (!controller.signal.aborted && !(error instanceof BusClosedError))
        cluster.log.warn({ object: type, shard, error: messageOf(error) }, NOT_TAKEN);
    }
    const isOwned = this.#shards.get(shard)?.phase === "held";
    for (const queued of waiting) queued.notify(isOwned, failure);
    // The shard may have been reassigned in the meantime.
    if (!this.assigned.has(shard) || this.#isLeaving) this.#reconcile();
  }

  async #close(shard: number, isVoluntary: boolean, winner?: Pid): Promise<void> {
    const held = this.#shards.get(shard);
    if (held?.phase !== "held") return;
    this.#closing += 1;
    this.#moves += 1;
    let isCounted = true;
    const freeSlot = (): void => {
      if (isCounted) this.#moves -= 1;
      isCounted = false;
      this.#reconcile();
    };
    const { clock } = this.#options.cluster.core;
    let isBusy = false;
    let cancel = clock.after(BUSY_MS, () => {
      isBusy = this.#options.isBusy(shard);
      if (isBusy) this.#extraMoves += 1;
      cancel = clock.after(isBusy ? 0 : SLOW_MOVE_MS * this.moveScale - BUSY_MS, freeSlot);
    });
    this.#shards.set(shard, { phase: "closing", lease: held.lease });
    const why = this.#isLeaving ? "drained" : "moved";
    await this.#options.close(shard, why, isVoluntary, winner);
    if (isBusy) this.#extraMoves -= 1;
    try {
      if (held.lease !== undefined) await held.lease.release();
      else if (isVoluntary) await this.#unregister(shard);
    } catch {
      // The node has stopped, which frees the name anyway.
    }
    this.#shards.delete(shard);
    this.#options.onReleased(shard);
    this.#options.onChanged();
    cancel();
    // Yield to the event loop. Idle shards close without waiting, so all would move in one go and block calls and probes.
    clock.endOfTurn(() => {
      this.#closing -= 1;
      freeSlot();
    });
  }

  /** Unregisters the shard's name. Retries on overload, because the next owner waits for the name without a timeout. */
  async #unregister(shard: number): Promise<void> {
    const { cluster, process } = this.#options;
    while (!process.signal.aborted) {
      try {
        await (await this.#names()).names.unregister(this.#nameOf(shard), asInternal({ pid: process }));
        return;
      } catch (error) {
        if (!(error instanceof LimitExceededError)) throw error;
        await pause(cluster.core.clock, UNREGISTER_RETRY_MS, process.signal);
      }
    }
  }

  /** Opens the scope of the shard names. A failure is not cached, because a stalled node can delay the opening. */
  #names(): Promise<Scope> {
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
  "This node could not take over a shard of an object type. It tries again with the next call.";
