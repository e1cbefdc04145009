import { HIDDEN, showKey } from "./describe-value.ts";

/** Longer messages are cut, which also bounds the cost of searching them. */
const MAX_MESSAGE_CHARS = 500;
/** Bounds the work for an input with many similar strings. */
const MAX_CANDIDATES = 32;
/** Shorter values are no secrets. */
const MIN_CHARS = 3;
/** A message may truncate a value. So a match of this many characters counts if the message breaks off there. */
const PREFIX_CHARS = 8;
/** Words and round numbers, which a message may contain by itself: "Your password needs 100 characters". */
const PROSE = /^(?:[\p{L} ]{1,12}|-?\d{1,3}0*)$/u;
/** Any other long word that equals the refused value is a repetition of it, as in "swordfish is too weak". */
const UNCOMMON_WORD = /^(?!(?:password|username|characters?|required|expected|received)$)\p{L}{8,}$/iu;
const INTRODUCED = /(?:\b(?:received|was|got)|:) $/i;
const QUOTE = /["'`]/;
/** What makes a match a part of a longer word, number or address. */
const JOINED_BEFORE = /(?:[\p{L}\p{N}_@]|[\p{L}\p{N}][.-])$/u;
const JOINED_AFTER = /^[.@-]?[\p{L}\p{N}_]/u;

/**
 * Removes the strings and numbers of a value from a message in which another library or a server repeats them, as Valibot, ArkType
 * and Redis do. Text that only happens to equal the value stays: a gap there would garble the message, and give the value away.
 *
 * @param surroundings the whole input that the value is a part of. Its unmistakable parts are removed too, also in another case
 */
export function redact(message: string, value: unknown, surroundings?: unknown): string {
  const text = message.slice(0, MAX_MESSAGE_CHARS);
  const isHidden = new Uint8Array(text.length);
  for (const form of formsOf(value)) markRepetitions(text, form, isHidden);
  for (const form of candidatesIn(text, surroundings))
    for (const cased of new Set([form, form.toLowerCase(), form.toUpperCase()]))
      markRepetitions(text, cased, isHidden);
  let result = "";
  for (let index = 0; index < text.length; index += 1) {
    if (isHidden[index] === 0) result += text[index];
    else if (isHidden[index - 1] !== 1) result += HIDDEN;
  }
  return result;
}

/** Returns the unmistakable parts of an input that the text may repeat. */
function candidatesIn(text: string, input: unknown): ReadonlySet<string> {
  const lowerText = text.toLowerCase();
  const found = new Set<string>();
  for (const form of formsOf(input)) {
    if (form.length < PREFIX_CHARS || PROSE.test(form)) continue;
    if (lowerText.includes(form.slice(0, PREFIX_CHARS).toLowerCase())) found.add(form);
    if (found.size === MAX_CANDIDATES) break;
  }
  return found;
}

/** Yields each string and number as it is, without padding, and as JSON. */
function* formsOf(value: unknown): Iterable<string> {
  for (const leaf of leavesOf(value)) {
    const plain = leaf.slice(0, MAX_MESSAGE_CHARS);
    for (const form of new Set([plain, plain.trim(), JSON.stringify(plain).slice(1, -1)]))
      if (form.length >= MIN_CHARS) yield form;
  }
}

function markRepetitions(text: string, form: string, isHidden: Uint8Array): void {
  const prefix = form.slice(0, PREFIX_CHARS);
  for (let start = text.indexOf(prefix); start >= 0; start = text.indexOf(prefix, start + 1)) {
    let end = start + prefix.length;
    while (end < text.length && text[end] === form[end - start]) end += 1;
    const [before, after] = [text.slice(0, start), text.slice(end)];
    const isCut = end === MAX_MESSAGE_CHARS || /^(?:\.\.\.|…)/.test(after);
    if (end - start < form.length ? isCut : isRepetition(before, form, after)) isHidden.fill(1, start, end);
  }
}

function isRepetition(before: string, form: string, after: string): boolean {
  if (QUOTE.test(before.slice(-1)) && before.slice(-1) === after[0]) return true;
  if (JOINED_BEFORE.test(before) || JOINED_AFTER.test(after)) return false;
  return !PROSE.test(form) || UNCOMMON_WORD.test(form) || INTRODUCED.test(before);
}

function* leavesOf(value: unknown): Iterable<string> {
  // A set is iterated while it grows, and visits each shared or circular part once.
  const parts = new Set([value]);
  for (const part of parts) {
    if (typeof part === "string" || typeof part === "number" || typeof part === "bigint") yield String(part);
    else if (part instanceof String || part instanceof URL) yield String(part);
    else if (part instanceof Set) for (const child of part) parts.add(child);
    else if (Array.isArray(part)) for (const child of Object.values(part)) parts.add(child);
    else if (typeof part === "object" && part !== null && !ArrayBuffer.isView(part))
      for (const [key, child] of part instanceof Map ? part : Object.entries(part)) {
        // Schemas quote unknown keys, and those of a record may be tokens.
        if (showKey(key) === HIDDEN) parts.add(key);
        parts.add(child);
      }
  }
}
