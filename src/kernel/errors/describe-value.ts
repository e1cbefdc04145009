import { looseFields } from "../validation/unknown-fields.ts";
import { quote } from "./quote.ts";

/* What errors may say about a refused value. Any value may be a secret, unless the place that it was given for is listed here. */

/** Stands for a value that may be a secret. */
export const HIDDEN = "(hidden)";

/** Places for names that a program has chosen. Logs and spans are full of these anyway. */
const NAME_PLACE = /^(?:topic|event|type|read|calls|pattern|path|pid|server|(?:to|target)\.(?:scope|name))$/;
/** Places for numbers, choices and short names, by their last word: that of `ttlMs`, `--ttl-ms` and `LEASE_TTL_MS` is `ms`. */
const SETTING_WORDS: ReadonlySet<string> = new Set([
  ...["ms", "bytes", "port", "limit", "mailbox", "concurrency", "objects", "replicas", "bound", "version"],
  ...["deployment", "score", "seeds", "strategy", "level", "leases", "error", "lost", "strict", "wait"],
  ...[
    "overwrite",
    "only",
    "routing",
    "name",
    "node",
    "cluster",
    "host",
    "namespace",
    "bucket",
    "table",
    "prefix",
  ],
]);
const LAST_WORD = /(?:[A-Z]?[a-z]+|[A-Z]+)$/;
/** All limits are numbers, and so are the flags that have a parser. */
const NUMBER_PLACE = /^(?:limits\.|--|servers$)/;
/** A secret can still land in such a place, as when two variables are swapped. So only a short word or number is shown. */
const SHORT_WORD = /^(?:[\p{L}\p{N}\s_.,+*/"'-]{1,12}|[\d.]{1,15})$/u;
const FILE_PLACE = /(?:File|_CREDS|_NKEY)$/;
/** A path, as opposed to the key or password that is often given in its place. */
const FILE_PATH =
  /^(?=[~.]{0,2}\/|[a-z]:\\|.*\.(?:creds|pem|crt|key)$)(?:[a-z]:)?[\p{L}\p{N}_ .~/\\-]{1,200}$/iu;

/** Names the kind and size of a value, but nothing of its content. Never throws. */
export function describeValue(value: unknown): string {
  if (value === undefined || value === null || typeof value === "boolean") return String(value);
  if (typeof value === "number" && !Number.isFinite(value)) return String(value);
  if (typeof value === "string")
    return value === "" ? '""' : `a string of ${count(value.length, "character")}`;
  if (typeof value !== "object") return `a ${typeof value}`;
  try {
    if (Array.isArray(value)) return `an array of ${count(value.length, "item")}`;
    const name: unknown = Object.getPrototypeOf(value)?.constructor?.name;
    return typeof name === "string" && name !== "" && name !== "Object"
      ? `an instance of ${name}`
      : "an object";
  } catch {
    // A proxy can throw.
    return "an object";
  }
}

function count(number: number, noun: string): string {
  return `${number} ${noun}${number === 1 ? "" : "s"}`;
}

/** True if this value cannot be a secret, given the option, flag, variable or argument that it was passed as. */
export function isHarmless(place: string, value: unknown): boolean {
  if (value === undefined || value === null || value === "" || typeof value === "boolean") return true;
  if (typeof value === "number") return NAME_PLACE.test(place) || isSetting(place);
  if (typeof value !== "string") return false;
  if (FILE_PLACE.test(place)) return FILE_PATH.test(value);
  return NAME_PLACE.test(place) || (isSetting(place) && SHORT_WORD.test(value));
}

function isSetting(place: string): boolean {
  return NUMBER_PLACE.test(place) || SETTING_WORDS.has(LAST_WORD.exec(place)?.[0].toLowerCase() ?? "");
}

/** Quotes a value if it is harmless in this place, and describes it otherwise. */
export function showValue(place: string, value: unknown): string {
  return isHarmless(place, value) ? quote(value) : describeValue(value);
}

/** Up to four words, as in `createdAt`, `user_id`, `baseURL`, `address2` and `MAX_AGE`, or a small index. */
const FIELD_NAME =
  /^[_$]{0,2}(?:\p{Lu}?[\p{Ll}\p{Lo}]{1,15}(?:(?:\p{Lu}|[_ -]\p{L})\p{Ll}{1,14}){0,3}\p{Lu}{0,4}|[A-Z]{1,10}(?:_[A-Z]{1,10}){0,3}|\d)\d{0,2}_{0,2}$/u;

/** Hides a step of a path unless it looks like a field name or an index, because the keys of a record may be tokens. */
export function showKey<Key>(key: Key): Key | typeof HIDDEN {
  return typeof key === "string" && !FIELD_NAME.test(key) ? HIDDEN : key;
}

/** Returns the `message` or `code` of a thrown object, or else its kind. Its other fields may be secrets. Can throw. */
export function describeThrown(thrown: object): string {
  const { code, message } = looseFields<"code" | "message">(thrown);
  if (typeof message === "string" && message !== "") return message;
  return typeof code === "string" || typeof code === "number" ? String(code) : describeValue(thrown);
}
