import type { NameEvent } from "../../global/types.ts";
import { getOrCreate } from "../../kernel/collections/get-or-create.ts";
import { type Linked, LinkedList } from "../../kernel/collections/linked-list.ts";
import { SetsByKey } from "../../kernel/collections/sets-by-key.ts";
import { NameTakenError } from "../../kernel/errors/errors.ts";
import { nodeOfPid, type Pid } from "../../kernel/ids.ts";
import { monotonicNow } from "../../kernel/time/clock.ts";
import type { Value } from "../../kernel/values/value.ts";
import type { NameReader } from "../../machine/types.ts";
import type { Registration } from "../../resolve/types.ts";
import { memoryOfRequest } from "../../runtime/machine-requests.ts";
import { remainderOf, Wait, type WaitOptions } from "../../runtime/waiting/waits.ts";
import type { EventStreams, Watcher } from "../../runtime/watches/event-streams.ts";
import type { NodeCore } from "../core.ts";
import { RegistrationTurns, type Turn } from "./registration-turns.ts";

/** How often a waiter checks for what no name event reports: that this node drains, or that a remote process has ended. */
const CHECK_MS = 5_000;
/** The delay after a refusal in favour of a holder that this node does not know, and whose release it may never see. */
const QUICK_RETRY_MS = 50;

interface Waiter extends Linked<Waiter> {
  readonly name: string;
  readonly pid: Pid;
  sleep?: NameFreeWait;
  /** The first claim, if `endPause` has sent it. */
  earlyClaim?: Promise<Registration> | undefined;
}

/**
 * Runs the `register` calls of one scope that have `wait: true`. Only the first waiter of a queue competes for the name, and only
 * while this node knows no holder. Each waiter counts against `limits.pendingRequests`.
 */
export class WaitingRegistrations {
  readonly turns: RegistrationTurns;
  readonly #core: NodeCore;
  readonly #reader: NameReader;
  readonly #streams: EventStreams<NameEvent>;
  /** By the waiting process's node and the name, so that a node that hangs delays only its own processes. */
  readonly #queues = new Map<string, RegistrationQueue>();
  /** By name, a function that sends the first claim of a waiter that pauses before it. */
  readonly #paused = new Map<string, () => void>();

  constructor(core: NodeCore, reader: NameReader, streams: EventStreams<NameEvent>) {
    this.#core = core;
    this.#reader = reader;
    this.turns = new RegistrationTurns(core);
    this.#streams = streams;
  }

