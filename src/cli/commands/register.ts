import {
  type AddCommand,
  addExamples,
  flagsOf,
  integerOption,
  timeoutOption,
  withCommonFlags,
} from "../command.ts";

const GRACE_MS = { min: 0, max: 3_600_000, byDefault: 5_000 };

export const addRegister: AddCommand = (program, done) => {
  const command = withCommonFlags(program.command("register"))
    .description("run a command while holding a name, so that it runs once in the cluster")
    .argument("<name>")
    .argument("<command...>", "the command to run, after `--`")
    .usage("[options] <name> -- <command...>")
    .option(
      "--strict",
      "use a strict name: the command never runs twice at once, and gets ROLLCALL_FENCING_TOKEN",
    )
    .option("--no-wait", "if the name is taken, exit with code 5 instead of waiting")
    .addOption(timeoutOption("how long to wait for the name (default: no limit)").conflicts("wait"))
    .option("--again", "if the name is lost, wait for it again")
    .option("--meta <json>", "metadata for the name")
    .addOption(
      integerOption(
        "--grace-ms <ms>",
        "how long the command may take to end after the name is lost, and its children after a signal",
        GRACE_MS,
      ),
    )
    .action(async (name: string, args: readonly string[]) => {
      const { runWithName } = await import("../singleton/hold.ts");
      done(await runWithName(name, args, flagsOf(command)));
    });
  addExamples(command, [
    "register reports -- ./make-reports.sh",
    "register billing --strict --again -- node billing.js --all",
    "register nightly --strict --no-wait -- ./nightly.sh || test $? -eq 5",
  ]);
};
