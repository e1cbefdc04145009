import type { Command, Option } from "commander";

/** For each shell, the function that returns the completion script for it to load at startup. */
export const COMPLETION_SCRIPTS = { bash, zsh, fish };

const takesValue = (option: Option): boolean => option.required || option.optional;

function bash(commands: readonly Command[]): string {
  const names = commands.map((command) => command.name());
  const cases = commands.map(
    (command) => `    ${command.name()}) words="${command.options.map(({ long }) => long).join(" ")}" ;;`,
  );
  return `_rollcall() {
  local current="\${COMP_WORDS[COMP_CWORD]}" command="" word words=""
  for word in "\${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
    case "$word" in ${names.join("|")}) command="$word"; break ;; esac
  done
  case "$command" in
    "") words="${names.join(" ")} --help --version" ;;
${cases.join("\n")}
  esac
  COMPREPLY=($(compgen -W "$words" -- "$current"))
}
complete -o default -F _rollcall rollcall
`;
}

function zsh(commands: readonly Command[]): string {
  const names = commands.map(
    (command) => `    ${quoted(`${command.name()}:${command.description().replaceAll(":", "\\:")}`)}`,
  );
  const cases = commands.map((command) => {
    const specifications = command.options.map((option) => {
      const escaped = option.description.replaceAll(/[[\]\\]/g, "\\$&");
      return quoted(`${option.long}[${escaped}]${takesValue(option) ? ":value:" : ""}`);
    });
    return `    ${command.name()}) _arguments ${[...specifications, "'*::: :_default'"].join(" ")} ;;`;
  });
  return `#compdef rollcall
_rollcall() {
  local -a commands
  commands=(
${names.join("\n")}
  )
  if (( CURRENT == 2 )); then
    _describe command commands
    return
  fi
  shift words
  (( CURRENT-- ))
  case "$words[1]" in
${cases.join("\n")}
  esac
}
compdef _rollcall rollcall
`;
}

function fish(commands: readonly Command[]): string {
  const lines = commands.flatMap((command) => [
    `complete -c rollcall -n __fish_use_subcommand -f -a ${command.name()} -d ${quoted(command.description())}`,
    ...command.options.map(
      (option) =>
        `complete -c rollcall -n '__fish_seen_subcommand_from ${command.name()}' -l ${option.long?.slice(2)}${takesValue(option) ? " -r" : ""} -d ${quoted(option.description)}`,
    ),
  ]);
  return `${lines.join("\n")}\n`;
}

/**
 * Quotes a string for all three shells. Inside single quotes, only a single quote is special (in fish, also a backslash before
 * it).
 */
function quoted(text: string): string {
  return `'${text.replaceAll("'", "’")}'`;
}
