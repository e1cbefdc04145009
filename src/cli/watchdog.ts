import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { Socket } from "node:net";
import type { Writable } from "node:stream";
import { messageOf } from "../kernel/errors/errors.ts";
import { realClock } from "../kernel/time/real-clock.ts";
import { EXIT } from "./exit-codes.ts";
import { Guard, type GuardEffect, type GuardInput } from "./singleton/guard.ts";
import { readLines, type ToWatchdog, writeLine } from "./singleton/protocol.ts";
import { isSessionRunning, signalGroup, signalOtherGroups, signalSession } from "./singleton/session.ts";
import { systemNow } from "./singleton/system-clock.ts";

/*
 * The watchdog of one command. It is a separate OS process in its own session, so that it can still stop the command after the
 * runner has died, and is not hit by Ctrl-C in the terminal. `Guard` has the rules; this file executes its effects.
 */

/** The file descriptor of the pipe to the runner, and of the go-ahead pipe in the command's wrapper shell. */
const PIPE_FD = 3;
/** How often to check for processes that outlive the command. */
const POLL_EVERY_MS = 25;

/**
 * A wrapper shell that waits for a line on descriptor 3, then execs the command. So the command does not start until the runner
 * knows its process group and can kill it without the watchdog. If the watchdog exits first, the command never starts. A command
 * that is missing or not executable exits with 127 or 126, as in any shell.
 */
const WRAPPER_SCRIPT = 'read -r ROLLCALL_GO <&3 || exit 1; exec 3<&-; exec "$@"';

class Watchdog {
  #owedSignal: NodeJS.Signals | undefined;
  readonly #guard: Guard;
  readonly #child: ChildProcess;
  #cancel = (): void => undefined;

  constructor(setup: Extract<ToWatchdog, { kind: "setup" }>) {
    this.#guard = new Guard(setup.times, setup.deadline);
    const { command, env } = keepingVariables(setup.command);
    this.#child = spawn("/bin/sh", ["-c", WRAPPER_SCRIPT, "rollcall", ...command], {
      env: { ...process.env, ...env },
      stdio: ["inherit", "inherit", "inherit", "pipe"],
      // Start a new session, so that it can be signalled as a whole.
      detached: true,
    });
    this.#child.once("error", (error) => {
      process.stderr.write(`rollcall: ${error.message}\n`);
      if (this.#child.pid === undefined) this.feed({ kind: "ended", code: EXIT.cannotRun, signal: null });
    });
    this.#child.once("exit", (code, signal) => this.#ended(code, signal));
    this.#goAheadPipe?.on("error", () => undefined);
    if (this.#child.pid !== undefined) writeLine(runner, { kind: "started", group: this.#child.pid });
  }

  feed(input: GuardInput): void {
    if (this.#guard.isFinished) return;
    for (const effect of this.#guard.step(input, systemNow())) this.#execute(effect);
    this.#cancel();
    if (this.#guard.isFinished) return;
    this.#cancel = realClock.after(this.#guard.nextTickMs(systemNow()), () => {
      // Timers run before I/O, and after a stall the pipe may hold a later deadline. Read it before the tick.
      realClock.endOfTurn(() => this.feed({ kind: "tick" }));
    });
  }

  /** A running command may manage its other process groups itself, so they get only the last signal, when it has exited. */
  #signal(session: number, signal: NodeJS.Signals): void {
    const isRunning = this.#child.exitCode === null && this.#child.signalCode === null;
    this.#owedSignal = isRunning && signal !== "SIGKILL" ? signal : undefined;
    (this.#owedSignal ? signalGroup : signalSession)(session, signal);
  }

  #ended(code: number | null, signal: NodeJS.Signals | null): void {
    const { pid } = this.#child;
    if (pid !== undefined && this.#owedSignal !== undefined) signalOtherGroups(pid, this.#owedSignal);
    this.#owedSignal = undefined;
    this.feed({ kind: "ended", code, signal, hasSurvivors: pid !== undefined && isSessionRunning(pid) });
    if (!this.#guard.isFinished) realClock.after(POLL_EVERY_MS, () => this.#ended(code, signal));
  }

  #execute(effect: GuardEffect): void {
    switch (effect.kind) {
      case "open":
        this.#goAheadPipe?.end("go\n");
        return;
      case "signal":
        if (this.#child.pid !== undefined) this.#signal(this.#child.pid, effect.signal);
        return;
      case "report":
        writeLine(runner, { kind: "ended", ...effect.end });
        // This process exits once the message is flushed.
        runner.end();
    }
  }

  get #goAheadPipe(): Writable | undefined {
    return (this.#child.stdio[PIPE_FD] as Writable | null | undefined) ?? undefined;
  }
}

/**
 * dash drops variables with names such as `spring.profiles.active`, and resets three others. So each passes the shell inside another
 * variable, which GNU `env -S` expands and removes. An argument would show the value to every user of the machine.
 */
function keepingVariables(command: readonly string[]): { command: readonly string[]; env?: object } {
  const lost = Object.entries(process.env).filter(([name]) => /^\d|\W|^(?:IFS|OPTIND|PPID)$/.test(name));
  if (lost.length === 0 || spawnSync("/usr/bin/env", ["-S", "--version"]).status !== 0) return { command };
  const env = Object.fromEntries(lost.map((entry, index) => [`ROLLCALL_KEPT_${index}`, entry.join("=")]));
  const names = Object.keys(env);
  const words = [...names.map((name) => `-u ${name}`), "--", ...names.map((name) => `\${${name}}`)];
  // `env` would take a path with "=" for a variable. `nice -n 0` only executes it.
  if (command[0]?.includes("=")) words.push("/usr/bin/nice -n 0");
  return { command: ["/usr/bin/env", "-S", words.join(" "), ...command], env };
}

/** Creates the watchdog. Spawning the shell can throw, for example with too many arguments or no memory. */
function startWatchdog(setup: Extract<ToWatchdog, { kind: "setup" }>): Watchdog | undefined {
  try {
    return new Watchdog(setup);
  } catch (error) {
    process.stderr.write(`rollcall: ${messageOf(error)}\n`);
    writeLine(runner, { kind: "ended", code: EXIT.cannotRun, signal: null, isLost: false });
    runner.end();
    return undefined;
  }
}

// Node.js 20 opens standard error when a socket first closes, which makes a pipe non-blocking for the command too. So open it now:
// starting the command makes it blocking again.
process.stderr.on("error", () => undefined);

const runner = new Socket({ fd: PIPE_FD });
let watchdog: Watchdog | undefined;
readLines<ToWatchdog>(
  runner,
  (message) => {
    if (message.kind !== "setup") watchdog?.feed(message);
    else watchdog = startWatchdog(message);
  },
  () => watchdog?.feed({ kind: "runnerGone" }),
);
// Forward termination signals to the command. The watchdog keeps running until the command has exited.
for (const signal of ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"] as const) {
  process.on(signal, () => watchdog?.feed({ kind: "pass", signal }));
}
