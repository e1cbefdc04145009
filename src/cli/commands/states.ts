import type { Command } from "commander";
import {
  type AddCommand,
  addExamples,
  flagsOf,
  integerOption,
  timeoutOption,
  withClusterFlags,
} from "../command.ts";
import type { StatesAction, StatesFlags } from "../states.ts";

const KEY = ["<key>", "a string, or a JSON array of strings"] as const;
const PREFIX = ["--prefix <text>", "only keys that start with this"] as const;
const POSITIVE = { min: 1, max: Number.MAX_SAFE_INTEGER };

export const addStates: AddCommand = (program, done) => {
  const states = withClusterFlags(program.command("states")).description(
    "list, show, delete, export and import the saved states of objects",
  );
  const add = (action: StatesAction, description: string): Command => {
    const command = withClusterFlags(states.command(action))
      .description(description)
      .argument("<type>", "an object type that a running node hosts")
      .addOption(timeoutOption("how long to wait for each answer of a host (default: 30000)", 3_600_000))
      .action(async () => {
        const { runStates } = await import("../states.ts");
        const [type = "", key = ""] = command.args;
        done(await runStates(action, type, key, flagsOf<StatesFlags>(command)));
      });
    return command;
  };
  add("list", "print the keys that have a state, one per line")
    .option(...PREFIX)
    .addOption(integerOption("--limit <count>", "stop after this many keys", POSITIVE))
    .option("--after <cursor>", "continue a listing that --limit has stopped")
    .option("--json", "print each key as JSON");
  add("show", "print what `export` writes about one object, indented")
    .argument(...KEY)
    .option("--json", "the same: the output is always JSON");
  add("delete", "delete an object's state and alarm").argument(...KEY);
  add("export", "write all states to standard output, as JSON Lines").option(...PREFIX);
  add("import", "read states from standard input, as `export` or `show` wrote them")
    .option("--overwrite", "replace the states that objects already have")
    .option("--any-type", "accept states that were exported from another type")
    .addOption(
      integerOption(
        "--input-bytes <bytes>",
        "the most input to keep in a temporary file (default: 1 TiB)",
        POSITIVE,
      ),
    )
    .option("--json", "print the counts as JSON");
  addExamples(states, [
    "states list cart --prefix eu-",
    "states show cart eu-1042",
    "states export cart > carts.jsonl",
    "states import cart --overwrite < carts.jsonl",
  ]);
};
