import { type Cancel, within } from "../kernel/clock.ts";
import type { Pid } from "../kernel/ids.ts";
import { thawed } from "../pubsub/mutable-copy.ts";
import { Activation, type ActivationHost } from "./activation.ts";
import { isNear } from "./alarm.ts";
import { STORE_MS } from "./ask-store.ts";
import { FailedStarts } from "./failed-starts.ts";
import type { FailingObject } from "./host-report.ts";
import { Loader } from "./loader.ts";
import { type Answer, FULL, NOT_MINE, NOT_STARTED } from "./messages.ts";
import { loadState } from "./record.ts";
import { hasRoom } from "./room.ts";
import { keyOfText, SHARDS, textOfKey } from "./shards.ts";
import { type Errand, Starting } from "./starting.ts";
import type { Claimed, ObjectId, ObjectRecord } from "./store.ts";
import type { Turn } from "./turn.ts";
import type { AnyDefinition, StopReason } from "./types.ts";

/** How long calls may go on in a shard that is given away. */
const FINISH_MS = 10_000;
/** Idle objects are looked for in so many steps, so that thousands do not end at once. */
const SWEEPS = 32;

interface Handed {
  /** Several after a network split, if they can be merged. */
  readonly records: readonly ObjectRecord[];
  readonly atMs: number;
}

export interface ObjectTableHost extends ActivationHost {
  tokenOf(shard: number): bigint | undefined;
  readonly maxObjects: number;
}

/** The objects of one type that run on this node. */
export class ObjectTable {
  readonly #host: ObjectTableHost;
  readonly #shards: (Map<string, Activation | Starting> | undefined)[] = new Array(SHARDS).fill(undefined);
  readonly #failures: FailedStarts;
  /** By shard and key, what a node that left gave to this one, until somebody calls. Without a store only. */
  readonly #handed = new Map<number, Map<string, Handed>>();
  /** Undefined: there is no store. */
  readonly #loader: Loader | undefined;
  #size = 0;
  #active = 0;
  #cancelSweep: Cancel | undefined;
  #swept = 0;

  constructor(host: ObjectTableHost) {
    this.#host = host;
    this.#failures = new FailedStarts(host.cluster.clock);
    this.#loader = host.store && new Loader(host.cluster, host.store);
  }

  get size(): number {
    return this.#size;
  }

  /** How many run, without those that are being started. */
  get active(): number {
    return this.#active;
  }

  /** Undefined: it does not run here, or not yet. */
  running({ key, shard }: ObjectId): Activation | undefined {
    const found = this.#shards[shard]?.get(textOfKey(key));
    return found instanceof Activation ? found : undefined;
  }

  /** Sees to it when the object runs: at once, if it does. What is brought for one object is seen to in order. */
  bring(id: ObjectId, errand: Errand): void {
    const text = textOfKey(id.key);
    const found = this.#shards[id.shard]?.get(text);
    if (found instanceof Activation) errand.perform(found);
    else if (found === undefined) this.#begin(id, text, errand);
    else {
      const { mailbox } = this.#host.cluster;
      const isAwaited = (one: Errand): boolean => one.isAwaited();
      const forget = (one: Errand): void => one.refuse([NOT_MINE, id.shard]);
      if (hasRoom(found.errands, mailbox, isAwaited, forget)) found.add(errand);
      else errand.refuse([FULL, "mailbox", mailbox]);
    }
  }

  /** Tells which process the object is, if it runs or is being started. */
  find({ key, shard }: ObjectId, tell: (pid: Pid | undefined) => void): void {
    const found = this.#shards[shard]?.get(textOfKey(key));
    const perform = (activation: Activation): void => tell(activation.isEnding ? undefined : activation.pid);
    if (found === undefined) tell(undefined);
    else if (found instanceof Activation) perform(found);
    else found.errands.push({ isAwaited: () => false, perform, refuse: () => tell(undefined) });
  }

  /** Those whose last start has failed, not long ago. */
  failing(): readonly FailingObject[] {
    return this.#failures.report();
  }

