import { HIDDEN } from "./describe.ts";

/** Longer messages are cut, which also bounds the cost of searching them. */
const MAX_MESSAGE_CHARS = 500;
/** Shorter values are no secrets, and often equal a bound in the message. */
const MIN_CHARS = 3;
/** A message may truncate a value. So a match of this many characters at its start counts, also inside a word. */
const PREFIX_CHARS = 8;
const WORD_CHARACTER = /[\p{L}\p{N}]/u;

/**
 * Removes the strings and numbers of a value from a message that another library or a server wrote about it. Valibot, ArkType and
 * Redis repeat what they refuse.
 *
 * @param whole what the value is a part of. Its long strings are removed too, as a rule about two fields may mention both
 */
export function redact(message: string, value: unknown, whole?: unknown): string {
  const start = message.slice(0, MAX_MESSAGE_CHARS);
  const text = fold(start);
  const isHidden = new Uint8Array(text.length);
  for (const form of formsOf(value, MIN_CHARS)) markMentions(text, form, isHidden);
  if (whole !== value) for (const form of formsOf(whole, PREFIX_CHARS)) markMentions(text, form, isHidden);
  let result = "";
  for (let index = 0; index < start.length; index += 1) {
    if (isHidden[index] === 0) result += start[index];
    else if (isHidden[index - 1] !== 1) result += HIDDEN;
  }
  return result;
}

/** Yields each string and number as it is and as JSON, without case and padding, since a schema may have changed those. */
function* formsOf(value: unknown, minChars: number): Iterable<string> {
  for (const leaf of leavesOf(value)) {
    const plain = leaf.trim().slice(0, MAX_MESSAGE_CHARS);
    if (plain.length < minChars) continue;
    yield fold(plain);
    const escaped = JSON.stringify(plain).slice(1, -1);
    if (escaped !== plain) yield fold(escaped);
  }
}

function markMentions(text: string, form: string, isHidden: Uint8Array): void {
  const prefix = form.slice(0, PREFIX_CHARS);
  for (let start = text.indexOf(prefix); start >= 0; ) {
    let end = start + prefix.length;
    while (end < text.length && text[end] === form[end - start]) end += 1;
    if (isMention(text, start, end, form)) isHidden.fill(1, start, end);
    start = text.indexOf(prefix, end);
  }
}

/** False if the match is only a part of a longer word, or the bound of a comparison such as `>=100`. */
function isMention(text: string, start: number, end: number, form: string): boolean {
  if (/[<>]=?$/.test(text.slice(Math.max(0, start - 2), start)) && Number.isFinite(Number(form)))
    return false;
  return form.length >= PREFIX_CHARS || !WORD_CHARACTER.test((text[start - 1] ?? "") + (text[end] ?? ""));
}

/** Converts to lower case. `İ` is the only character whose lower case is longer, which would shift the positions. */
function fold(text: string): string {
  return text.replaceAll("İ", "i").toLowerCase();
}

function* leavesOf(value: unknown): Iterable<string> {
  // A set is iterated while it grows, and visits each shared or circular part once.
  const parts = new Set([value]);
  for (const part of parts) {
    if (typeof part === "string" || typeof part === "number" || typeof part === "bigint") yield String(part);
    else if (part instanceof String || part instanceof URL) yield String(part);
    else if (typeof part === "object" && part !== null && !ArrayBuffer.isView(part))
      for (const child of part instanceof Map || part instanceof Set ? part.values() : Object.values(part))
        parts.add(child);
  }
}
