import { exponentialBackoff } from "../../../../kernel/random.ts";
import { MAX_TIMER_MS, monotonicNow } from "../../../../kernel/time/clock.ts";
import {
  FINISH_MS,
  PAUSE_MS,
  SERVE_MS,
  STOP_PAUSE_MS,
  STOP_ROUNDS,
} from "../../../../runtime/waiting/stop-times.ts";
import type { Cluster } from "../../cluster.ts";
import { type CallLink, isOnStop } from "../../messages.ts";
import { keyOfText } from "../../shards.ts";
import type { StopReason } from "../../types.ts";
import { Activation } from "../activation/activation.ts";
import type { ObjectTable, Slot } from "../object-table.ts";
import type { HandoverRecords } from "./handover-states.ts";
import type { HostMembership } from "./membership.ts";

/**
 * Which calls a closing shard accepts: all, those of other objects, those that its own objects or an `onStop` wait for, only the
 * latter, or none.
 */
type Gate = "open" | "nested" | "own" | "onStop" | "withdrawn";

interface Closing {
  gate: Gate;
  /** False if another node already owns the shard. */
  isVoluntary: boolean;
  /** Set while the move waits for methods, and the shard is served as if it stayed. Ends that wait. */
  resume?: (() => void) | undefined;
  /** The names of the methods that have outlasted the longest pause. Cleared by a wait in which none does. */
  readonly longMethods: Set<string>;
}

export interface ShardCloserHost {
  readonly cluster: Cluster;
  readonly type: string;
  readonly table: ObjectTable;
  readonly hasOnStop: boolean;
  readonly membership: Pick<HostMembership, "awaitsStore" | "publishSoon">;
  /** True while this host, as one of the type's last, stops the objects of all its shards. */
  readonly isStoppingAll: boolean;
  /** How long a move may still wait for a running method, if that is more than `FINISH_MS`. Infinite in a move for balance. */
  readonly moveWaitMs: number;
}

/**
 * Stops the objects of shards that a node gives up. A shard can only move as a whole, so it waits for its slowest object. Meanwhile
 * its other objects are served here, and calls that `onStop` makes still reach them.
 */
export class ShardCloser {
  readonly #host: ShardCloserHost;
  readonly #closing = new Map<number, Closing>();

  constructor(host: ShardCloserHost) {
    this.#host = host;
  }

  isClosing(shard: number): boolean {
    const closing = this.#closing.get(shard);
    return this.#host.isStoppingAll || (closing !== undefined && closing.resume === undefined);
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
    switch (this.#closing.get(shard)?.gate ?? (this.#host.isStoppingAll ? "nested" : "open")) {
      case "open":
        return true;
      case "nested":
        return chain.length > 0;
      case "own":
        return chain.some((link) => isOnStop(link) || this.#isOwn(shard, link));
      case "onStop":
        return chain.some(isOnStop);
      case "withdrawn":
        return false;
    }
  }

  /** Lower shards at the same gate count too. Otherwise two shards whose objects call each other would wait for each other. */
  #isOwn(shard: number, [type, text]: CallLink): boolean {
    if (type !== this.#host.type) return false;
    const key = keyOfText(text);
    for (const [other, { gate }] of this.#closing)
      if (gate === "own" && other <= shard && this.#host.table.slotOf({ type, key, shard: other }))
        return true;
    return false;
  }

  /** Called when another node has taken the shard, possibly while this node was already closing it. */
  lost(shard: number): void {
    const closing = this.#closing.get(shard);
    if (closing === undefined) return;
    closing.isVoluntary = false;
    closing.resume?.();
    if (closing.gate === "open") closing.gate = "nested";
    this.#host.table.refuseQueued(shard);
  }

  /** Called when the host may have begun to leave, or become unable to serve. */
  checkWaits(): void {
    if (this.#host.moveWaitMs !== Infinity) for (const closing of this.#closing.values()) closing.resume?.();
  }

  /** Called when this node has released the shard's name. */
  released(shard: number): void {
    this.#closing.delete(shard);
  }

  /** Stops all objects of a shard. Never rejects. @returns their states, if the type has no store */
  async close(shard: number, why: StopReason, isVoluntary: boolean): Promise<HandoverRecords> {
    const closing: Closing = { gate: "nested", isVoluntary, longMethods: new Set() };
    this.#closing.set(shard, closing);
    await this.#windDown(shard, closing, why, 0);
    for (let tries = 1; this.#waitMs(closing, this.#host.table.slotsOf(shard)) === Infinity; tries += 1) {
      await this.#serveDuringMethods(shard, closing);
      await this.#windDown(shard, closing, why, tries);
    }
    closing.gate = "withdrawn";
    // Tell the other nodes to send the shard's calls elsewhere.
    this.#host.membership.publishSoon();
    return this.#host.table.close(shard, why);
  }

  #waitMs({ isVoluntary }: Closing, slots: readonly Slot[]): number {
    return isVoluntary && slots.some(runsMethod) ? this.#host.moveWaitMs : 0;
  }

  /**
   * Serves the shard until the methods that run now have ended, and then for as long as another call of a long one runs, because a
   * pause would hold the shard's calls in vain. Closes the gate before a queued call can follow the last one.
   */
  #serveDuringMethods(shard: number, closing: Closing): Promise<void> {
    const { table } = this.#host;
    return new Promise((resolve) => {
      const resume = (): void => {
        closing.resume = undefined;
        closing.gate = "own";
        table.refuseQueued(shard);
        resolve();
      };
      const awaitMethods = (): void =>
        this.#afterMethods(shard, (long) => {
          if (closing.resume !== resume) return;
          for (const name of long) closing.longMethods.add(name);
          if (long.size === 0) closing.longMethods.clear();
          const isLong = (slot: Slot): boolean => runsMethod(slot) && closing.longMethods.has(methodOf(slot));
          if (table.slotsOf(shard).some(isLong)) awaitMethods();
          else resume();
        });
      closing.gate = "open";
      closing.resume = resume;
      awaitMethods();
      table.resumeAlarms(shard);
    });
  }

