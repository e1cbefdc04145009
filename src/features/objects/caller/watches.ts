import { whenAborted } from "../../../kernel/abort-listeners.ts";
import { getOrCreate } from "../../../kernel/collections/get-or-create.ts";
import { SetsByKey } from "../../../kernel/collections/sets-by-key.ts";
import { LimitExceededError } from "../../../kernel/errors/errors.ts";
import type { Pid } from "../../../kernel/ids.ts";
import { CONFIRM, REFUSAL } from "../../../kernel/internal-symbols.ts";
import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import { backgroundOf, type Cancel } from "../../../kernel/time/clock.ts";
import { Value } from "../../../kernel/values/value.ts";
import type { Cluster } from "../cluster.ts";
import type { Key } from "../store.ts";
import type { ObjectWatch, Seen } from "../types.ts";
import { formatVersion } from "../version.ts";
import { WatchLoop, type WatchState, type WatchTarget } from "./watch-loop.ts";

/** How often the watches are checked for a new owner or a reconnect of the bus. */
const CHECK_MS = 500;

const DONE = { done: true, value: undefined } as const;

/** The object watches of one node. Watches of the same type, key, read and arguments share one loop. */
export class Watches {
  readonly #cluster: Cluster;
  readonly #ownerOf: (type: string, shard: number) => Pid | undefined;
  readonly #shared = new Map<string, { readonly loop: WatchLoop; readonly watchers: Set<Watcher> }>();
  /** The loops by type and key. */
  readonly #byObject = new SetsByKey<string, WatchLoop>();
  #opened = 0;
  #cancelCheck: Cancel | undefined;

  constructor(cluster: Cluster, ownerOf: (type: string, shard: number) => Pid | undefined) {
    this.#cluster = cluster;
    this.#ownerOf = ownerOf;
  }

  /** The number of distinct reads that are being watched. */
  get size(): number {
    return this.#shared.size;
  }

