import { readFileSync } from "node:fs";
import { inspect } from "node:util";
import { Command, CommanderError } from "commander";
import { readVariable } from "../kernel/environment/variables.ts";
import { describeValue } from "../kernel/errors/describe-value.ts";
import { logLevelOf } from "../kernel/logging/logger.ts";
import { type AddCommand, withClusterFlags } from "./command.ts";
import { addCall } from "./commands/call.ts";
import { addCompletion } from "./commands/completion.ts";
import { addDoctor } from "./commands/doctor.ts";
import { addGroups } from "./commands/groups.ts";
import { addInspect } from "./commands/inspect.ts";
import { addJoin } from "./commands/join.ts";
import { addNames } from "./commands/names.ts";
import { addNodes } from "./commands/nodes.ts";
import { addObjects } from "./commands/objects.ts";
import { addPrograms } from "./commands/programs.ts";
import { addPublish } from "./commands/publish.ts";
import { addRegister } from "./commands/register.ts";
import { addSend } from "./commands/send.ts";
import { addServe } from "./commands/serve.ts";
import { addServices } from "./commands/services.ts";
import { addStates } from "./commands/states.ts";
import { addTop } from "./commands/top.ts";
import { addWatch } from "./commands/watch.ts";
import { addWhereis } from "./commands/whereis.ts";
import { CommandError, describeError, EXIT, exitCodeOf } from "./exit-codes.ts";
import { escapeText } from "./format-values.ts";

/** All commands, in the order in which the help lists them. This is the only place where a new command must be added. */
const COMMANDS: readonly AddCommand[] = [
  addServe,
  addNodes,
  addNames,
  addGroups,
  addServices,
  addObjects,
  addStates,
  addWhereis,
  addWatch,
  addJoin,
  addPublish,
  addCall,
  addSend,
  addRegister,
  addTop,
  addInspect,
  addDoctor,
  addPrograms,
  addCompletion,
];

const HELP_FOOTER = `
A MESSAGE is JSON or plain text. Without one, the command reads it from standard input. Each command joins
the cluster as a node of its own, and leaves when it is done.

Environment: ROLLCALL_CLUSTER, ROLLCALL_SECRET, NATS_URL, NATS_CREDS, REDIS_URLS, ROLLCALL_LEASES, LOG_LEVEL and
more: docs/cli.md. Exit codes: 0 success, 1 failure, 2 wrong arguments, 3 no holder, member, instance or node, 4 no answer,
5 the name is taken or was lost, 128 + signal.`;

/** @param args the words of the command line, which errors must not repeat */
export function makeProgram(done: (exitCode: number) => void, args: readonly string[] = []): Command {
  const program = new Command("rollcall")
    .description("Names, groups and live nodes of a cluster of Node.js processes")
    .version(readVersion(), "-V, --version")
    // Flags after a command belong to that command, because `sim` has flags with the same names as the global ones.
    .enablePositionalOptions()
    .addHelpText("after", HELP_FOOTER)
    .exitOverride()
    .configureOutput({ outputError: (text, write) => write(withoutValues(text, args)) })
    .showSuggestionAfterError();
  withClusterFlags(program).option("--json", "machine-readable output");
  for (const add of COMMANDS) add(program, done);
  return program;
}

/** @returns the exit code */
export async function run(args: readonly string[]): Promise<number> {
  let code: number = EXIT.ok;
  try {
    checkArgsEncoding(args);
    await makeProgram((result) => {
      code = result;
    }, args).parseAsync(args, { from: "user" });
    return code;
  } catch (error) {
    // Commander has already printed its message.
    if (error instanceof CommanderError) return error.exitCode === 0 ? EXIT.ok : EXIT.usage;
    // `main` prints a readable message for a missing package.
    if ((error as NodeJS.ErrnoException).code === "ERR_MODULE_NOT_FOUND") throw error;
    process.stderr.write(`rollcall: ${escapeText(describeError(error))}\n`);
    if (logLevelOf(readVariable(process.env, "LOG_LEVEL")) === "debug" && error instanceof Error)
      process.stderr.write(`${inspect(error, { depth: 5 }).split("\n").map(escapeText).join("\n")}\n`);
    return exitCodeOf(error);
  }
}

/** Shorter arguments could also match a part of the message's own words. */
const MIN_SECRET_CHARS = 4;
/** A command or flag, perhaps misspelled, at the start of an argument. */
const COMMAND_OR_FLAG = /^(?:[a-z]{1,12}$|-[a-z]|--[a-z-]{1,24}(?==|$))/i;

/** Commander repeats the arguments that it refuses, such as `--password=…`, or a URL whose flag was forgotten. */
function withoutValues(message: string, args: readonly string[]): string {
  let text = message;
  for (const word of args.toSorted((one, other) => other.length - one.length)) {
    const shown = COMMAND_OR_FLAG.exec(word)?.[0];
    const value = /^--[^=]*=(.+)/s.exec(word)?.[1] ?? word;
    const description = (part: string): string => `(${describeValue(part)})`;
    if (word.length < MIN_SECRET_CHARS || shown === word) continue;
    text = text.replaceAll(word, () => (shown === undefined ? description(word) : `${shown}…`));
    if (!COMMAND_OR_FLAG.test(value)) text = text.replaceAll(`'${value}'`, () => description(value));
  }
  return text;
}

/** Rejects arguments that are not valid UTF-8, which Node.js marks with U+FFFD. Arguments after `--` are for another program. */
function checkArgsEncoding(args: readonly string[]): void {
  const end = args.indexOf("--");
  const garbled = args.slice(0, end === -1 ? undefined : end).findIndex((word) => word.includes("\ufffd"));
  if (garbled >= 0)
    throw new CommandError(
      EXIT.usage,
      `Argument ${garbled + 1} is not valid UTF-8. Check LANG and the terminal.`,
    );
}

function readVersion(): string {
  const manifest = readFileSync(new URL("../../package.json", import.meta.url), "utf8");
  return (JSON.parse(manifest) as { readonly version: string }).version;
}
