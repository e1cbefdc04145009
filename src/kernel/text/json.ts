import { showKey } from "../errors/describe-value.ts";
import { formatSegment, MAX_DEPTH, type PathSegment } from "../values/value-walk.ts";

/** A part of a JSON text that `JSON.parse` accepts but does not preserve: an inexact number or a duplicate key. */
export interface JsonLoss {
  /** The path to that part, as keys and array indexes. */
  readonly steps: readonly PathSegment[];
  /** A message that describes the problem and how to fix it. */
  readonly why: string;
  /** The number as written in the JSON text. Undefined for a duplicate key. */
  readonly literal: string | undefined;
}

/** Parsing the JSON would lose data. The message gives the location, the problem, and what to send instead. */
export class JsonLossError extends Error {}

const BACKSLASH = 0x5c;
const NUMBER = /-?\d+(?:\.\d+)?(?:[eE][+-]?\d+)?/y;
/** Shorter numbers without an exponent are always exact. */
const MIN_INEXACT_CHARS = 16;
/** The most digits that `toExponential` prints. */
const MAX_DIGITS = 101;
/** Scanning stops at this depth. Deeper JSON exceeds `MAX_DEPTH` in any envelope, so it is rejected as a value anyway. */
const MAX_SCAN_DEPTH = 2 * MAX_DEPTH;

/**
 * Parses external JSON, and rejects it if parsing would lose data.
 *
 * @param root the name of the whole value in error messages; omit it if the top-level keys are descriptive enough
 * @throws SyntaxError if the text is not JSON; JsonLossError if data would be lost
 */
export function readJson(text: string, root = ""): unknown {
  const value = parseJson(text);
  for (const loss of findJsonLosses(text)) throw new JsonLossError(describeLoss(loss, root));
  return value;
}

/** Returns undefined if the text is not JSON. */
export function tryParseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch {
    return undefined;
  }
}

/** Like `JSON.parse`, whose error repeats the text around an unexpected token. @throws SyntaxError */
function parseJson(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
    throw new SyntaxError(error.message.replace(/, (?:\.\.\.)?".*/s, ""));
  }
}

export function describeLoss({ steps, why }: JsonLoss, root = ""): string {
  const path = root + steps.map(showKey).map(formatSegment).join("");
  return `${root === "" ? path.replace(/^\./, "") || "The value" : path} ${why}`;
}

/** An object or array that the scanner is currently inside. */
interface Container {
  /** The keys seen so far. Undefined for an array. */
  readonly keys: Set<string> | undefined;
  currentKey: PathSegment;
}

/**
 * Finds inexact numbers and duplicate keys.
 *
 * @param text JSON that `JSON.parse` has accepted; its syntax is not checked again
 */
export function* findJsonLosses(text: string): Generator<JsonLoss> {
  const containers: Container[] = [];
  let isKeyNext = false;
  const loss = (why: string, literal?: string): JsonLoss => ({
    steps: containers.map(({ currentKey: at }) => at),
    why,
    literal,
  });
  for (let index = 0; index < text.length; index += 1) {
    const character = text[index];
    const container = containers.at(-1);
    if (character === '"') {
      const end = endOfString(text, index);
      if (isKeyNext && container?.keys !== undefined) {
        const raw = text.slice(index + 1, end);
        const key = raw.includes("\\") ? (JSON.parse(`"${raw}"`) as string) : raw;
        container.currentKey = key;
        if (container.keys.has(key)) yield loss("appears twice. Send each key only once.");
        container.keys.add(key);
        isKeyNext = false;
      }
      index = end;
    } else if (character === "{" || character === "[") {
      if (containers.length === MAX_SCAN_DEPTH) return;
      isKeyNext = character === "{";
      containers.push(isKeyNext ? { keys: new Set(), currentKey: "" } : { keys: undefined, currentKey: 0 });
    } else if (character === "}" || character === "]") {
      containers.pop();
      isKeyNext = false;
    } else if (character === ",") {
      if (typeof container?.currentKey === "number") container.currentKey += 1;
      else isKeyNext = true;
    } else if (character === "-" || isDigit(character)) {
      NUMBER.lastIndex = index;
      const literal = NUMBER.exec(text)?.[0] ?? "";
      const why = whyInexact(literal);
      if (why !== undefined) yield loss(why, literal);
      index += literal.length - 1;
    }
  }
}

/** @returns the index of the closing quote, or the length of the text if there is none */
export function endOfString(text: string, start: number): number {
  for (let end = text.indexOf('"', start + 1); end >= 0; end = text.indexOf('"', end + 1)) {
    let backslashes = 0;
    while (text.charCodeAt(end - backslashes - 1) === BACKSLASH) backslashes += 1;
    if (backslashes % 2 === 0) return end;
  }
  return text.length;
}

function isDigit(character: string | undefined): boolean {
  return character !== undefined && character >= "0" && character <= "9";
}

function whyInexact(literal: string): string | undefined {
  if (literal.length < MIN_INEXACT_CHARS && !/e/i.test(literal)) return undefined;
  const value = Number(literal);
  if (String(value) === literal) return undefined;
  const digits = significantDigits(literal);
  // The number overflows to infinity or underflows to zero.
  if (!Number.isFinite(value) || (value === 0 && digits !== ""))
    return "is a number that does not fit into a 64-bit float. Send it as a string.";
  // Integers are often ids, so JavaScript must print them as they were sent.
  if (/[.e]/i.test(literal) && printsAs(value, digits)) return undefined;
  return "is a number that loses digits as a 64-bit float. Send it as a string.";
}

/** True if a program can have printed the float with these digits: in its shortest form, or rounded as by `%.17g`. */
function printsAs(value: number, digits: string): boolean {
  if (digits === significantDigits(String(value))) return true;
  if (digits.length >= MAX_DIGITS) return false;
  // Languages round a tie in different directions, so this compares one more digit, and allows either.
  const longer = significantDigits(value.toExponential(digits.length)).padEnd(digits.length + 1, "0");
  return Math.abs(Number(BigInt(longer) - BigInt(`${digits}0`))) <= 5;
}

/** Returns "105" for `-0.01050e7`. */
function significantDigits(literal: string): string {
  return /[1-9](?:\d*[1-9])?/.exec(literal.replace(/\.|e.*/gi, ""))?.[0] ?? "";
}
