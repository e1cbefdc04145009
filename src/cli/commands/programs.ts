import { type ChildProcess, spawn } from "node:child_process";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import type { AddCommand } from "../command.ts";
import { EXIT, exitCodeOfSignal } from "../exit-codes.ts";

/** Adds the commands that run separate programs, which parse their own arguments. */
export const addPrograms: AddCommand = (program, done) => {
  program
    .command("sim")
    .description("run the simulator, which tests Rollcall under random faults")
    .argument("[arguments...]", "see `rollcall sim --help`")
    .allowUnknownOption()
    .passThroughOptions()
    .helpOption(false)
    // Without a larger semi-space, garbage collection takes a third of the simulator's time.
    .action(async (args: readonly string[]) =>
      done(await runTool("sim/cli", args, ["--max-semi-space-size=64"])),
    );
  program
    .command("demo")
    .description("show what Rollcall does, with five real nodes")
    .argument(
      "[arguments...]",
      "`--once`: exit when the demo ends. `--shop`: a sample application on the live page",
    )
    .allowUnknownOption()
    .passThroughOptions()
    .helpOption(false)
    .action(async (args: readonly string[]) => done(await runTool("demo", args)));
};

/** Signals that are forwarded to the child process. */
const FORWARDED_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT", "SIGCONT"] as const;

function runTool(folder: string, args: readonly string[], flags: readonly string[] = []): Promise<number> {
  // In the repository, `tools` is next to `src`. In the published package, it is inside `dist`.
  const isSource = extname(import.meta.url) === ".ts";
  const path = isSource ? `../../../tools/${folder}/main.ts` : `../../tools/${folder}/main.js`;
  const file = fileURLToPath(new URL(path, import.meta.url));
  // Run the child in its own session, so that it gets Ctrl-C only from this process. A signal to the whole process group cannot
  // be told apart from one to this process alone, and a second signal makes the child exit abruptly. Windows has no such
  // sessions.
  const isDetached = process.platform !== "win32";
  const child = spawn(process.execPath, [...process.execArgv, ...flags, file, ...args], {
    stdio: "inherit",
    detached: isDetached,
  });
  // Forward signals instead of exiting: the child exits first, and its exit code is used.
  for (const signal of FORWARDED_SIGNALS)
    process.on(signal, () => {
      if (isDetached || signal !== "SIGINT") child.kill(signal);
    });
  if (isDetached) process.on("SIGTSTP", () => stopBoth(child));
  return new Promise((resolve, reject) => {
    child.once("error", reject);
    child.once("exit", (code, signal) =>
      resolve(signal === null ? (code ?? EXIT.failed) : exitCodeOfSignal(signal)),
    );
  });
}

/** Handles Ctrl-Z, which does not reach a child in its own session. */
function stopBoth(child: ChildProcess): void {
  child.kill("SIGSTOP");
  process.kill(process.pid, "SIGSTOP");
}