  /** @throws LimitExceededError */
  open(target: WatchTarget, signal: AbortSignal | undefined): ObjectWatch<unknown> {
    const { args, key, read, type } = target;
    const name = JSON.stringify([type, key, read]) + Buffer.from(args).toString("latin1");
    const { loop, watchers } = getOrCreate(this.#shared, name, () => this.#startLoop(name, target));
    const watcher = new Watcher(loop, signal, () => {
      watchers.delete(watcher);
      if (watchers.size > 0) return;
      loop.close();
      if (this.#shared.get(name)?.loop === loop) this.#remove(name, loop);
    });
    watchers.add(watcher);
    if (signal?.aborted === true) void watcher.return();
    return watcher;
  }

  *listed() {
    for (const { loop, watchers } of this.#shared.values()) {
      const { key, read, type } = loop.target;
      for (const _ of watchers) yield { label: "watch", watched: `${type}.${read}`, key };
    }
  }

  onSaved(type: string, key: Key, turn: bigint): void {
    if (this.#shared.size === 0) return;
    for (const loop of this.#byObject.get(JSON.stringify([type, key]))) loop.onSaved(turn);
  }

  /** Ends all watches, because the node has stopped. */
  close(): void {
    for (const { watchers } of this.#shared.values()) for (const watcher of watchers) void watcher.return();
  }

  readGauges(gauges: Gauges): void {
    gauges.releases({ objectWatches: this.#shared.size, watchedObjects: this.#byObject.size });
  }

  #startLoop(name: string, target: WatchTarget): { loop: WatchLoop; watchers: Set<Watcher> } {
    const cluster = this.#cluster;
    const { objectWatches } = cluster.core.limits;
    if (this.#shared.size >= objectWatches)
      throw new LimitExceededError("objectWatches", objectWatches, "Too many objects are being watched");
    const watchers = new Set<Watcher>();
    const onChange = (): void => {
      // A refused loop has ended, so a later watch needs a new one.
      if (loop.isClosed) this.#remove(name, loop);
      for (const watcher of watchers) watcher.onChange();
    };
    this.#opened += 1;
    const id = `${cluster.core.self} ${this.#opened}`;
    const ownerOf = (shard: number): Pid | undefined => this.#ownerOf(target.type, shard);
    const loop = new WatchLoop({ cluster, id, ownerOf, onChange }, target);
    this.#byObject.add(JSON.stringify([target.type, target.key]), loop);
    this.#checkLater();
    return { loop, watchers };
  }

  #remove(name: string, loop: WatchLoop): void {
    this.#byObject.delete(JSON.stringify([loop.target.type, loop.target.key]), loop);
    this.#shared.delete(name);
    if (this.#shared.size > 0) return;
    this.#cancelCheck?.();
    this.#cancelCheck = undefined;
  }

  #checkLater(): void {
    this.#cancelCheck ??= backgroundOf(this.#cluster.core.clock).after(CHECK_MS, () => {
      this.#cancelCheck = undefined;
      this.#checkLater();
      for (const { loop } of this.#shared.values()) loop.check();
    });
  }
}

/** What `node.watch` returns. It has no queue: a slow reader gets the latest state. */
class Watcher implements ObjectWatch<unknown> {
  readonly #loop: WatchLoop;
  readonly #stopListening: Cancel | undefined;
  readonly #onEnd: () => void;
  readonly #readers: ((result: IteratorResult<Seen<unknown>, undefined>) => void)[] = [];
  /** False until the first refresh. The value of a shared loop may be older than a call that this program has just awaited. */
  #isStarted = false;
  #isEnded = false;
  #yielded: WatchState | undefined;
  #decoded: { readonly bytes: Uint8Array; readonly value: unknown } | undefined;

  constructor(loop: WatchLoop, signal: AbortSignal | undefined, onEnd: () => void) {
    this.#loop = loop;
    this.#onEnd = onEnd;
    this.#stopListening = whenAborted(signal, this.#end);
    loop.refresh(() => {
      this.#isStarted = true;
      this.onChange();
    });
  }

  get current(): Seen<unknown> {
    const { bytes, status } = this.#loop.state;
    if (status === "refused") return { status };
    if (bytes === undefined || !this.#isStarted) return { status: "stale" };
    if (this.#decoded?.bytes !== bytes)
      this.#decoded = { bytes, value: Value.fromBytes(bytes).mutableCopy() };
    return { status: this.#isEnded ? "stale" : status, value: this.#decoded.value };
  }

  get version(): string | undefined {
    return this.#loop.version && formatVersion(this.#loop.version);
  }

  get [REFUSAL](): string | undefined {
    return this.#loop.refusal;
  }

  refresh(): Promise<Seen<unknown>> {
    return new Promise((resolve) => this.#loop.refresh(() => resolve(this.current)));
  }

  async [CONFIRM](): Promise<boolean> {
    return (await this.#loop.confirm()) && (await this.refresh()).status === "live";
  }

  next(): Promise<IteratorResult<Seen<unknown>, undefined>> {
    if (this.#isEnded) return Promise.resolve(DONE);
    return new Promise((resolve) => {
      this.#readers.push(resolve);
      this.onChange();
    });
  }

  onChange(): void {
    const { state } = this.#loop;
    const isNew = state.status !== this.#yielded?.status || state.bytes !== this.#yielded.bytes;
    const reader = this.#isStarted && isNew ? this.#readers.shift() : undefined;
    if (reader === undefined) return;
    this.#yielded = state;
    reader({ done: false, value: this.current });
    if (state.status === "refused") this.#end();
  }

  async return(): Promise<IteratorResult<Seen<unknown>, undefined>> {
    this.#end();
    return DONE;
  }

  readonly #end = (): void => {
    if (this.#isEnded) return;
    this.#isEnded = true;
    this.#stopListening?.();
    for (const reader of this.#readers.splice(0)) reader(DONE);
    this.#onEnd();
  };

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#end();
  }
}
