import { isUtf8 } from "node:buffer";
import { detectEncoding } from "../../kernel/decode-text.ts";
import { InvalidArgumentError } from "../../kernel/errors.ts";

const LF = 0x0a;
const CR = 0x0d;
/** Room for a state of 16 MiB in the longest JSON form, and below the longest string of V8. */
const MAX_LINE_BYTES = 400 * 1_048_576;

export interface Line {
  /** From 1, as an editor counts. */
  readonly number: number;
  readonly text: string;
}

export function badLine(number: number, problem: string): InvalidArgumentError {
  const message = `Line ${number}: ${problem} Nothing was imported.`;
  return new InvalidArgumentError(`line ${number}`, "(hidden)", "a line of an export", message);
}

/**
 * Yields the lines that are not blank, from UTF-8 or UTF-16 with any line ending.
 *
 * @param blocks the first one must have at least three bytes, unless it is the only one
 * @throws InvalidArgumentError
 */
export async function* readLines(blocks: AsyncIterable<Buffer>): AsyncGenerator<Line> {
  let number = 1;
  let parts: Buffer[] = [];
  let bytes = 0;
  let previous = 0;
  const take = (): string => {
    const line = Buffer.concat(parts);
    parts = [];
    bytes = 0;
    if (!isUtf8(line)) throw badLine(number, "It is not valid UTF-8. Save the file as UTF-8.");
    // `trim` also removes a byte order mark, which joined files have in the middle.
    return line.toString().trim();
  };
  for await (const block of asUtf8(blocks)) {
    let start = 0;
    for (let index = 0; index < block.length; index += 1) {
      const byte = block[index] as number;
      const isRestOfCrLf = byte === LF && previous === CR;
      previous = byte;
      if (byte !== LF && byte !== CR) continue;
      parts.push(block.subarray(start, index));
      start = index + 1;
      const text = take();
      if (text !== "") yield { number, text };
      if (!isRestOfCrLf) number += 1;
    }
    parts.push(block.subarray(start));
    bytes += block.length - start;
    if (bytes > MAX_LINE_BYTES) throw badLine(number, `It has more than ${MAX_LINE_BYTES} bytes.`);
  }
  const text = take();
  if (text !== "") yield { number, text };
}

async function* asUtf8(blocks: AsyncIterable<Buffer>): AsyncGenerator<Buffer> {
  let decoder: InstanceType<typeof TextDecoder> | undefined;
  const convert = (block?: Buffer): Buffer => {
    try {
      return Buffer.from(decoder?.decode(block, { stream: block !== undefined }) ?? "");
    } catch {
      const message = "The input starts like UTF-16, but is not valid UTF-16. Nothing was imported.";
      throw new InvalidArgumentError("lines", "(hidden)", "UTF-8 or UTF-16", message);
    }
  };
  for await (const block of blocks) {
    decoder ??= new TextDecoder(detectEncoding(block), { fatal: true });
    yield decoder.encoding === "utf-8" ? block : convert(block);
  }
  yield convert();
}
