import { Unpackr } from "msgpackr";
import { MalformedError } from "../errors/malformed.ts";
import { plainView, scan } from "./msgpack-format.ts";
import { readOne } from "./tuple-reader.ts";
import { TupleWriter } from "./tuple-writer.ts";

export { asPlain, HEADER_BYTES, plainView, readLength, skipValue } from "./msgpack-format.ts";

/** Up to this size, msgpackr takes longer to set up than it saves. */
const SMALL_VALUE_BYTES = 512;

// Plain MessagePack, without msgpackr's records (which it reads with generated code), classes and references. Values that would
// need these features are encoded as plain trees, and decoded by code that validates everything.
const unpackr = new Unpackr({
  useRecords: false,
  mapsAsObjects: true,
  moreTypes: false,
  structuredClone: false,
});
const writer = new TupleWriter();

/** Encodes null, undefined, booleans, numbers (-0 as 0), 64-bit bigints, strings, Uint8Arrays, arrays and plain objects. */
export function pack(tree: unknown): Uint8Array {
  return writer.pack(tree);
}

/**
 * Decodes one value, which must span all of `bytes`. Byte arrays in the result are views of `bytes`.
 *
 * @throws MalformedError and no other error, for any input. Memory and time are proportional to the input's length.
 */
export function unpack(bytes: Uint8Array): unknown {
  const end = scan(bytes, 0);
  if (Math.abs(end) !== bytes.length) throw new MalformedError("bytes after the end of a value");
  if (end < 0) return readOne(bytes);
  try {
    // Without a view, msgpackr would add a property to the caller's array, and would return Buffers if given a Buffer.
    return unpackr.unpack(plainView(bytes));
  } catch (error) {
    // After the scan, the only remaining failure is a stack overflow from deep nesting.
    throw new MalformedError("a value that cannot be decoded", { cause: error });
  }
}

/** Like `unpack`, but faster for a small value. */
export function readValue(bytes: Uint8Array): unknown {
  return bytes.length > SMALL_VALUE_BYTES ? unpack(bytes) : readOne(bytes);
}
