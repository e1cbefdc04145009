import { usableHeapBytes } from "../../../kernel/memory/process-memory.ts";
import type { Cancel } from "../../../kernel/time/clock.ts";
import { monotonicMs, systemClock } from "../clock-and-random.ts";
import { countValues, type Header, type Incoming } from "../protocol/frame-scan.ts";
import { decodeHeader, HEARTBEAT_TOPIC, MalformedFrameError } from "../protocol/wire.ts";
import type { Services } from "../server-parts.ts";
import type { ConnectionBudget, FrameSize } from "./budgets.ts";
import { checkMemory, joinMemory } from "./join-budget.ts";

/** Rollcall's client gives up after 10 s, and should have the refusal by then. Other clients choose their own timeout. */
const CLIENT_WAIT_MS = 9_700;
/**
 * A queue may always hold `ownBytes`. It may grow to `maxBytes` while all frame queues together hold less than `nodeBytes`, unless
 * its account has just flooded. Slow handlers lift that exception, because another guest may have been the one who flooded.
 */
const QUEUE = {
  ownBytes: 512 * 1024,
  maxBytes: 16 * 2 ** 20,
  nodeBytes: Math.min(64 * 2 ** 20, usableHeapBytes() / 8),
  entryBytes: 256,
} as const;
/** A pause hides the heartbeats and the close of Rollcall's client. */
const CLIENT_PAUSE_MS = 1_000;
/** After so much work for one client, the others get a turn. */
const SLICE_MS = 1;
/** Reading this much takes as long as refusing a small frame. */
const EXCESS_BYTES = 4_096;
/** A larger heartbeat or renewal waits like an event. A token fits, because Node.js limits a request's headers to this size. */
const MAX_CONTROL = { bytes: 16 * 1024, values: 20 } as const;

/** A frame that has arrived. */
export interface Arrival extends FrameSize {
  readonly frame: Incoming;
  readonly header: Header;
  /** The most that a join counts against the node's `JoinBudget`. */
  readonly paramsBytes: number;
  readonly atMs: number;
  /** Counted only when the frame is next, so that a refused one costs less. */
  values: number;
}

/** A connection, as its frame queue sees it. */
export interface FrameQueueOwner {
  readonly isCurrentClient: boolean;
  /** True while too many events are unanswered. Call `proceed` when that ends. */
  readonly isOverloaded: boolean;
  /**
   * @returns false if the frame started no work
   * @throws MalformedFrameError
   */
  process(arrival: Arrival): boolean;
  /** Answers a frame that is over the budget. */
  refuse(header: Header, frame: Incoming): void;
  /** Answers a join that does not fit in the node's `JoinBudget`. */
  refuseJoin(header: Header): void;
  close(cause: "flooding" | "malformed"): void;
}

interface Reader {
  pause(): void;
  resume(): void;
}

const UNCOUNTED = -1;

/** Starts the frames of one connection in order, as its budget allows, and refuses those that cannot start in time. */
export class FrameQueue {
  isPaused = false;
  /** True while frames are being started, and until the next turn after a slice. */
  isRunning = false;
  readonly #services: Services;
  readonly #owner: FrameQueueOwner;
  readonly #reader: Reader;
  readonly #budget: ConnectionBudget;
  #queue: Arrival[] = [];
  #queuedBytes = 0;
  /** The part of that in leaves. They keep their order, so they may wait in a full queue, up to `ownBytes`. */
  #leaveBytes = 0;
  /** How many frames have left the queue. */
  #shifted = 0;
  /** Heartbeats and renewals that arrived between two slices, each with the value of `#shifted` at which it is due. */
  #controls: (readonly [due: number, arrival: Arrival])[] | undefined;
  #isOpen = true;
  #onDropped: ((header: Header) => void) | undefined;
  #sliceMs = 0;
  #sliceEndedAtMs = 0;
  /** From then on a full queue refuses frames instead of pausing. Undefined until the present backlog first pauses. */
  #pausesEndAtMs: number | undefined;
  /** True if handlers have held up the present backlog. */
  #waitsForHandlers = false;
  #cancelWait: Cancel | undefined;
  #cancelPause: Cancel | undefined;

  constructor(services: Services, owner: FrameQueueOwner, reader: Reader, budget: ConnectionBudget) {
    this.#services = services;
    this.#owner = owner;
    this.#reader = reader;
    this.#budget = budget;
  }

