import { messageOf } from "../../../../kernel/errors/errors.ts";
import { exponentialBackoff } from "../../../../kernel/random.ts";
import type { Cancel } from "../../../../kernel/time/clock.ts";
import type { Cluster } from "../../cluster.ts";
import { decodeReply, FULL, type HostReply, NOT_STARTED } from "../../messages.ts";
import { textOfKey } from "../../shards.ts";
import type { ObjectId } from "../../store.ts";
import { WAKE_AHEAD_MS } from "../activation/alarm.ts";
import type { PendingRequest } from "../starts/starting-object.ts";

const RETRY_MS = { first: 500, last: 30_000 } as const;
/** How many objects can wait for a retry. The next search for alarms finds the others. */
const MAX_RETRIES = 10_000;
/** Limits on objects being loaded for their alarms, and on those queued for loading. The next search finds any others. */
const MAX_LOADING = 256;
const MAX_QUEUED = 250_000;
/** Estimated memory of the timer that restarts an evicted object. */
const TIMER_BYTES = 512;

const FAILED =
  "An object could not be started for its alarm, or after its type was replaced. Any alarm is delayed, and the start will be retried.";

interface AlarmStartsOwner {
  /** Whether objects of the shard may start on this node. */
  mayStart(shard: number): boolean;
  /** True if the object is running or starting. */
  has(id: ObjectId): boolean;
  deliver(id: ObjectId, request: PendingRequest): void;
}

/** Starts objects whose alarm is due soon. No caller waits for them, so a failure is logged and retried here. */
export class AlarmStarts {
  readonly #cluster: Cluster;
  readonly #owner: AlarmStartsOwner;
  /** Cancel functions of the scheduled retries, by key string. */
  readonly #retries = new Map<string, () => void>();
  /** Restart timers of evicted objects, by shard and key string. */
  readonly #timers = new Map<number, Map<string, { readonly id: ObjectId; readonly cancel: Cancel }>>();
  readonly #loading = new Set<string>();
  readonly #queued = new Map<string, ObjectId>();
  /** Iterator over `#queued`. It is reused, because a new one would have to skip all deleted entries. */
  #queue: Iterator<[string, ObjectId]> | undefined;
  #isDequeuing = false;

  constructor(cluster: Cluster, owner: AlarmStartsOwner) {
    this.#cluster = cluster;
    this.#owner = owner;
  }

  start(id: ObjectId, failures = 0): void {
    const isAwaited = (): boolean => this.#owner.mayStart(id.shard);
    const text = textOfKey(id.key);
    if (!isAwaited() || this.#timers.get(id.shard)?.has(text) === true) return;
    if (!this.#owner.has(id)) {
      if (this.#loading.size >= MAX_LOADING) {
        if (this.#queued.size < MAX_QUEUED) this.#queued.set(text, id);
        return;
      }
      this.#loading.add(text);
    }
    this.#owner.deliver(id, {
      chain: [],
      isAwaited,
      perform: () => undefined,
      refuse: (answer) => {
        this.#onRefused(id, answer, failures);
        this.loaded(text);
      },
    });
  }

  /** Called when an object's load has finished or failed. If it was loaded for an alarm, starts the next queued object. */
  loaded(text: string): void {
    if (!this.#loading.delete(text) || this.#isDequeuing) return;
    this.#isDequeuing = true;
    while (this.#queued.size > 0 && this.#loading.size < MAX_LOADING) {
      this.#queue ??= this.#queued.entries();
      const [next, id] = this.#queue.next().value as [string, ObjectId];
      this.#queued.delete(next);
      this.start(id);
    }
    if (this.#queued.size === 0) this.#queue = undefined;
    this.#isDequeuing = false;
  }

  /** Starts an evicted object shortly before its alarm. Until then, a search that finds the alarm does not start it. */
  startBefore(id: ObjectId, alarmMs: number): void {
    const { core, memory } = this.#cluster;
    const cancel = core.clock.after(Math.max(0, alarmMs - WAKE_AHEAD_MS - core.clock.now().wallMs), () => {
      this.cancelTimer(id);
      this.start(id);
    });
    const timers = this.#timers.get(id.shard) ?? new Map();
    this.#timers.set(id.shard, timers.set(textOfKey(id.key), { id, cancel }));
    memory.add(TIMER_BYTES);
  }

  cancelTimer({ key, shard }: ObjectId): void {
    const timers = this.#timers.get(shard);
    const timer = timers?.get(textOfKey(key));
    if (timers === undefined || timer === undefined) return;
    timer.cancel();
    timers.delete(textOfKey(key));
    if (timers.size === 0) this.#timers.delete(shard);
    this.#cluster.memory.add(-TIMER_BYTES);
  }

  /** Cancels every pending start of an object whose state was replaced or deleted. */
  forget(id: ObjectId): void {
    const text = textOfKey(id.key);
    this.cancelTimer(id);
    this.#retries.get(text)?.();
    this.#retries.delete(text);
    this.#queued.delete(text);
  }

  /** Cancels a shard's restart timers, because another node may change its alarms. @returns the objects that had timers */
  cancelTimers(shard: number): readonly ObjectId[] {
    const ids = [...(this.#timers.get(shard)?.values() ?? [])].map(({ id }) => id);
    for (const id of ids) this.cancelTimer(id);
    return ids;
  }

  close(): void {
    for (const cancel of this.#retries.values()) cancel();
    this.#retries.clear();
    this.#queued.clear();
    for (const shard of this.#timers.keys()) this.cancelTimers(shard);
  }

  #onRefused(id: ObjectId, answer: HostReply, failures: number): void {
    const { key, type } = id;
    const reply = decodeReply(answer);
    if (reply.kind === NOT_STARTED || reply.kind === FULL) {
      const error =
        reply.kind === FULL ? `${reply.limit} (${reply.allowed}) is reached.` : messageOf(reply.cause);
      this.#cluster.log.warn({ object: type, key, error }, FAILED);
    }
    const text = textOfKey(key);
    if (this.#retries.has(text) || this.#retries.size >= MAX_RETRIES) return;
    const retry = (): void => {
      this.#retries.delete(text);
      this.start(id, failures + 1);
    };
    this.#retries.set(text, this.#cluster.core.clock.after(exponentialBackoff(RETRY_MS, failures), retry));
  }
}
