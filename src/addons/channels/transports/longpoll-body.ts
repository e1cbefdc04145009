import type { IncomingMessage } from "node:http";
import { type Body, readBytes } from "../../web/body.ts";
import type { ChannelLimits } from "../limits/limits.ts";

type BodyLimits = Pick<ChannelLimits, "batchBytes" | "batchesBytes" | "sockets">;

/**
 * Limits the total size of the request bodies that are being read or processed. The first bytes of each body are free. Otherwise a
 * few clients that send large bodies slowly would block all others.
 */
export class Bodies {
  readonly #limits: BodyLimits;
  /** The free bytes of all clients add up to `batchesBytes`. */
  readonly #freeBytes: number;
  #bytes = 0;

  constructor(limits: BodyLimits) {
    this.#limits = limits;
    this.#freeBytes = Math.floor(limits.batchesBytes / limits.sockets);
  }

  /** The bytes that count against `batchesBytes`. */
  get bytes(): number {
    return this.#bytes;
  }

  /** Reads a body and passes it to `use`. It counts until `use` has settled. */
  async receive<T>(
    request: IncomingMessage,
    signal: AbortSignal,
    use: (body: Body) => Promise<T>,
  ): Promise<T> {
    let counted = 0;
    const reserve = (length: number): boolean => {
      const excess = Math.max(0, length - this.#freeBytes);
      this.#bytes += excess - counted;
      counted = excess;
      return counted === 0 || this.#bytes <= this.#limits.batchesBytes;
    };
    try {
      return await use(await readBytes(request, { maxBytes: this.#limits.batchBytes, signal, reserve }));
    } finally {
      this.#bytes -= counted;
    }
  }
}
