import { type AddCommand, addExamples, flagsOf, withClusterFlags } from "../command.ts";

export const addDoctor: AddCommand = (program, done) => {
  const command = withClusterFlags(program.command("doctor"))
    .description("check the set-up and say how to fix problems (exit code 1 if there are any)")
    .option("--json", "print one JSON document")
    .action(async () => {
      const { runDoctor } = await import("../doctor/examine.ts");
      done(await runDoctor(flagsOf(command)));
    });
  addExamples(command, ["doctor", "doctor --json | jq '.[] | select(.level != \"ok\")'"]);
};
