import type { Readable } from "node:stream";

/**
 * Returns an iterator over anything that `for await` accepts. The own iterators of Node.js streams and web streams would do nothing
 * on `return()` before their first value or while they wait for one, so those streams are stopped directly.
 */
export function iteratorOf(iterable: unknown): AsyncIterator<unknown> {
  const source = Object(iterable) as Partial<Readable & ReadableStream & Iterable<unknown>>;
  const reader = source.getReader?.();
  if (reader !== undefined)
    return {
      next: () => reader.read(),
      return: () => reader.cancel().then(() => ({ done: true, value: undefined })),
    };
  const iterator: AsyncIterator<unknown> | undefined = source[Symbol.asyncIterator]?.();
  if (iterator === undefined) {
    if (source[Symbol.iterator] === undefined || typeof iterable === "string")
      throw new TypeError("A method in `streams` must be a generator, or return an iterable.");
    return (async function* () {
      yield* source as Iterable<unknown>;
    })();
  }
  if (typeof source.destroy !== "function" || typeof source.on !== "function") return iterator;
  // The iterator throws the stream's error. One that comes after the reader has left must not end the program.
  source.on("error", () => undefined);
  return {
    next: () => iterator.next(),
    return: async () => {
      source.destroy?.();
      return (await iterator.return?.()) ?? { done: true, value: undefined };
    },
  };
}
