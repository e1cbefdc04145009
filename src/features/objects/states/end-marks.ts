/**
 * An export marks its first and its last line, so that an import can tell whether the end is missing. The marks are whitespace before
 * the closing brace: each line stays the JSON of one state for every reader, and a tool that filters the states, such as jq, drops
 * both marks. JSON allows no tab inside a string, so a state cannot contain one.
 */
const MARKS = { first: "\t  \t \t}", last: "\t \t  \t}" } as const;
const LINE_END = "}\n";

/** The field of the line that `rollcall states export` prints after a failure. */
export const UNFINISHED_FIELD = "unfinished";

export const UNFINISHED_EXPORT =
  "The input is incomplete: it is from an export that did not finish, or its end was cut off. Export the states again. To import only those that it has, pass it through jq -c 'select(.key)'.";

/** Marks the lines of an export. Each is held back until it is known whether it is the last. A whole export of one line needs no mark. */
export async function* markEnds(lines: AsyncIterable<string>): AsyncGenerator<string, void, undefined> {
  let held: string | undefined;
  let isFirst = true;
  try {
    for await (const line of lines) {
      const previous = held;
      held = undefined;
      if (previous !== undefined) {
        yield isFirst ? withMark(previous, MARKS.first) : previous;
        isFirst = false;
      }
      held = line;
    }
  } catch (error) {
    if (held !== undefined) yield isFirst ? withMark(held, MARKS.first) : held;
    throw error;
  }
  if (held !== undefined) yield isFirst ? held : withMark(held, MARKS.last);
}

/** Goes through bytes, which keeps a long line outside the heap. */
function withMark(line: string, mark: string): string {
  const kept = line.length - LINE_END.length;
  const bytes = Buffer.allocUnsafe(kept + mark.length + 1);
  bytes.write(line, 0, kept, "latin1");
  bytes.write(`${mark}\n`, kept, "latin1");
  return bytes.toString("latin1");
}

/** Counts the marks in the input of an import, which may be several exports joined together. */
export class EndMarks {
  #openExports = 0;
  /** The end of the input so far: too short for a mark, but perhaps the start of one. */
  #rest: Buffer = Buffer.alloc(0);

  get isEndMissing(): boolean {
    return this.#openExports > 0;
  }

  read(block: Buffer): void {
    const bytes = Buffer.concat([this.#rest, block]);
    this.#openExports += count(bytes, MARKS.first) - count(bytes, MARKS.last);
    this.#rest = bytes.subarray(1 - MARKS.first.length);
  }
}

function count(bytes: Buffer, mark: string): number {
  let found = 0;
  for (let at = bytes.indexOf(mark); at >= 0; at = bytes.indexOf(mark, at + 1)) found += 1;
  return found;
}
