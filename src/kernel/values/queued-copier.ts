import type { Value } from "./value.ts";
import { ValueCopier } from "./value-copier.ts";

/** What a `Value` and its byte array take in addition to their content. */
const ENCODED_OVERHEAD_BYTES = 256;

/** For up to this many readers, decoding is faster than building a copier. */
const DECODED_READS = 3;

export type Copier = Pick<ValueCopier, "copy">;

/**
 * Returns a copier that may wait in a queue, which counts only the value's `decodedBytes`. The `ValueCopier` of a value with many
 * Dates takes several times that, so such a value waits in its encoded form.
 */
export function queuedCopierOf(value: Value): Copier {
  const copier = value.copier();
  const isSmall = copier.overheadBytes <= ENCODED_OVERHEAD_BYTES + value.decodedBytes / 8;
  return isSmall ? copier : new WeakCopier(value.ownedCopy());
}

class WeakCopier implements Copier {
  #reads = 0;
  #copier: WeakRef<ValueCopier> | undefined;

  constructor(private readonly value: Value) {}

  copy(): unknown {
    this.#reads += 1;
    if (this.#reads <= DECODED_READS) return this.value.get();
    let copier = this.#copier?.deref();
    if (copier === undefined) {
      copier = new ValueCopier(this.value.get() as object);
      this.#copier = new WeakRef(copier);
    }
    return copier.copy();
  }
}