  /** A state that another node gives to this one. It is merged into that of an object that runs here already. */
  take(id: ObjectId, record: ObjectRecord): void {
    const text = textOfKey(id.key);
    const found = this.#shards[id.shard]?.get(text);
    if (found instanceof Activation) {
      this.#merge(found, record);
      return;
    }
    const handed = this.#handed.get(id.shard) ?? new Map<string, Handed>();
    const before = (this.#host.definition.merge && handed.get(text)?.records) ?? [];
    handed.set(text, { records: [...before, record], atMs: this.#host.cluster.clock.now().monotonicMs });
    this.#handed.set(id.shard, handed);
    this.#sweepLater();
  }

  #merge(activation: Activation, record: ObjectRecord): void {
    const { definition } = this.#host;
    const { merge } = definition;
    if (merge !== undefined) activation.add(mergeTurn(definition, activation.id, record, merge));
  }

  /** Ends it, and begins anew with the calls that have come meanwhile. Never rejects. */
  async end(activation: Activation, why: StopReason): Promise<void> {
    await activation.stop(why);
    const { id } = activation;
    if (!this.#remove(id, activation)) return;
    // Not for one that nobody waits for, such as its alarm's: it would not start for that, and refuse those behind it.
    for (const turn of activation.turns.splice(0)) if (turn.isAwaited()) this.bring(id, errandOf(turn));
    // It ended by its own wish, or because its last save came too late: the alarm is still to ring.
    if (this.#host.store !== undefined && isNear(this.#host.cluster.clock, activation.saver.saved?.alarmMs))
      this.bring(id, { isAwaited: () => this.#host.owns(activation), perform: nothing, refuse: nothing });
  }

  /**
   * Resolves when nothing runs in the shard, or has for too long, with how long calls may still go on. Calls that have not begun are
   * another node's now. Those that objects make for the sake of a call that runs still are this one's: it could not end without them.
   */
  async quiet(shard: number): Promise<number> {
    const { clock } = this.#host.cluster;
    const endsAtMs = clock.now().monotonicMs + FINISH_MS;
    for (let leftMs = FINISH_MS; leftMs > 0; leftMs = endsAtMs - clock.now().monotonicMs) {
      const busy = this.#in(shard).filter((activation) => {
        refuse(activation, shard, ({ chain }) => chain.length === 0);
        return !activation.isQuiet;
      });
      if (busy.length === 0) return leftMs;
      await within(clock, leftMs, Promise.all(busy.map((activation) => activation.quiet())));
    }
    return 0;
  }

  /** Ends all of a shard. @returns the states that were in no store, by the texts of their keys */
  async close(
    shard: number,
    why: StopReason,
    finishMs: number,
  ): Promise<readonly (readonly [string, ObjectRecord])[]> {
    const ended: Activation[] = [];
    // What ends by itself may begin anew with the calls that have come meanwhile.
    for (let objects = this.#shards[shard]; objects !== undefined; objects = this.#shards[shard]) {
      await this.#started(shard, [...objects.values()]);
      const ending = this.#in(shard);
      await Promise.all(ending.map((activation) => activation.stop(why, finishMs)));
      for (const activation of ending) {
        refuse(activation, shard, () => true);
        this.#remove(activation.id, activation);
      }
      ended.push(...ending);
    }
    const handed = this.#handed.get(shard) ?? [];
    this.#handed.delete(shard);
    if (this.#host.store !== undefined) return [];
    return [
      ...[...handed].flatMap(([text, { records }]) => records.map((record) => [text, record] as const)),
      ...ended.flatMap(({ id, saver: { latest } }) =>
        latest === undefined ? [] : [[textOfKey(id.key), latest] as const],
      ),
    ];
  }

  /**
   * Resolves when none of these is being started: one that took its object over only now would take it from the next owner. Nobody
   * waits for them any more. Those that take too long are forgotten, and end by themselves.
   */
  async #started(shard: number, slots: readonly (Activation | Starting)[]): Promise<void> {
    const starting = slots.filter((slot): slot is Starting => !(slot instanceof Activation));
    if (starting.length === 0) return;
    for (const { errands } of starting)
      for (const errand of errands.splice(0)) errand.refuse([NOT_MINE, shard]);
    await within(this.#host.cluster.clock, STORE_MS, Promise.all(starting.map(({ over }) => over)));
    for (const [text, slot] of this.#shards[shard] ?? [])
      if (starting.some((late) => late === slot)) this.#remove({ shard, key: keyOfText(text) }, slot);
  }

  /** @returns whether it was there */
  #remove({ key, shard }: Pick<ObjectId, "key" | "shard">, slot: Activation | Starting): boolean {
    const objects = this.#shards[shard];
    const text = textOfKey(key);
    if (objects?.get(text) !== slot) return false;
    objects.delete(text);
    if (objects.size === 0) this.#shards[shard] = undefined;
    this.#size -= 1;
    if (slot instanceof Activation) this.#ended();
    return true;
  }

  /** Ends all of a shard, so that the next call of each begins with what its store has. */
  reload(shard: number): void {
    for (const activation of this.#in(shard)) void this.end(activation, "moved");
  }

  /** Tells the calls that run in a shard to stop. */
  abort(shard: number): void {
    for (const activation of this.#in(shard)) activation.abort();
  }

  /** The node has stopped: all ends in this moment. */
  abandon(): void {
    for (const activation of this) activation.abandon();
    for (const objects of this.#shards)
      for (const slot of objects?.values() ?? []) if (!(slot instanceof Activation)) slot.errands.splice(0);
    this.#shards.fill(undefined);
    this.#handed.clear();
    this.#size = 0;
    this.#active = 0;
    this.#cancelSweep?.();
  }

  *[Symbol.iterator](): IterableIterator<Activation> {
    for (let shard = 0; shard < SHARDS; shard += 1) yield* this.#in(shard);
  }

  #ended(): void {
    this.#active -= 1;
    this.#host.cluster.counts.ends += 1;
  }

  #in(shard: number): readonly Activation[] {
    const slots = [...(this.#shards[shard]?.values() ?? [])];
    return slots.filter((slot): slot is Activation => slot instanceof Activation);
  }

  #begin(id: ObjectId, text: string, errand: Errand): void {
    const { cluster, maxObjects } = this.#host;
    const resting = this.#failures.resting(text);
    if (resting !== undefined || this.#size >= maxObjects) {
      cluster.counts.refusedStarts += 1;
      errand.refuse(resting === undefined ? [FULL, "maxObjects", maxObjects] : [NOT_STARTED, resting.cause]);
      return;
    }
    this.#size += 1;
    const starting = new Starting(cluster.clock);
    starting.add(errand);
    const objects = this.#shards[id.shard] ?? new Map<string, Activation | Starting>();
    this.#shards[id.shard] = objects;
    objects.set(text, starting);
    this.#sweepLater();
    starting.over = this.#start(id, text, starting);
  }

  /** Never rejects. */
  async #start(id: ObjectId, text: string, starting: Starting): Promise<void> {
    let refusal: Answer | undefined;
    let activation: Activation | undefined;
    let record: ObjectRecord | undefined;
    try {
      const token = this.#host.tokenOf(id.shard);
      const claimed = await this.#claim(id, text, token, starting);
      if (claimed === undefined || this.#shards[id.shard]?.get(text) !== starting)
        refusal = [NOT_MINE, id.shard];
      else {
        record = claimed.record;
        activation = new Activation(this.#host, id, token, claimed);
        await activation.start();
        this.#failures.succeeded(text);
        // Another node has taken it over in this moment, or `onStart` has ended it. The next start finds what it has saved.
        if (activation.isEnding) {
          await activation.stop("ended");
          activation = undefined;
        }
      }
    } catch (error) {
      void activation?.stop("moved");
      activation = undefined;
      refusal = [NOT_STARTED, error];
      this.#host.cluster.counts.refusedStarts += 1;
      this.#failures.failed(text, error);
    }
    starting.end();
    // The shard was given away meanwhile, and who waited was told so.
    const objects = this.#shards[id.shard];
    if (objects?.get(text) !== starting) {
      await activation?.stop("moved");
      return;
    }
    if (activation === undefined) this.#remove(id, starting);
    else {
      objects.set(text, activation);
      this.#active += 1;
      this.#host.cluster.counts.starts += 1;
      // Kept until here, for a start may fail. Another may have come meanwhile.
      const handed = this.#handed.get(id.shard)?.get(text)?.records ?? [];
      this.#handed.get(id.shard)?.delete(text);
      for (const other of handed) if (other !== record) this.#merge(activation, other);
    }
    for (const errand of starting.errands) {
      if (activation !== undefined) errand.perform(activation);
      else errand.refuse(refusal ?? [NOT_MINE, id.shard]);
    }
  }

  /** Undefined: the object is another node's by now, or nobody waits for it any more. */
  async #claim(
    id: ObjectId,
    text: string,
    token: bigint | undefined,
    starting: Starting,
  ): Promise<Claimed | undefined> {
    if (this.#loader !== undefined)
      return this.#loader.load(id, token, {
        isAwaited: () => starting.errands.some((errand) => errand.isAwaited()),
        onFailed: (error) => {
          starting.failure = error;
          this.#failures.failed(text, error, false);
        },
      });
    // Where a call has waited for the shard, the state that comes with the shard is right behind it.
    await Promise.resolve();
    return { turn: 0n, record: this.#handed.get(id.shard)?.get(text)?.records[0] };
  }

  #sweepLater(): void {
    if (this.#cancelSweep !== undefined) return;
    const { idleMs = 60_000 } = this.#host.definition;
    const everyMs = Math.min(idleMs / SWEEPS, 60_000);
    this.#cancelSweep = this.#host.cluster.clock.after(Math.max(10, everyMs), () => {
      this.#cancelSweep = undefined;
      this.#sweep(idleMs);
      if (this.#size > 0 || this.#handed.size > 0) this.#sweepLater();
    });
  }

  #sweep(idleMs: number): void {
    const beforeMs = this.#host.cluster.clock.now().monotonicMs - idleMs;
    for (let shard = this.#swept; shard < SHARDS; shard += SWEEPS)
      for (const activation of this.#in(shard)) {
        // Without a store the alarm would be lost with the object.
        const isFar = this.#host.store !== undefined && !activation.alarm.isNear;
        const isNeeded = activation.alarm.atMs !== undefined && !isFar;
        if (activation.usedAtMs <= beforeMs && activation.isIdle && !isNeeded)
          void this.end(activation, "idle");
      }
    this.#swept = (this.#swept + 1) % SWEEPS;
    for (const [shard, handed] of this.#handed) {
      for (const [text, { atMs }] of handed) if (atMs <= beforeMs) handed.delete(text);
      if (handed.size === 0) this.#handed.delete(shard);
    }
  }
}

const nothing = (): void => undefined;

/** Takes turns that have not begun out of its line: another node has the shard. */
function refuse({ turns }: Activation, shard: number, isMeant: (turn: Turn) => boolean): void {
  const all = turns.splice(0);
  turns.push(...all.filter((turn) => !isMeant(turn)));
  for (const turn of all) if (isMeant(turn)) turn.refuse([NOT_MINE, shard]);
}

/** Makes one state of two, in the line of the object that goes on. */
function mergeTurn(
  definition: AnyDefinition,
  { key }: ObjectId,
  record: ObjectRecord,
  merge: (mine: unknown, theirs: unknown) => unknown,
): Turn {
  return {
    chain: [],
    run: (self) => {
      self.state = merge(self.state, thawed(loadState(definition, key, record).state.get()));
    },
    isAwaited: () => true,
    answer: nothing,
    fail: nothing,
    lose: nothing,
    refuse: nothing,
  };
}

/** A turn that another activation had in its line. */
function errandOf(turn: Turn): Errand {
  return {
    isAwaited: () => turn.isAwaited(),
    perform: (activation) => activation.add(turn),
    refuse: (answer) => turn.refuse(answer),
  };
}
