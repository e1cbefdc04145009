import { MAX_TIMER_MS, monotonicNow, pause } from "../../kernel/clock.ts";
import { exponentialBackoff } from "../../kernel/random.ts";
import type { Cluster } from "../cluster.ts";
import type { CallLink } from "../messages.ts";
import type { StopReason } from "../types.ts";
import { FINISH_MS } from "./activation/activation.ts";
import type { HandoverRecords } from "./handover-states.ts";
import type { ObjectTable, Slot } from "./object-table.ts";

/**
 * How long a closing shard pauses for its running calls. Grows with each attempt, so that overlapping calls cannot block it for
 * ever.
 */
const PAUSE_MS = { first: 250, last: 2_000 } as const;
/** How long a closing shard pauses for `onStop` and the last saves. */
const STOP_PAUSE_MS = 1_000;
/** After this long, a closing shard no longer reopens to serve its other objects while it waits for slow ones. */
const SERVE_MS = 30_000;
/** Maximum number of stop rounds. An `onStop` can start other objects, whose `onStop` can do the same. */
const STOP_ROUNDS = 3;
/** How often the last host of a type checks whether it can leave, and how many shards it stops in one turn of the event loop. */
const POLL_MS = 20;
const SHARDS_PER_TURN = 16;

/** Which calls a closing shard accepts: all, those of other objects, those that an `onStop` waits for, or none. */
type Gate = "open" | "nested" | "onStop" | "withdrawn";

interface Closing {
  gate: Gate;
  /** False if another node already owns the shard. */
  isVoluntary: boolean;
}

export interface ShardCloserHost {
  readonly cluster: Cluster;
  readonly table: ObjectTable;
  readonly hasOnStop: boolean;
  /** True if some object is running a call or hook, or has an `onStop` to run. */
  readonly hasObjectsToStop: boolean;
  readonly owned: readonly number[];
  /** True if the store has not answered this host yet, so that it cannot serve any object. */
  readonly awaitsStore: boolean;
  /** True if no other node can take this type's objects. */
  readonly isLastHost: boolean;
  /** True if calls or `onStop` hooks have yet to finish in any object type that this node is giving up. */
  hasPendingStopsOnNode(): boolean;
  /** Tells the other nodes to send the shard's calls elsewhere. */
  onWithdrawn(): void;
}

/**
 * Stops the objects of shards that a node gives up. A shard can only move as a whole, so it waits for its slowest object. Meanwhile
 * its other objects are served here, and calls that `onStop` makes still reach them.
 */
export class ShardCloser {
  readonly #host: ShardCloserHost;
  readonly #closing = new Map<number, Closing>();
  /** Set while the last host stops its objects: the number of rounds started, and whether one is running. */
  #finalStop: { rounds: number; isRunning: boolean } | undefined;

  constructor(host: ShardCloserHost) {
    this.#host = host;
  }

  isClosing(shard: number): boolean {
    return this.#finalStop !== undefined || this.#closing.has(shard);
  }

  isWithdrawn(shard: number): boolean {
    return this.#closing.get(shard)?.gate === "withdrawn";
  }

  /** True if no node will serve the shard until all of its objects on this node have stopped. */
  isUnreachable(shard: number): boolean {
    return this.isWithdrawn(shard) && this.#closing.get(shard)?.isVoluntary === true;
  }

  /** @param chain the objects that wait for the call */
  accepts(shard: number, chain: readonly CallLink[]): boolean {
    switch (this.#closing.get(shard)?.gate ?? (this.#finalStop === undefined ? "open" : "nested")) {
      case "open":
        return true;
      case "nested":
        return chain.length > 0;
      case "onStop":
        return chain.some(([, , , , isStopping]) => isStopping === true);
      case "withdrawn":
        return false;
    }
  }

  /** Called when another node has taken the shard, possibly while this node was already closing it. */
  lost(shard: number): void {
    const closing = this.#closing.get(shard);
    if (closing === undefined) return;
    closing.isVoluntary = false;
    if (closing.gate === "open") closing.gate = "nested";
    this.#host.table.refuseQueued(shard);
  }

  /** Called when this node has released the shard's name. */
  released(shard: number): void {
    this.#closing.delete(shard);
  }

  /** Stops all objects of a shard. Never rejects. @returns their states, if the type has no store */
  async close(shard: number, why: StopReason, isVoluntary: boolean): Promise<HandoverRecords> {
    const closing: Closing = { gate: "nested", isVoluntary };
    this.#closing.set(shard, closing);
    await this.#windDown(shard, closing, why);
    closing.gate = "withdrawn";
    this.#host.onWithdrawn();
    return this.#host.table.close(shard, why);
  }

