import { TupleWriter } from "./tuple-writer.ts";

export { asPlain, HEADER_BYTES, plainView, readLength, skipValue } from "./msgpack-format.ts";
export { unpack } from "./tuple-reader.ts";

const writer = new TupleWriter();

/** Encodes null, undefined, booleans, numbers (-0 as 0), 64-bit bigints, strings, Uint8Arrays, arrays and plain objects. */
export function pack(tree: unknown): Uint8Array {
  return writer.pack(tree);
}
