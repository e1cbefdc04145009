import { Value } from "../../../../kernel/values/value.ts";

/**
 * One version of an object's state. A decoded state takes several times the memory of its encoding, so the copy for reads is held
 * weakly: a busy object decodes it once per full garbage collection, and an idle one keeps only the bytes.
 */
export class Snapshot {
  /** May be replaced by equal bytes, so that the record they were part of can be collected. */
  bytes: Uint8Array;
  #decoded: WeakRef<Value> | undefined;

  constructor(bytes: Uint8Array) {
    this.bytes = bytes;
  }

  /** Returns the shared, frozen copy of the state for reads and `self.after`. */
  readOnly(): unknown {
    let value = this.#decoded?.deref();
    if (value === undefined) {
      value = Value.fromBytes(this.bytes);
      this.#decoded = new WeakRef(value);
    }
    return value.getSharingParts();
  }

  mutableCopy(): unknown {
    return Value.fromBytes(this.bytes).mutableCopy();
  }
}
