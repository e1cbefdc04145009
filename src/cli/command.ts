import type { Command } from "commander";
import { InvalidArgumentError } from "../kernel/errors/errors.ts";
import type { CommandContext, CommonFlags, RunOptions } from "./run-in-cluster.ts";

export type { CommandContext as Visit, CommonFlags } from "./run-in-cluster.ts";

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
  flags: CommonFlags,
  options: RunOptions,
  work: (runInCluster: CommandContext) => Promise<number>,
): Promise<number> {
  return (await import("./run-in-cluster.ts")).runInCluster(flags, options, work);
}

/** Returns a parser for an integer flag. The parser throws InvalidArgumentError unless the value is an integer within the bounds. */
export function integerParser(flag: string, min: number, max: number): (text: string) => number {
  return (text) => {
    const value = Number(text);
    if (/^\d+$/.test(text) && value >= min && value <= max) return value;
    throw new InvalidArgumentError(flag, text, `a whole number from ${min} to ${max}`);
  };
}
