/** Longer texts are not cached. */
const MAX_CACHED_BYTES = 256;
const SLOTS = 1_024;
const ASCII = /^[\x20-\x7e]*$/;

const RECENT = Array.from({ length: SLOTS }, () => "");

/** It works on any Uint8Array, which saves creating a Buffer view. */
const { utf8Slice } = Buffer.prototype as Buffer & { utf8Slice(start: number, end: number): string };

/**
 * Decodes UTF-8 text that is likely to recur, such as a subject, a node id or a key. A new string would need a native call, and
 * would have to be hashed again by each table that it is looked up in. So recent ones are reused.
 */
export function readRecentText(bytes: Uint8Array, start: number, end: number): string {
  const length = end - start;
  if (length > MAX_CACHED_BYTES) return utf8Slice.call(bytes, start, end);
  let hash = 0;
  for (let at = start; at < end; at += 1) hash = (Math.imul(hash, 31) + (bytes[at] as number)) | 0;
  const slot = hash & (SLOTS - 1);
  const recent = RECENT[slot] as string;
  let same = recent.length === length ? 0 : -1;
  while (same >= 0 && same < length) same = recent.charCodeAt(same) === bytes[start + same] ? same + 1 : -1;
  if (same === length) return recent;
  const text = utf8Slice.call(bytes, start, end);
  if (ASCII.test(text)) RECENT[slot] = text;
  return text;
}
