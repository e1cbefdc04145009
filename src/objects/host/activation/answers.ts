import { LimitExceededError } from "../../../kernel/errors.ts";
import { MalformedError } from "../../../kernel/malformed.ts";
import { pack, unpack } from "../../../kernel/msgpack.ts";

/** How many calls with an `id` an object remembers. */
const MAX_ANSWERS = 64;

/** Placeholder for the result of a call that has used `self.save()` but is not known to have finished. */
export const STARTED_MARKER = new Uint8Array(0);

/** A dropped answer is stored as `STARTED_MARKER` plus a flag. Releases that do not know the flag also refuse to run the call again. */
export type RememberedCall = readonly [id: string, answer: Uint8Array, isDropped?: boolean];

/** The latest calls with an `id`, oldest first, or undefined if none. Kept as MessagePack, because 64 decoded entries take 10 KB. */
export type Answers = Buffer | undefined;

/** Validates the remembered results in a stored record. @throws MalformedError */
export function checkAnswers(entries: readonly unknown[]): void {
  for (const entry of entries) {
    const [id, bytes] = Array.isArray(entry) ? (entry as readonly unknown[]) : [];
    if (typeof id !== "string" || !(bytes instanceof Uint8Array))
      throw new MalformedError("not the answer of an object");
  }
}

export function findAnswer(answers: Answers, id: string): RememberedCall | undefined {
  // Most calls are not repeats, and a search of the bytes is faster than decoding them.
  if (answers === undefined || !answers.includes(id)) return undefined;
  return decode(answers).findLast(([known]) => known === id);
}

/**
 * Remembers a call's result, if one is given. Keeps the newest result, and as many older ones as fit in `maxBytes`. Their ids
 * stay.
 */
export function withAnswer(
  answers: Answers,
  added: RememberedCall | undefined,
  maxBytes: number,
): Uint8Array | undefined {
  if (added === undefined && (answers === undefined || answers.length <= maxBytes)) return answers;
  const others = answers === undefined ? [] : decode(answers).filter(([id]) => id !== added?.[0]);
  const calls = (added === undefined ? others : [...others, added]).slice(-MAX_ANSWERS);
  let bytes = 0;
  const newestFirst = calls.reverse().map((call, age): RememberedCall => {
    const [id, { length }] = call;
    if (age > 0 && length > 0 && bytes + length > maxBytes) return [id, STARTED_MARKER, true];
    bytes += length;
    return call;
  });
  return pack(newestFirst.reverse());
}

export function droppedAnswerError(maxBytes: number): LimitExceededError {
  const what =
    "A call with this id has already succeeded, and was not run again. Its answer was dropped to make room for newer ones";
  return new LimitExceededError("answerBytes", maxBytes, what);
}

function decode(answers: Buffer): readonly RememberedCall[] {
  return unpack(answers) as readonly RememberedCall[];
}
