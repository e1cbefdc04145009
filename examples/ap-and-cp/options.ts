import { parseArgs } from "node:util";

export const USAGE = `Usage: npm run example:ap-and-cp [-- [--once] [--out DIR]]

Runs a program on names and on strict names during a network split, and shows which nodes ran it when.

  --once     stop after one round of about 12 s, with exit code 0 if all went as expected. Otherwise, rounds
             repeat until Ctrl-C, and the first node changes sides each time
  --out DIR  where to write timeline.json of the latest round (default: out, in the example)
  --help     show this help`;

export interface Options {
  readonly once: boolean;
  /** Undefined: not said. */
  readonly out: string | undefined;
}

/** What was asked for is not to be had. The message says why. */
export class UsageError extends Error {}

/**
 * Undefined: help was asked for.
 *
 * @throws UsageError
 */
export function readOptions(argv: readonly string[]): Options | undefined {
  const { help, once, out } = parse(argv);
  if (help === true) return undefined;
  if (out === "") throw new UsageError(`--out must be the path of a directory.\n\n${USAGE}`);
  return { once: once === true, out };
}

function parse(argv: readonly string[]) {
  const config = {
    args: [...argv],
    options: {
      once: { type: "boolean" },
      out: { type: "string" },
      help: { type: "boolean", short: "h" },
    },
  } as const;
  try {
    return parseArgs(config).values;
  } catch (error) {
    throw new UsageError(`${error instanceof Error ? error.message : String(error)}\n\n${USAGE}`);
  }
}
