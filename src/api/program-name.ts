/** File and folder names that do not tell programs apart. */
const GENERIC = /^(index|main|src|dist|build|out|lib|bin|cli|\..*|)$/;
const MAX_PROGRAM_CHARS = 32;
const MAX_HOST_CHARS = 64;

/** Returns the start of a default node name: the host, and the program's file or the nearest folder with a telling name. */
export function hostAndProgram(host: string, script = ""): string {
  const program = script
    .replace(/\.[cm]?[jt]sx?$/, "")
    .split(/[/\\]/)
    .findLast((part) => !GENERIC.test(part));
  return program === undefined
    ? host
    : `${host.slice(0, MAX_HOST_CHARS)}-${program.slice(0, MAX_PROGRAM_CHARS)}`;
}

/** Returns the path of the program's main file, if it has one. */
export function mainScript(): string | undefined {
  // With `--eval`, the first argument is the user's, and may be secret.
  if (process.execArgv.some((flag) => /^(-e|-p|-pe|--eval|--print)(=|$)/.test(flag))) return undefined;
  // Under PM2 it is PM2's own file. The variable alone says nothing, because child processes inherit it.
  return /ProcessContainer\w*\.js$/.test(process.argv[1] ?? "")
    ? process.env["pm_exec_path"]
    : process.argv[1];
}
