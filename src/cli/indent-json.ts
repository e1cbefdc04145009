import { escapeText } from "./format-values.ts";

/** Deeper parts stay on one line. Otherwise a deep state of 16 MiB could take gigabytes of spaces. */
const MAX_INDENTED_DEPTH = 16;
const PIECE_CHARS = 65_536;

/** In a string: a run of plain characters, a surrogate pair, or one escape. */
const STRING_PART = /[^"\\]{1,4096}|\\ud[89ab]..\\u....|\\u....|\\./y;
const WORD = /[^"[\]{},:]+|\[\]|\{\}|./y;

/** Yields a line of an export in pieces, indented, and with the characters unescaped that are safe for a terminal. */
export function* indentJson(line: string): Generator<string> {
  let piece = "";
  let depth = 0;
  let isInString = false;
  const lineBreak = (indent: number): string =>
    depth > MAX_INDENTED_DEPTH ? "" : `\n${"  ".repeat(indent)}`;
  for (let at = 0; at < line.length; ) {
    const pattern: RegExp = isInString ? STRING_PART : WORD;
    pattern.lastIndex = at;
    const token = pattern.exec(line)?.[0] ?? '"';
    at += token.length;
    if (token === '"') isInString = !isInString;
    if (isInString || token === '"')
      piece += /^\\u(?!00[01])/.test(token) ? escapeText(JSON.parse(`"${token}"`)) : token;
    else if (token === "{" || token === "[") {
      depth += 1;
      piece += token + lineBreak(depth);
    } else if (token === "}" || token === "]") {
      piece += lineBreak(depth - 1) + token;
      depth -= 1;
    } else if (token === ",") piece += token + lineBreak(depth);
    else piece += token === ":" ? ": " : token;
    if (piece.length < PIECE_CHARS) continue;
    yield piece;
    piece = "";
  }
  yield piece;
}
