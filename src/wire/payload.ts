import { Value } from "../kernel/value.ts";
import { readText, viewBytes } from "../kernel/value-flat.ts";
import { isBytes } from "../kernel/value-tree.ts";

/** A message that is decoded as far as all its readers can share it. */
export interface Payload {
  /** The message itself if `isShared`. Otherwise each reader gets `copyOf` it. */
  readonly content: unknown;
  /** An estimate of its memory. */
  readonly bytes: number;
}

/**
 * Decodes a value inside a larger array of bytes. A string or byte array is read in place.
 *
 * @throws MalformedError when the bytes are not a value
 */
export function readPayload(bytes: Uint8Array, start: number, end: number): Payload {
  const content = readText(bytes, start, end) ?? viewBytes(bytes, start, end);
  if (content !== undefined) return { content, bytes: end - start };
  return decoded(Value.fromBytes(bytes.subarray(start, end)));
}

/**
 * As `readPayload`, for a value that this node has just encoded.
 *
 * @param source what was encoded, if the payload is delivered before users' code runs again. A byte array then needs no view
 */
export function payloadOf(value: Value, source?: unknown): Payload {
  const { length } = value.bytes;
  const content = isBytes(source) ? source : viewBytes(value.bytes, 0, length);
  return content === undefined ? decoded(value) : { content, bytes: length };
}

/** The message for its only reader. */
export function ownMessage({ content }: Payload): unknown {
  return isShared(content) ? content : copyOf(content);
}

function decoded(value: Value): Payload {
  return { content: value.forMany(), bytes: value.decodedBytes };
}

/** Neither a value that is made anew for each reader, nor bytes: nobody is ever given a view of a frame. */
export function isShared(message: unknown): boolean {
  return typeof message !== "object" || !(message instanceof Value || message instanceof Uint8Array);
}

/** One reader's own, of a message that is not shared. */
export function copyOf(message: unknown): unknown {
  return message instanceof Value ? message.get() : new Uint8Array(message as Uint8Array);
}