  /** @param claim makes one attempt to register */
  async run(
    name: string,
    pid: Pid,
    meta: Value,
    wait: WaitOptions,
    claim: (step: WaitOptions, keepsMeta: boolean) => Promise<Registration>,
  ): Promise<Registration> {
    const { clock, waits } = this.#core;
    const left = remainderOf(clock, wait);
    const key = `${nodeOfPid(pid)} ${name}`;
    const queue = getOrCreate(
      this.#queues,
      key,
      () => new RegistrationQueue(this.turns.open(name, this.#reader.whereis(name)?.pid)),
    );
    const waiter: Waiter = { name, pid, older: undefined, newer: undefined, list: undefined };
    // The table may lag, so the first waiter asks once in any case. So does a repeated call, which may set new metadata.
    let mustClaim = queue.waiters.size === 0 || queue.byPid.get(pid).size > 0;
    queue.waiters.push(waiter);
    queue.byPid.add(pid, waiter);
    // Counts the memory of this suspended function. The request or wait that it awaits is counted separately.
    const bytes = memoryOfRequest(name);
    waits.budget.take(bytes);
    try {
      for (let isRetry = false; ; isRetry = true) {
        // A release during the pause means that a peer has had the name, so pause again.
        for (let seen = -1; seen !== queue.releases && waiter.earlyClaim === undefined; ) {
          seen = queue.releases;
          const isNext = waiter.older === undefined && this.#reader.whereis(name) === undefined;
          const pauseMs = isNext ? this.turns.pauseMs(queue.turn, isRetry) : 0;
          if (pauseMs === 0 || 2 * pauseMs >= left().timeoutMs) break;
          const pause = this.#sleep(queue, waiter, meta, left(), pauseMs);
          await (isRetry ? pause : this.#allowEarlyClaim(waiter, pause, async () => claim(left(), false)));
        }
        this.#core.checkOpen();
        const { releases } = queue;
        if (mustClaim || this.#mayGetName(waiter) || this.#core.processes.find(pid) === undefined) {
          try {
            // If a retry finds that the process holds the name, it was given the name, together with its metadata.
            const registration = await (waiter.earlyClaim ?? claim(left(), isRetry));
            this.turns.recordGrant(queue.turn);
            if (queue.waiters.size === 1) this.turns.save(registration.name, queue.turn, pid);
            return registration;
          } catch (error) {
            if (!(error instanceof NameTakenError)) throw error;
            waiter.earlyClaim = undefined;
          }
        } else {
          this.#core.checkAcceptsWork(pid);
        }
        // The holder that caused the refusal may have released the name before the refusal arrived.
        mustClaim = queue.releases !== releases && this.#mayGetName(waiter);
        if (!mustClaim) await this.#sleep(queue, waiter, meta, left());
      }
    } finally {
      waits.budget.release(bytes);
      this.#remove(key, queue, waiter);
    }
  }

  /** Called before each command for the name, so that it cannot overtake an earlier `register` that has sent no claim yet. */
  endPause(name: string): void {
    if (this.#paused.size > 0) this.#paused.get(name)?.();
  }

  #allowEarlyClaim(waiter: Waiter, pause: Promise<void>, claim: () => Promise<Registration>): Promise<void> {
    this.#paused.set(waiter.name, () => {
      this.#paused.delete(waiter.name);
      waiter.earlyClaim = claim();
      // If the pause has already failed, the caller gets that error instead.
      waiter.earlyClaim.catch(() => {});
      waiter.sleep?.wake();
    });
    return pause.finally(() => this.#paused.delete(waiter.name));
  }

  #mayGetName({ name, older, pid }: Waiter): boolean {
    const holder = this.#reader.whereis(name)?.pid;
    return holder === undefined ? older === undefined : holder === pid;
  }

  async #sleep(
    queue: RegistrationQueue,
    waiter: Waiter,
    meta: Value,
    wait: WaitOptions,
    delayMs = this.#mayGetName(waiter) ? QUICK_RETRY_MS : CHECK_MS,
  ): Promise<void> {
    const { clock, counts, processes, waits } = this.#core;
    if (!queue.isWatching) {
      this.#streams.add(waiter.name, () => queue);
      queue.isWatching = true;
    }
    const sleep = new NameFreeWait(waits, { ...wait, timeoutMs: Math.min(wait.timeoutMs, delayMs) });
    if (waiter.sleep === undefined) counts.awaitingNames += 1;
    waiter.sleep = sleep.chargeBytes(memoryOfRequest(waiter.name, meta));
    if (delayMs === CHECK_MS) sleep.lastCheckMs = monotonicNow(clock) + wait.timeoutMs - CHECK_MS;
    const process = processes.find(waiter.pid);
    process?.onEnd(sleep.wake);
    try {
      await sleep.promise;
    } finally {
      process?.offEnd(sleep.wake);
    }
  }

  #remove(key: string, queue: RegistrationQueue, waiter: Waiter): void {
    if (waiter.sleep !== undefined) this.#core.counts.awaitingNames -= 1;
    const next = waiter.older === undefined ? waiter.newer : undefined;
    queue.waiters.remove(waiter);
    queue.byPid.delete(waiter.pid, waiter);
    if (next !== undefined && this.#mayGetName(next)) next.sleep?.wake();
    if (queue.waiters.size > 0) return;
    this.#queues.delete(key);
    this.#streams.remove(queue, waiter.name);
  }
}

/** The waiters for one name. An event wakes only those that it concerns. */
class RegistrationQueue implements Watcher<NameEvent> {
  readonly waiters = new LinkedList<Waiter>();
  readonly byPid = new SetsByKey<Pid, Waiter>();
  /** False until a waiter sleeps, so that registering a free name needs no events. */
  isWatching = false;
  releases = 0;

  constructor(readonly turn: Turn) {}

  push(event: NameEvent): void {
    if (event.kind === "registered")
      for (const { sleep } of this.byPid.get(event.registration.pid)) sleep?.wake();
    if (event.kind !== "unregistered") return;
    this.releases += 1;
    this.waiters.oldest?.sleep?.wake();
  }

  /** Does nothing: when the node stops, it rejects all waits. */
  end(): void {}
}

/** A wait that resolves when its time is up. */
class NameFreeWait extends Wait<void> {
  /** Before this time, a check finds the name free only after an event that ends this wait anyway. */
  lastCheckMs = 0;

  readonly wake = (): void => this.resolve();

  override expire(): void {
    this.wake();
  }

  idleUntil(): number {
    return this.lastCheckMs;
  }
}