  /** Calls back when the methods that run now have ended, with the names of those that took longer than the longest pause. */
  #afterMethods(shard: number, callback: (long: ReadonlySet<string>) => void): void {
    const running = new Set(this.#host.table.slotsOf(shard).filter(runsMethod));
    const long = new Set<string>();
    for (const slot of running) {
      const name = methodOf(slot);
      const beganAtMs = (slot instanceof Activation ? slot : slot.activation)?.turnBeganAtMs ?? this.#nowMs;
      const onEnded = (): void => {
        if (!running.delete(slot)) return;
        if (this.#nowMs - beganAtMs > PAUSE_MS.last) long.add(name);
        if (running.size === 0) callback(long);
      };
      if (slot instanceof Activation) slot.afterTurn = onEnded;
      else void slot.completion.then(onEnded);
    }
  }

  /**
   * Resolves when the shard's remaining objects can be stopped at once, the move must wait, or time has run out. In each round:
   *
   * 1. Gate `nested`: wait briefly for running calls and saves. They may need other objects to finish. If other objects keep the
   *    shard busy for longer, gate `own`: their calls wait for the next owner.
   * 2. If some are slow, gate `open`: stop only those, serve the others, and begin again.
   * 3. Otherwise, gate `onStop`: stop all objects. Those that an `onStop` calls start again, for the next round.
   */
  async #windDown(shard: number, closing: Closing, why: StopReason, tries: number): Promise<void> {
    const { cluster, hasOnStop, membership, table } = this.#host;
    let serveUntilMs = this.#nowMs + SERVE_MS;
    const nestedUntilMs = this.#nowMs + PAUSE_MS.first;
    let giveUpAtMs = this.#nowMs + FINISH_MS;
    let pauses = 0;
    let stopRounds = 0;
    const setGate = (gate: Gate): void => {
      closing.gate = gate;
      table.refuseQueued(shard);
    };
    // A last host has no next owner for the calls that it would send back.
    const narrowGate = (isCalled: boolean): void =>
      setGate(isCalled && !this.#host.isStoppingAll ? "own" : "nested");
    /** Stops the slow objects, and serves the others until then. */
    const waitFor = async (slow: readonly Slot[], finishMs: number): Promise<void> => {
      // If the store is slow repeatedly, it is slow for all objects, and serving them would only add to the wait.
      const helps = pauses <= 1 || slow.some((slot) => slot.isRunningHook);
      const serves = closing.isVoluntary && helps && !membership.awaitsStore && this.#nowMs < serveUntilMs;
      if (serves) setGate("open");
      if (closing.gate === "own") setGate("nested");
      const beganAtMs = this.#nowMs;
      let left = slow.length;
      // Close the gate before calls queued on the last slow object can restart it here.
      const onStopped = (): void => {
        left -= 1;
        if (left === 0 && (closing.gate === "open" || closing.gate === "nested"))
          narrowGate(table.slotsOf(shard).some(hasNestedCalls));
      };
      const stopped = slow.map((slot) => table.stop(slot, why, finishMs, onStopped));
      await cluster.core.drainDeadline.wait("calls", MAX_TIMER_MS, Promise.all(stopped));
      if (serves) giveUpAtMs = this.#nowMs + FINISH_MS;
      // Keep serving, because calls would time out while a closed shard waited for another method as long as this one.
      if (this.#host.moveWaitMs > 0 && this.#nowMs - beganAtMs > FINISH_MS)
        serveUntilMs = this.#nowMs + SERVE_MS;
    };
    table.refuseQueued(shard);
    while (!cluster.core.drainDeadline.hasPassed("calls")) {
      if (this.#nowMs >= giveUpAtMs && this.#waitMs(closing, table.slotsOf(shard)) <= 0) return;
      const pauseMs = exponentialBackoff(PAUSE_MS, tries + pauses);
      const busy = table.slotsOf(shard).filter((slot) => !slot.isSettled);
      const slow = await this.#unfinishedAfter(busy, pauseMs, (slot) => slot.settled());
      if (this.#waitMs(closing, slow) === Infinity) return;
      if (slow.length > 0) {
        pauses += 1;
        await waitFor(slow, Math.max(FINISH_MS - pauseMs, closing.isVoluntary ? this.#host.moveWaitMs : 0));
        continue;
      }
      const slots = table.slotsOf(shard);
      // Calls from other objects have arrived in the meantime.
      if (slots.some((slot) => !slot.isQuiet)) {
        if (closing.gate === "nested" && this.#nowMs >= nestedUntilMs) narrowGate(true);
        continue;
      }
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
    await this.#host.cluster.core.drainDeadline.wait("calls", ms, Promise.all(done));
    return [...slow];
  }

  get #nowMs(): number {
    return monotonicNow(this.#host.cluster.core.clock);
  }
}

/** An object that is already stopping has a time limit. */
function runsMethod(slot: Slot): boolean {
  return slot.isRunningHook && !(slot instanceof Activation && slot.isEnding);
}

/** All hooks of a start count as one method. */
function methodOf(slot: Slot): string {
  return (slot instanceof Activation ? slot.turn?.name : undefined) ?? "onStart";
}

/** An object that has restarted for its calls does not count. If they went back, they would wait for one more `onStop`. */
function hasNestedCalls(slot: Slot): boolean {
  return slot instanceof Activation && slot.turns.some(({ chain }) => chain.length > 0);
}
