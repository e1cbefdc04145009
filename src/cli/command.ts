import { type Command, Option } from "commander";
import { InvalidArgumentError } from "../kernel/errors/errors.ts";
import { MAX_TIMER_MS } from "../kernel/time/clock.ts";
import type { CommandContext, CommonFlags, RunOptions } from "./run-in-cluster.ts";

/**
 * Adds a command, or several related commands, to the program. Each file in `commands` exports one such function.
 *
 * @param done called with the exit code when the command finishes without throwing
 */
export type AddCommand = (program: Command, done: (exitCode: number) => void) => void;

/** Adds the flags that may also appear before the command: `rollcall --cluster shop names`. */
export function withClusterFlags(command: Command): Command {
  return command
    .option("--cluster <name>", "the cluster (default: ROLLCALL_CLUSTER, or `default`)")
    .option("--node <name>", "the name of this command's own node (default: a unique one)")
    .option("--nats <servers>", "NATS servers, separated by commas (default: NATS_URL, or the embedded bus)");
}

export function withCommonFlags(command: Command): Command {
  return withClusterFlags(command).option("--scope <name>", "the scope (default: `default`)");
}

export function addExamples(command: Command, lines: readonly string[]): Command {
  const indented = lines.map((line) => `  $ rollcall ${line}`).join("\n");
  return command.addHelpText("after", `\nExamples:\n${indented}`);
}

/** Merges the global flags with the command's own flags, which take precedence. */
export function flagsOf<F extends CommonFlags>(command: Command): F {
  return { ...(command.parent && flagsOf(command.parent)), ...command.opts() } as F;
}

/** Joins the cluster and runs `work`. The library is imported lazily, because help and usage errors do not need it. */
export async function runInCluster(
  command: Command,
  options: RunOptions,
  work: (context: CommandContext) => Promise<number>,
): Promise<number> {
  return (await import("./run-in-cluster.ts")).runInCluster(flagsOf(command), options, work);
}

/** Returns an option whose parser throws InvalidArgumentError unless the value is an integer within the bounds. */
export function integerOption(
  flags: string,
  description: string,
  { byDefault, max, min }: { readonly min: number; readonly max: number; readonly byDefault?: number },
): Option {
  const option = new Option(flags, description).default(byDefault);
  return option.argParser((text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(`--${option.name()}`, text, `a whole number from ${min} to ${max}`);
  });
}

export function timeoutOption(description: string, max = MAX_TIMER_MS): Option {
  return integerOption("--timeout-ms <ms>", description, { min: 1, max });
}
