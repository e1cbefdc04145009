import { LimitExceededError } from "../../../kernel/errors/errors.ts";
import { endOfHeader, type Header, type Incoming, nestsAtMost } from "./frame-scan.ts";
import type { ClientMessage, Ref, ServerMessage } from "./messages.ts";

// Version 2 of the Phoenix protocol. A text frame is the JSON array [join_ref, ref, topic, event, payload]. A client's binary frame
// has a kind byte, one length byte for each of these four strings, the strings, and then the payload.

export const HEARTBEAT_TOPIC = "phoenix";
/** The maximum size of a topic, an event or a reference. Binary frames store each length in one byte. */
export const HEADER_BYTES = 255;
const BINARY_PUSH = 0;

const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** A client sent a frame that violates the protocol. */
export class MalformedFrameError extends Error {
  override readonly name = "MalformedFrameError";
}

/** @throws MalformedFrameError */
export function decodeText(text: string, payloadDepth: number): ClientMessage {
  // The frame's own array is one more level.
  if (!nestsAtMost(text, payloadDepth + 1))
    throw new MalformedFrameError(`A payload may be nested at most ${payloadDepth} levels deep.`);
  const parts = parse(text);
  if (!Array.isArray(parts) || parts.length !== 5)
    throw new MalformedFrameError("A text frame must be a JSON array of five items.");
  const [joinRef, ref, topic, event, payload] = parts as readonly unknown[];
  if (typeof topic !== "string" || typeof event !== "string")
    throw new MalformedFrameError("Topic and event must be strings.");
  return { joinRef: checkRef(joinRef), ref: checkRef(ref), topic, event: checkHeader(event), payload };
}

/**
 * Decodes only the header, which is enough to refuse the frame with a reply.
 *
 * @throws MalformedFrameError
 */
export function decodeHeader(frame: Incoming): Header {
  if (typeof frame !== "string") return decodeBinaryHeader(frame);
  const end = endOfHeader(frame);
  if (end < 0) throw new MalformedFrameError("A text frame must be a JSON array of five items.");
  return decodeText(`${frame.slice(0, end)},null]`, 0);
}

/** @throws MalformedFrameError */
export function decodeBinaryHeader(bytes: Uint8Array): Header {
  if (bytes[0] !== BINARY_PUSH) throw new MalformedFrameError("A binary frame of a client must be a push.");
  const lengths = bytes.subarray(1, 5);
  if (lengths.length < 4) throw new MalformedFrameError("A binary frame is incomplete (lengths).");
  let offset = 5;
  const texts = [...lengths].map((length) => {
    const text = bytes.subarray(offset, offset + length);
    if (text.length < length) throw new MalformedFrameError("A binary frame is incomplete (header).");
    offset += length;
    return decodeUtf8(text);
  });
  const [joinRef = "", ref = "", topic = "", event = ""] = texts;
  return { joinRef: joinRef === "" ? null : joinRef, ref: ref === "" ? null : ref, topic, event };
}

export function encode(message: ServerMessage): string {
  const { joinRef, topic } = message;
  switch (message.kind) {
    case "reply": {
      const payload = `{"status":"${message.status}","response":${message.json}}`;
      return encodePush(framePrefix(joinRef, message.ref, topic), "phx_reply", payload);
    }
    case "push":
      return encodePush(framePrefix(joinRef, null, topic), message.event, message.json);
    case "closed":
      return encodePush(framePrefix(joinRef, joinRef, topic), "phx_close", "{}");
    case "crashed":
      // The cause is only for the server's log.
      return encodePush(framePrefix(joinRef, joinRef, topic), "phx_error", '{"reason":"crashed"}');
  }
}

/** The start of a frame, up to the event. It is the same for all pushes of one join. */
export function framePrefix(joinRef: Ref, ref: Ref, topic: string): string {
  return JSON.stringify([joinRef, ref, topic]).slice(0, -1);
}

export function encodePush(prefix: string, event: string, json: string): string {
  return `${prefix},${JSON.stringify(event)},${json}]`;
}

export function encodeBroadcast(topic: string, event: string, json: string): Buffer {
  return Buffer.from(encode({ kind: "push", joinRef: null, topic, event, json }));
}

/**
 * A frame over `outboundBytes` would close the client as a slow reader, again after every reconnect, without an error for the sender.
 *
 * @throws LimitExceededError
 */
export function checkFrameSize(message: ServerMessage, outboundBytes: number): void {
  const bytes = Buffer.byteLength(encode(message));
  if (bytes <= outboundBytes) return;
  const what = message.kind === "push" ? `The frame for ${message.event}` : "The reply";
  throw new LimitExceededError("outboundBytes", outboundBytes, `${what} has ${bytes} bytes`);
}

function parse(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    throw new MalformedFrameError("A text frame must be valid JSON.");
  }
}

function checkRef(ref: unknown): Ref {
  // Phoenix echoes any reference, and some clients count with numbers.
  if (ref === null || (typeof ref === "number" && Number.isSafeInteger(ref))) return ref;
  if (typeof ref !== "string")
    throw new MalformedFrameError("A reference must be a string, an integer or null.");
  return checkHeader(ref);
}

/** Topics need no such check, because no route matches a longer one. */
function checkHeader(text: string): string {
  if (text.length <= HEADER_BYTES && Buffer.byteLength(text) <= HEADER_BYTES) return text;
  throw new MalformedFrameError(`Events and references may have at most ${HEADER_BYTES} bytes.`);
}

function decodeUtf8(bytes: Uint8Array): string {
  try {
    return decoder.decode(bytes);
  } catch {
    throw new MalformedFrameError("The header of a binary frame must be UTF-8.");
  }
}
