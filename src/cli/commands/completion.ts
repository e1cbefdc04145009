import { Argument } from "commander";
import { type AddCommand, addExamples } from "../command.ts";
import { COMPLETION_SCRIPTS } from "../completion-scripts.ts";

export const addCompletion: AddCommand = (program) => {
  const command = program
    .command("completion")
    .description("print a completion script for your shell")
    .addArgument(new Argument("<shell>").choices(Object.keys(COMPLETION_SCRIPTS)))
    .action((shell: keyof typeof COMPLETION_SCRIPTS) => {
      process.stdout.write(COMPLETION_SCRIPTS[shell](program.commands));
    });
  addExamples(command, [
    "completion bash > ~/.local/share/bash-completion/completions/rollcall",
    `completion zsh > "\${fpath[1]}/_rollcall"`,
    "completion fish > ~/.config/fish/completions/rollcall.fish",
  ]);
};
