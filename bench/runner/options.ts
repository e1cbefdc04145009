import { parseArgs } from "node:util";
import { BENCHMARKS } from "../benchmarks.ts";
import type { Benchmark } from "../contest.ts";
import { PAGE } from "../results/pages.ts";

const DEFAULT_PASSES = 4;

export const USAGE = `npm run bench -- [options]

  --only NAME        one benchmark; may be given again: ${BENCHMARKS.map(({ name }) => name).join(", ")}
  --quick            few items, one round, two benchmarks at once: to see that it runs, not for figures
  --rounds N         rounds that count, after one that warms up (default: what each benchmark says)
  --items N          items in a round, such as the clients of channel-recovery (default: what each benchmark says)
  --json             writes JSON to standard output, and the table to standard error
  --json-file FILE   writes JSON to a file besides
  --docs             also replaces the tables in ${PAGE} whose benchmarks have all run
  --against COMMIT   runs Rollcall in turns with that commit's library, and says which rows differ by more than the noise
  --passes N         with --against: how often each row is measured in new processes (default: ${DEFAULT_PASSES})
  --profile FOLDER   runs Rollcall alone, and writes a CPU profile of each of its processes`;

export interface BenchOptions {
  readonly benchmarks: readonly Benchmark[];
  readonly quick: boolean;
  /** Undefined: as many as each benchmark says. */
  readonly rounds: number | undefined;
  readonly items: number | undefined;
  readonly json: boolean;
  readonly jsonFile: string | undefined;
  readonly docs: boolean;
  readonly profile: string | undefined;
  readonly against: { readonly commit: string; readonly passes: number } | undefined;
}

const QUICK_ROUNDS = 1;
const MOST_ROUNDS = 1_000;
const MOST_ITEMS = 100_000_000;

/** What was asked for cannot be done. The message says why: no stack is needed. */
export class UsageError extends Error {}

/**
 * Undefined: help was asked for.
 *
 * @throws UsageError
 */
export function readOptions(argv: readonly string[]): BenchOptions | undefined {
  const values = parse(argv);
  if (values.help) return undefined;
  const { against: commit } = values;
  if (commit === undefined && values.passes !== undefined) throw new UsageError("--passes needs --against");
  if (commit !== undefined && values.docs) throw new UsageError("--against cannot be combined with --docs");
  if (values.quick && values.docs) throw new UsageError("--quick cannot be combined with --docs");
  const passes = readCount("--passes", values.passes, MOST_ROUNDS) ?? (values.quick ? 1 : DEFAULT_PASSES);
  return {
    benchmarks: values.only === undefined ? BENCHMARKS : values.only.map(find),
    quick: values.quick,
    rounds: readCount("--rounds", values.rounds, MOST_ROUNDS) ?? (values.quick ? QUICK_ROUNDS : undefined),
    items: readCount("--items", values.items, MOST_ITEMS),
    json: values.json,
    jsonFile: values["json-file"],
    docs: values.docs,
    profile: values.profile,
    against: commit === undefined ? undefined : { commit, passes },
  };
}

function parse(argv: readonly string[]) {
  const config = {
    args: [...argv],
    options: {
      only: { type: "string", multiple: true },
      quick: { type: "boolean", default: false },
      rounds: { type: "string" },
      items: { type: "string" },
      json: { type: "boolean", default: false },
      "json-file": { type: "string" },
      docs: { type: "boolean", default: false },
      profile: { type: "string" },
      against: { type: "string" },
      passes: { type: "string" },
      help: { type: "boolean", short: "h", default: false },
    },
  } as const;
  try {
    return parseArgs(config).values;
  } catch (error) {
    throw new UsageError(`${error instanceof Error ? error.message : error}\n\n${USAGE}`);
  }
}

function find(name: string): Benchmark {
  const found = BENCHMARKS.find((benchmark) => benchmark.name === name);
  if (found !== undefined) return found;
  throw new UsageError(`no benchmark is called ${JSON.stringify(name)}\n\n${USAGE}`);
}

function readCount(option: string, given: string | undefined, most: number): number | undefined {
  if (given === undefined) return undefined;
  const count = Number(given);
  if (!Number.isInteger(count) || count < 1 || count > most) {
    throw new UsageError(`${option} is ${JSON.stringify(given)}: a whole number from 1 to ${most} is right`);
  }
  return count;
}