  receive(frame: Incoming): void {
    const bytes = Buffer.byteLength(frame);
    try {
      if (!this.#isOpen) {
        this.countExcess(1 + bytes / EXCESS_BYTES);
        this.#onDropped?.(decodeHeader(frame));
        return;
      }
      const header = decodeHeader(frame);
      const isJoin = header.event === "phx_join";
      const paramsBytes = isJoin ? this.#paramsBytesOf(frame, bytes) : 0;
      // Also checked on arrival, because the waiting joins of many connections could fill the heap too.
      if (this.#admitJoin(header, paramsBytes))
        this.#add({ frame, header, bytes, isJoin, paramsBytes, atMs: monotonicMs(), values: UNCOUNTED });
      else this.countExcess(1 + bytes / EXCESS_BYTES);
    } catch (error) {
      this.#fail(error);
    }
  }

  /** Counts what a client sent without starting any work, such as pings, in small frames. */
  countExcess(frames: number): void {
    if (this.#budget.takeExcess(frames, monotonicMs())) return;
    this.#owner.close("flooding");
    // Otherwise the flood would be read until the client confirms the close.
    this.#reader.pause();
  }

  /** Starts the frames that may start now. */
  proceed(): void {
    if (this.isRunning) return;
    this.#cancelWait?.();
    this.isRunning = true;
    while (this.#queue.length > 0) {
      const nowMs = monotonicMs();
      if (this.#sliceMs >= SLICE_MS && nowMs - this.#sliceEndedAtMs < SLICE_MS) {
        systemClock().endOfTurn(() => this.#startSlice());
        return;
      }
      if (!this.#step()) break;
      this.#runControls(this.#shifted);
    }
    this.#runControls(Number.POSITIVE_INFINITY);
    this.isRunning = false;
  }

  /** Starts the frames that wait only for the next turn. A client may close right after it has sent them. */
  flush(): void {
    while (this.#step());
  }

  /** Drops the waiting frames, and all further ones. */
  close(onDropped?: (header: Header) => void): void {
    this.#isOpen = false;
    this.#onDropped = onDropped;
    this.#controls = undefined;
    this.#cancelWait?.();
    for (let next = this.#queue[0]; next !== undefined; next = this.#queue[0]) {
      this.#shift();
      onDropped?.(next.header);
    }
  }

  get #isFull(): boolean {
    if (this.#queuedBytes < QUEUE.ownBytes) return false;
    const { followsFlood, node } = this.#budget;
    if (followsFlood && !this.#waitsForHandlers) return true;
    return this.#queuedBytes >= QUEUE.maxBytes || node.queuedBytes >= QUEUE.nodeBytes;
  }

  get #maxWaitMs(): number {
    if (this.#owner.isCurrentClient && !this.#waitsForHandlers) return CLIENT_WAIT_MS;
    return Math.max(CLIENT_WAIT_MS, this.#services.limits.handlerMs);
  }

  /** A binary or oversized join is refused at its turn, so only its frame takes memory. */
  #paramsBytesOf(frame: Incoming, bytes: number): number {
    return typeof frame === "string" && bytes <= this.#services.limits.joinBytes ? joinMemory(frame) : bytes;
  }

  /** Returns false if it has refused the join. */
  #admitJoin(header: Header, paramsBytes: number): boolean {
    if (header.event !== "phx_join" || checkMemory(this.#services, paramsBytes)) return true;
    this.#owner.refuseJoin(header);
    return false;
  }

  #startSlice(): void {
    this.isRunning = false;
    this.#sliceMs = 0;
    this.proceed();
  }

  #add(arrival: Arrival): void {
    const { atMs, bytes, header } = arrival;
    const isControl = header.topic === HEARTBEAT_TOPIC && bytes <= MAX_CONTROL.bytes;
    if (isControl && countIn(arrival) <= MAX_CONTROL.values) {
      // It overtakes only frames that wait for the budget. Clients use a heartbeat to learn that their events have been read.
      if (this.isRunning) {
        this.#controls ??= [];
        this.#controls.push([this.#shifted + this.#queue.length, arrival]);
      } else this.#owner.process(arrival);
      this.countExcess(1 + bytes / EXCESS_BYTES);
      return;
    }
    const mayPause = atMs < (this.#pausesEndAtMs ?? Number.POSITIVE_INFINITY);
    const fits = this.isPaused || mayPause || !this.#isFull;
    // Bun cannot pause, so there only this wait limits the size of the queue.
    const maxWaitMs = this.#queuedBytes < QUEUE.nodeBytes ? this.#maxWaitMs : CLIENT_WAIT_MS;
    if (!fits || this.#budget.turnMs(this.#queue.length, atMs) > maxWaitMs) {
      const mayWait = header.event === "phx_leave" && this.#leaveBytes < QUEUE.ownBytes;
      if (!mayWait) this.#owner.refuse(header, arrival.frame);
      this.countExcess(1 + bytes / EXCESS_BYTES);
      if (!mayWait || !this.#isOpen) return;
    }
    this.#queue.push(arrival);
    this.#countQueued(arrival, 1);
    // Otherwise a timer or the next turn continues with the earlier frames.
    if (this.#queue.length === 1) {
      this.proceed();
      if (this.#queue.length > 0 && !this.isRunning) this.#services.counts.pauses += 1;
    }
    if (mayPause && !this.isPaused && this.#isFull) this.#pause(atMs);
  }

  /** Starts or refuses the oldest frame. Returns false if there is none, or if it must wait. */
  #step(): boolean {
    const [next] = this.#queue;
    if (next === undefined) return false;
    const startMs = monotonicMs();
    this.#waitsForHandlers ||= this.#owner.isOverloaded;
    const leftMs = next.atMs + this.#maxWaitMs - startMs;
    // The values can only lengthen the wait, so a large frame that is too late without them is refused unscanned.
    if (next.bytes <= EXCESS_BYTES || this.#budget.waitMs(next, startMs) <= leftMs) countIn(next);
    const budgetMs = this.#budget.waitMs(next, startMs);
    // The end of an overload is not known in advance.
    const waitMs = budgetMs === 0 && this.#owner.isOverloaded ? Math.max(leftMs, 1) : budgetMs;
    if (waitMs > 0 && waitMs <= leftMs) {
      this.#cancelWait?.();
      this.#cancelWait = systemClock().after(waitMs, () => this.proceed());
      return false;
    }
    this.#shift();
    try {
      const isLate = waitMs > leftMs;
      if (isLate) this.#owner.refuse(next.header, next.frame);
      if (isLate || !this.#start(next, startMs)) this.countExcess(1 + next.bytes / EXCESS_BYTES);
    } catch (error) {
      this.#fail(error);
    }
    const endMs = monotonicMs();
    this.#budget.spend(endMs - startMs, startMs);
    this.#sliceMs = (startMs - this.#sliceEndedAtMs < SLICE_MS ? this.#sliceMs : 0) + endMs - startMs;
    this.#sliceEndedAtMs = endMs;
    return true;
  }

  /** Returns false if the frame started no work. */
  #start(arrival: Arrival, nowMs: number): boolean {
    if (!this.#admitJoin(arrival.header, arrival.paramsBytes)) return false;
    this.#budget.take(arrival, nowMs);
    if (this.#owner.process(arrival)) return true;
    this.#budget.refund(nowMs);
    return false;
  }

  #fail(error: unknown): void {
    if (!(error instanceof MalformedFrameError)) throw error;
    this.#services.logger.info({ error }, "A client sent an invalid frame.");
    this.#owner.close("malformed");
  }

  #runControls(shifted: number): void {
    try {
      for (let next = this.#controls?.[0]; next && next[0] <= shifted; next = this.#controls?.[0]) {
        this.#controls?.shift();
        this.#owner.process(next[1]);
      }
    } catch (error) {
      this.#fail(error);
    }
  }

  #shift(): void {
    const arrival = this.#queue.shift();
    if (arrival === undefined) return;
    this.#shifted += 1;
    this.#countQueued(arrival, -1);
    if (this.#queue.length === 0) {
      // An emptied array would keep its capacity while the client is idle.
      this.#queue = [];
      this.#pausesEndAtMs = undefined;
      this.#waitsForHandlers = false;
    }
    if (this.isPaused && !this.#isFull) this.#resume();
  }

  #countQueued(arrival: Arrival, sign: 1 | -1): void {
    const bytes = sign * (arrival.bytes + QUEUE.entryBytes);
    if (arrival.header.event === "phx_leave") this.#leaveBytes += bytes;
    this.#queuedBytes += bytes;
    this.#budget.node.queuedBytes += bytes;
    if (arrival.isJoin) this.#services.joinBudget.parts += sign;
    // A waiting join is not parsed yet. Its text takes at most two bytes for each character.
    this.#services.joinBudget.used += sign * Math.min(arrival.paramsBytes, 2 * arrival.bytes);
  }

  /** Lets an upload that is larger than the queue wait in the client, as long as it moves and can still be in time. */
  #pause(nowMs: number): void {
    this.isPaused = true;
    this.#pausesEndAtMs ??= nowMs + this.#maxWaitMs;
    const pauseMs = this.#owner.isCurrentClient ? CLIENT_PAUSE_MS : this.#maxWaitMs;
    this.#cancelPause = systemClock().after(pauseMs, () => {
      this.#pausesEndAtMs = 0;
      this.#resume();
    });
    this.#reader.pause();
  }

  #resume(): void {
    this.isPaused = false;
    this.#cancelPause?.();
    this.#reader.resume();
  }
}

function countIn(arrival: Arrival): number {
  if (arrival.values === UNCOUNTED)
    arrival.values = typeof arrival.frame === "string" ? countValues(arrival.frame) : 0;
  return arrival.values;
}