  /** True if `stopAsLastHost` has objects left to stop. Undefined if it is not running. */
  get hasPendingStops(): boolean | undefined {
    if (this.#finalStop === undefined) return undefined;
    return this.#finalStop.isRunning || (this.#finalStop.rounds < STOP_ROUNDS && this.#host.hasObjectsToStop);
  }

  /**
   * Once the last host of a type has left, calls to that type go nowhere. So it keeps its shards until the work on this node that
   * may call it has finished, or until another host appears. Never rejects.
   */
  async stopAsLastHost(): Promise<void> {
    const { cluster } = this.#host;
    const { clock, drainDeadline } = cluster;
    const beganAtMs = this.#nowMs;
    const leftMs = (): number => beganAtMs + FINISH_MS - this.#nowMs;
    while (
      this.#host.isLastHost &&
      cluster.isFinishingWork() &&
      leftMs() > 0 &&
      !drainDeadline.hasPassed("calls")
    )
      await pause(clock, POLL_MS);
    const endsAtMs = beganAtMs + SERVE_MS;
    // A handler may have used up the wait above on a call that ends only when its signal aborts, so allow a minimum.
    const finishMs = Math.max(STOP_PAUSE_MS, leftMs());
    const last = { rounds: 0, isRunning: false };
    this.#finalStop = last;
    while (this.#host.isLastHost && this.#host.hasPendingStopsOnNode()) {
      if (drainDeadline.hasPassed("stopCallbacks") || this.#nowMs >= endsAtMs) break;
      if (this.hasPendingStops === true && !last.isRunning) {
        last.rounds += 1;
        last.isRunning = true;
        void this.#stopAll(finishMs).then(() => {
          last.isRunning = false;
        });
      }
      await pause(clock, POLL_MS);
    }
    this.#finalStop = undefined;
  }

  async #stopAll(finishMs: number): Promise<void> {
    const { cluster, hasOnStop, owned, table } = this.#host;
    const stopped: Promise<void>[] = [];
    for (const [index, shard] of owned.entries()) {
      if (this.#finalStop === undefined) break;
      table.refuseQueued(shard);
      for (const slot of table.slotsOf(shard))
        if (hasOnStop || !slot.isQuiet) stopped.push(table.stop(slot, "drained", finishMs));
      if (index % SHARDS_PER_TURN === 0) await new Promise<void>((done) => cluster.clock.endOfTurn(done));
    }
    await Promise.all(stopped);
  }

  /**
   * Resolves when the shard's remaining objects can be stopped at once, or time has run out. In each round:
   *
   * 1. Gate `nested`: wait briefly for running calls and saves. They may need other objects to finish.
   * 2. If some are slow, gate `open`: stop only those, serve the others, and begin again.
   * 3. Otherwise, gate `onStop`: stop all objects. Those that an `onStop` calls start again, for the next round.
   */
  async #windDown(shard: number, closing: Closing, why: StopReason): Promise<void> {
    const { cluster, hasOnStop, table } = this.#host;
    const serveUntilMs = this.#nowMs + SERVE_MS;
    let giveUpAtMs = this.#nowMs + FINISH_MS;
    let pauses = 0;
    let stopRounds = 0;
    const setGate = (gate: Gate): void => {
      closing.gate = gate;
      table.refuseQueued(shard);
    };
    /** Stops the slow objects, and serves the others until then. */
    const waitFor = async (slow: readonly Slot[], finishMs: number): Promise<void> => {
      // If the store is slow repeatedly, it is slow for all objects, and serving them would only add to the wait.
      const helps = pauses <= 1 || slow.some((slot) => slot.isRunningHook);
      const serves = closing.isVoluntary && helps && !this.#host.awaitsStore && this.#nowMs < serveUntilMs;
      if (serves) setGate("open");
      let left = slow.length;
      // Close the gate before calls queued on the last slow object can restart it here.
      const onStopped = (): void => {
        left -= 1;
        if (left === 0 && closing.gate === "open") setGate("nested");
      };
      const stopped = slow.map((slot) => table.stop(slot, why, finishMs, onStopped));
      await cluster.drainDeadline.wait("calls", MAX_TIMER_MS, Promise.all(stopped));
      if (serves) giveUpAtMs = this.#nowMs + FINISH_MS;
    };
    setGate("nested");
    while (this.#nowMs < giveUpAtMs && !cluster.drainDeadline.hasPassed("calls")) {
      const pauseMs = exponentialBackoff(PAUSE_MS, pauses);
      const busy = table.slotsOf(shard).filter((slot) => !slot.isSettled);
      const slow = await this.#unfinishedAfter(busy, pauseMs, (slot) => slot.settled());
      if (slow.length > 0) {
        pauses += 1;
        await waitFor(slow, FINISH_MS - pauseMs);
        continue;
      }
      const slots = table.slotsOf(shard);
      // Calls from other objects have arrived in the meantime.
      if (slots.some((slot) => !slot.isQuiet)) continue;
      if (slots.length === 0 || !hasOnStop || !closing.isVoluntary || stopRounds === STOP_ROUNDS) return;
      stopRounds += 1;
      setGate("onStop");
      const stopping = await this.#unfinishedAfter(slots, STOP_PAUSE_MS, (slot) =>
        table.stop(slot, why, FINISH_MS),
      );
      // Reopen the shard only in the first round, because restarted objects may have an equally slow `onStop`.
      if (stopping.length > 0 && stopRounds === 1) await waitFor(stopping, FINISH_MS);
      else await this.#unfinishedAfter(stopping, MAX_TIMER_MS, (slot) => table.stop(slot, why, FINISH_MS));
    }
  }

  /** Returns the objects whose `work` has not finished after `ms`. */
  async #unfinishedAfter(
    slots: readonly Slot[],
    ms: number,
    work: (slot: Slot) => Promise<void>,
  ): Promise<readonly Slot[]> {
    if (slots.length === 0) return slots;
    const slow = new Set(slots);
    const done = slots.map((slot) => work(slot).then(() => slow.delete(slot)));
    await this.#host.cluster.drainDeadline.wait("calls", ms, Promise.all(done));
    return [...slow];
  }

  get #nowMs(): number {
    return monotonicNow(this.#host.cluster.clock);
  }
}
