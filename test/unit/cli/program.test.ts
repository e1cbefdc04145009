import { readFileSync } from "node:fs";
import type { Command } from "commander";
import { describe, expect, test } from "vitest";
import { COMPLETION_SCRIPTS } from "../../../src/cli/completion-scripts.ts";
import { exitCodeOf, exitCodeOfSignal } from "../../../src/cli/exit-codes.ts";
import { makeProgram } from "../../../src/cli/program.ts";
import { BusClosedError, InvalidArgumentError, LeaseLostError, NoSuchNameError } from "../../../src/index.ts";

const REFERENCE = readFileSync("docs/cli.md", "utf8");
const program = makeProgram(() => undefined);
/** These commands parse their own arguments and print their own help. */
const SELF_PARSING_COMMANDS = new Set(["sim", "demo"]);
const commands = program.commands.filter((command) => !SELF_PARSING_COMMANDS.has(command.name()));

function helpOf(command: Command): string {
  let text = "";
  command.configureOutput({ writeOut: (more) => (text += more), getOutHelpWidth: () => 200 });
  command.outputHelp();
  return text;
}

test("the CLI has exactly the commands that its reference documents", () => {
  const documented = [...REFERENCE.matchAll(/^(?:- )?`rollcall (\w+)[^`]*` /gm)].map(([, name]) => name);
  expect(documented.toSorted()).toStrictEqual(program.commands.map((command) => command.name()).toSorted());
  expect(documented.length).toBeGreaterThan(12);
});

describe.each(commands.map((command) => [command.name(), command] as const))(
  "the %s command",
  (name, command) => {
    test("has a description, and examples in its help", () => {
      const help = helpOf(command);
      expect(command.description()).not.toBe("");
      expect(help).toMatch(new RegExp(`Examples:\n  \\$ rollcall ${name}`));
    });

    test("describes each of its options in its help", () => {
      const bare = command.options.filter(({ description }) => description === "");
      expect(bare.map(({ long }) => long)).toStrictEqual([]);
    });
  },
);

test.each<[string, unknown, number]>([
  ["1 after an unexpected error", new Error("x"), 1],
  ["2 for an invalid argument", new InvalidArgumentError("a", 1, "b"), 2],
  ["3 when a name is not registered", new NoSuchNameError("x"), 3],
  ["4 when the message bus is closed", new BusClosedError(), 4],
  ["5 when its lease is lost", new LeaseLostError("x", 1n), 5],
])("the CLI exits with code %s", (_label, error, code) => {
  expect(exitCodeOf(error)).toBe(code);
});

test("the CLI exits with the conventional shell exit code for a signal", () => {
  expect([exitCodeOfSignal("SIGINT"), exitCodeOfSignal("SIGTERM")]).toStrictEqual([130, 143]);
});

test.each(["bash", "zsh", "fish"] as const)(
  "the %s completion script has every command and option",
  (shell) => {
    const script = COMPLETION_SCRIPTS[shell](program.commands);
    for (const command of program.commands) {
      expect(script).toContain(command.name());
      for (const { long = "" } of command.options) expect(script).toContain(long.slice("--".length));
    }
  },
);
