import type { IncomingMessage } from "node:http";

/** The result of reading a request's body. */
export type Body =
  | { readonly kind: "complete"; readonly bytes: Buffer }
  | { readonly kind: "tooLarge" }
  /** `reserve` returned false. */
  | { readonly kind: "noRoom" }
  /** The connection closed before the body ended, or the signal aborted. */
  | { readonly kind: "aborted" };

interface BodyOptions {
  readonly maxBytes: number;
  readonly signal?: AbortSignal;
  /** Called with the length so far, before each chunk is stored. Returns false to stop reading. */
  readonly reserve?: (bytes: number) => boolean;
}

/**
 * Reads a body into one growing buffer of at most twice its length. A client may send single bytes, and a buffer per chunk would
 * take 100 times the memory. Never rejects.
 */
export function readBytes(incoming: IncomingMessage, options: BodyOptions): Promise<Body> {
  const { maxBytes, reserve, signal } = options;
  return new Promise((resolve) => {
    let bytes = Buffer.alloc(0);
    let length = 0;
    const settle = (body: Body): void => {
      // The stream keeps flowing and discards the rest. Otherwise the client would not receive the response.
      incoming.off("data", onData).off("end", onEnd).off("close", onAborted).off("error", onAborted);
      signal?.removeEventListener("abort", onAborted);
      resolve(body);
    };
    const append = (chunk: Buffer, total: number): void => {
      if (total > bytes.length) {
        const grown = Buffer.allocUnsafeSlow(Math.min(maxBytes, Math.max(total, 2 * bytes.length)));
        bytes.copy(grown, 0, 0, length);
        bytes = grown;
      }
      length += chunk.copy(bytes, length);
    };
    const onData = (chunk: Buffer): void => {
      const total = length + chunk.length;
      if (total > maxBytes) settle({ kind: "tooLarge" });
      else if (reserve?.(total) === false) settle({ kind: "noRoom" });
      else append(chunk, total);
    };
    const onEnd = (): void => settle({ kind: "complete", bytes: bytes.subarray(0, length) });
    const onAborted = (): void => settle({ kind: "aborted" });
    incoming.on("data", onData).on("end", onEnd).on("close", onAborted).on("error", onAborted);
    signal?.addEventListener("abort", onAborted);
    if (signal?.aborted === true) onAborted();
  });
}
