import { Value } from "../kernel/values/value.ts";
import { copyBytes, isBuffer, isBytes, viewBytes } from "../kernel/values/value-bytes.ts";
import { readText } from "../kernel/values/value-text.ts";

/** A message, decoded as far as all its receivers can share it. */
export interface Payload {
  /** The message itself if `isShared`. Otherwise each receiver gets its own copy from `copyOf`. */
  readonly content: unknown;
  /** Estimated size in memory. */
  readonly bytes: number;
  readonly trace?: MessageTrace | undefined;
}

/** Links the span of a handler to the span that sent its message. */
export interface MessageTrace {
  readonly context: string;
  /** The group or topic that the message was published to. */
  readonly destination: string | undefined;
}

/** @param context the sender's span. If undefined, the payload is returned as it is */
export function withTrace(payload: Payload, context: string | undefined, destination?: string): Payload {
  if (context === undefined) return payload;
  const bytes = payload.bytes + (payload.trace === undefined ? context.length : 0);
  return { content: payload.content, bytes, trace: { context, destination } };
}

/**
 * Decodes a value within a larger byte array. Strings and byte arrays are read in place.
 *
 * @param buffer `bytes.buffer`, from a caller that reads many values: that getter is slow
 * @throws MalformedError if the bytes are not a valid value
 */
export function readPayload(
  bytes: Uint8Array,
  start: number,
  end: number,
  buffer?: ArrayBufferLike,
): Payload {
  const content = readText(bytes, start, end) ?? viewBytes(bytes, start, end, buffer);
  if (content !== undefined) return { content, bytes: end - start };
  return decoded(Value.fromBytes(bytes.subarray(start, end)));
}

/**
 * Like `readPayload`, for a value that this node has just encoded.
 *
 * @param source the original value, if the payload is delivered before user code runs again. A byte array is then used directly.
 */
export function payloadOf(value: Value, source?: unknown): Payload {
  const { length } = value.bytes;
  const content = isBytes(source) ? source : viewBytes(value.bytes, 0, length);
  return content === undefined ? decoded(value) : { content, bytes: length };
}

/**
 * Decodes a message that its only receiver may change.
 *
 * @throws MalformedError if the bytes are not a valid value
 */
export function mutablePayload(value: Value): Payload {
  const size = { frozen: false, objectBytes: 0 };
  const content = value.mutableCopy(size);
  return { content, bytes: value.bytes.length + size.objectBytes };
}

/** Returns the message for a payload that has only one receiver. */
export function ownMessage({ content }: Payload): unknown {
  return isShared(content) ? content : copyOf(content);
}

/** Returns a copy of the message in which nothing is frozen. */
export function mutableMessage(payload: Payload): unknown {
  const { content } = payload;
  if (content instanceof Value) return content.mutableCopy();
  if (typeof content !== "object" || content instanceof Uint8Array) return ownMessage(payload);
  // It was accepted already, perhaps under the higher limit of another node.
  const limit = { name: "messageBytes", bytes: Number.MAX_SAFE_INTEGER };
  return Value.encode(content, limit, "message").mutableCopy();
}

function decoded(value: Value): Payload {
  return { content: value.forFanOut(), bytes: value.decodedBytes };
}

/**
 * True if receivers can share the message. A `Value` is copied for each receiver, and bytes are copied so that no user sees a
 * frame.
 */
export function isShared(message: unknown): boolean {
  return typeof message !== "object" || !(message instanceof Uint8Array || message instanceof Value);
}

/** Returns one receiver's own copy of a message that is not shared. */
export function copyOf(message: unknown): unknown {
  if (message instanceof Uint8Array) return copyBytes(message, isBuffer(message));
  return (message as Value).getSharingParts();
}
