import { fraction, type SeededRandom } from "../../../src/kernel/random.ts";
import type { BusMessage } from "./bus-observer.ts";

/** Byte offsets of header fields in a frame. */
export const VERSION_BYTE = 2;
export const CLUSTER_BYTE = 4;
const SEQUENCE_BYTE = 16;
const SENDER_BYTE = 38;
/** The length of a node id's suffix: `@` and the incarnation number. */
const INCARNATION_BYTES = 18;

/** Whether the message was sent on a subject that all nodes subscribe to. */
export function isBroadcast({ subject }: BusMessage): boolean {
  return subject.split(".").at(-2) === "all";
}

/** Returns up to `count` evenly spaced items. */
export function sample<T>(from: readonly T[], count: number): readonly T[] {
  const step = Math.max(1, Math.floor(from.length / count));
  return from.filter((_, index) => index % step === 0).slice(0, count);
}

/** Returns a copy of the frame with one byte changed. */
export function withChangedByte(data: Uint8Array, at: number, by: number): Buffer {
  const copy = Buffer.from(data);
  copy[at] = ((copy[at] ?? 0) + by) & 0xff;
  return copy;
}

/** Returns a copy of the frame with a much higher sequence number. */
export function withHigherSequence(data: Uint8Array): Buffer {
  const copy = Buffer.from(data);
  copy.writeUInt32BE(copy.readUInt32BE(SEQUENCE_BYTE + 4) + 1_000_000, SEQUENCE_BYTE + 4);
  return copy;
}

/** Returns a copy of the frame with the sender `evil` and up to three random bytes corrupted. */
export function fromUnknownNode(data: Uint8Array, sequence: number, random: SeededRandom): Buffer {
  const copy = Buffer.from(data);
  copy.writeUInt32BE(sequence, SEQUENCE_BYTE + 4);
  const at = copy.indexOf("@");
  const sender = Buffer.concat([Buffer.from("evil"), copy.subarray(at, at + INCARNATION_BYTES)]);
  const body = Buffer.from(copy.subarray(at + INCARNATION_BYTES));
  for (let flips = Math.floor(fraction(random) * 4); flips > 0; flips -= 1) {
    body[Math.floor(fraction(random) * body.length)] = Math.floor(fraction(random) * 256);
  }
  const head = Buffer.from(copy.subarray(0, SENDER_BYTE));
  head[SENDER_BYTE - 1] = sender.length;
  return Buffer.concat([head, sender, body]);
}

export function randomBytes(random: SeededRandom, count: number): Buffer {
  return Buffer.from(Array.from({ length: count }, () => Math.floor(fraction(random) * 256)));
}
