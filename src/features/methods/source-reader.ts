import type { Interface } from "node:readline";
import type { Readable } from "node:stream";
import { monotonicNow } from "../../kernel/time/clock.ts";
import type { NodeCore } from "../../node/core.ts";
import type { CallbackSite } from "../../runtime/callbacks/callbacks.ts";
import { deferred } from "../../runtime/waiting/waits.ts";

/** What an item counts besides its bytes, so that tiny items are limited too. */
export const ITEM_OVERHEAD_BYTES = 32;

/** What a source may do in one round of a backlog. One item would make it wait for each slow handler. */
const SLICE = { ms: 1, items: 256 } as const;

interface Sink {
  /** Starts the sentence "… must be a generator". */
  readonly sourceName: string;
  /** @throws if the item cannot be sent, which closes the source */
  push(item: unknown): void;
  /** After false, the source waits for `resume`. */
  hasRoom(): boolean;
  /** Gets an error before the source is closed, which can take for ever. */
  onError?(error: unknown): void;
}

/** Reads the source of a stream, or of a service's stream, within the node's time budget. */
export class SourceReader {
  readonly #core: NodeCore;
  readonly #sink: Sink;
  readonly #closed = deferred<void>();
  #isClosed = false;
  #endYield: (() => void) | undefined;
  #resume: (() => void) | undefined;

  constructor(core: NodeCore, sink: Sink) {
    this.#core = core;
    this.#sink = sink;
  }

  /** True while the source waits for room. */
  get isBlocked(): boolean {
    return this.#resume !== undefined;
  }

  /** Resolves with true if the source has ended by itself, and with false once it is closed. Rejects with its error. */
  async read(iterable: unknown, site: CallbackSite): Promise<boolean> {
    const { callbacks, clock, runQueue } = this.#core;
    if (!isIterable(iterable))
      throw new TypeError(
        `${this.#sink.sourceName} must be a generator, or return an iterable. ${WRAP_HINT}.`,
      );
    const iterator = iteratorOf(iterable);
    let stopped: Promise<unknown> | undefined;
    const stop = (): Promise<unknown> => (stopped ??= (async () => iterator.return?.())());
    // Stop at once, and not only after the next item, because an iterator over events may never have one. The promise keeps a
    // generator's `finally` in its async context, and so in its trace.
    this.#closed.promise.then(stop).catch(() => undefined);
    let slice = { items: 0, untilMs: 0 };
    try {
      while (!this.#isClosed) {
        const { done, value } = await callbacks.activity.step(site, () => iterator.next());
        if (this.#isClosed) break;
        if (done === true) {
          stopped = Promise.resolve();
          // Releases the source, which `stop` refers to.
          this.#closed.resolve();
          return true;
        }
        this.#sink.push(value);
        if (!runQueue.tryTake() && (--slice.items <= 0 || monotonicNow(clock) >= slice.untilMs)) {
          await new Promise<void>((resolve) => {
            this.#endYield = resolve;
            runQueue.addOnce(() => {
              resolve();
              runQueue.startedAsync();
            });
          });
          slice = { items: SLICE.items, untilMs: monotonicNow(clock) + SLICE.ms };
        }
        while (!this.#isClosed && !this.#sink.hasRoom())
          await new Promise<void>((resolve) => {
            this.#resume = resolve;
          });
      }
    } catch (error) {
      this.#sink.onError?.(error);
      await stop().catch((another: unknown) => another === error || this.#sink.onError?.(another));
      // After the close, an error is only the source's way to stop.
      if (!this.#isClosed) throw error;
      return false;
    }
    await stop();
    return false;
  }

  resume(): void {
    this.#resume?.();
    this.#resume = undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.#closed.resolve();
    this.#endYield?.();
    this.resume();
  }
}

export const WRAP_HINT = "Put a string or a Buffer into an array";

/** False for a string or typed array, whose characters or numbers are rarely the intended items. */
export function isIterable(value: unknown): boolean {
  const source = Object(value) as Partial<ReadableStream & Iterable<unknown>>;
  return (
    typeof value !== "string" &&
    !ArrayBuffer.isView(value) &&
    typeof (source.getReader ?? source[Symbol.asyncIterator] ?? source[Symbol.iterator]) === "function"
  );
}

/**
 * Returns an iterator over anything that `for await` accepts. The own iterators of Node.js streams and web streams would do nothing
 * on `return()` before their first value or while they wait for one, so those streams are stopped directly.
 */
function iteratorOf(iterable: unknown): AsyncIterator<unknown> {
  const source = Object(iterable) as Partial<Readable & ReadableStream & Iterable<unknown> & Interface>;
  const reader = source.getReader?.();
  if (reader !== undefined)
    return {
      next: () => reader.read(),
      return: () => reader.cancel().then(() => ({ done: true, value: undefined })),
    };
  const iterator: AsyncIterator<unknown> | undefined = source[Symbol.asyncIterator]?.();
  if (iterator === undefined) {
    return (async function* () {
      yield* source as Iterable<unknown>;
    })();
  }
  // Only Node.js streams and `readline` end with their reader. Any other emitter keeps its errors.
  if (typeof source.on !== "function" || typeof (source.destroy ?? source.question) !== "function")
    return iterator;
  // The iterator throws the stream's error. One that comes after the reader has left must not end the program.
  source.on("error", () => undefined);
  return {
    next: () => iterator.next(),
    return: async () => {
      const { errored } = source;
      source.destroy?.();
      const result = await iterator.return?.();
      // The stream has failed while nobody was reading it.
      if (errored) throw errored;
      return result ?? { done: true, value: undefined };
    },
  };
}
