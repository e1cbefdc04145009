import { Value } from "../../../../kernel/values/value.ts";
import type { ObjectRecord } from "../../store.ts";
import { encodeState, packState } from "./record.ts";

const PACK = Symbol("pack");
/** All lazy records share one getter. V8 would keep a getter of their own, and so their state, until a full garbage collection. */
const LAZY_STATE = {
  enumerable: true,
  get(this: { [PACK](): Uint8Array }): Uint8Array {
    return this[PACK]();
  },
};

/**
 * One version of an object's state. A decoded state takes several times the memory of its encoding, so the copy for reads is held
 * weakly: a busy object decodes it once per full garbage collection, and an idle one keeps only the bytes.
 */
export class Snapshot {
  /** An immutable state has no bytes until they are needed. */
  #content: Uint8Array | Immutable;
  #decoded: WeakRef<Value | Immutable> | undefined;

  constructor(content: Uint8Array | Immutable) {
    this.#content = content;
  }

  get bytes(): Uint8Array {
    return this.#content instanceof Immutable ? encodeState(this.#content.state).bytes : this.#content;
  }

  /** Takes equal bytes, so that the record that the former ones were part of can be collected. */
  set bytes(bytes: Uint8Array) {
    if (this.#content instanceof Immutable) this.#decoded = new WeakRef(this.#content);
    this.#content = bytes;
  }

  /** Returns the shared copy of the state for reads and `self.after`. It is frozen, unless it is an immutable one. */
  readOnly(): unknown {
    let value = this.#content instanceof Immutable ? this.#content : this.#decoded?.deref();
    if (value === undefined) {
      value = Value.fromBytes(this.bytes);
      this.#decoded = new WeakRef(value);
    }
    return value instanceof Immutable ? value.state : value.getSharingParts();
  }

  mutableCopy(): unknown {
    return Value.fromBytes(this.bytes).mutableCopy();
  }
}

/** A state that its definition has promised never to modify: see `immutableState`. */
export class Immutable {
  constructor(readonly state: unknown) {}
}

/** Returns a record that encodes the snapshot when its `state` is first read. */
export function lazyRecord(version: number, alarmMs: number | undefined, snapshot: Snapshot): ObjectRecord {
  let packed: ReturnType<typeof packState> | undefined;
  const pack = (): Uint8Array => {
    packed ??= packState(snapshot.bytes, undefined);
    snapshot.bytes = packed.state;
    return packed.bytes;
  };
  return Object.defineProperty<object>(
    { version, alarmMs, [PACK]: pack },
    "state",
    LAZY_STATE,
  ) as ObjectRecord;
}
