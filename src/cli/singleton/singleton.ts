import { type ChildProcess, spawn } from "node:child_process";
import type { Socket } from "node:net";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import { type ClusterNode, NameTakenError, type Process } from "../../index.ts";
import type { EnvVariables } from "../../kernel/environment/variables.ts";
import { messageOf } from "../../kernel/errors/errors.ts";
import type { Now } from "../../kernel/time/clock.ts";
import { realClock } from "../../kernel/time/real-clock.ts";
import { exitCodeOf } from "../exit-codes.ts";
import { onSignals } from "../interrupts.ts";
import type { AcquireName, HeldName } from "./acquirers.ts";
import { KILL_TIMEOUT_MS } from "./guard.ts";
import { type FromWatchdog, type GuardTimes, readLines, type ToWatchdog, writeLine } from "./protocol.ts";
import { Runner, type RunnerEffect, type RunnerInput } from "./runner.ts";
import { isSessionRunning, signalSession } from "./session.ts";
import { systemNow } from "./system-clock.ts";

interface SingletonOptions {
  readonly node: ClusterNode;
  readonly acquire: AcquireName;
  readonly name: string;
  readonly command: readonly string[];
  /** The command's environment, to which its name and fencing token are added. */
  readonly variables: EnvVariables;
  readonly times: GuardTimes;
  /** How often the current deadline is sent to the watchdog. */
  readonly beatMs: number;
  readonly reacquires: boolean;
  say(text: string): void;
}

interface SingletonEnd {
  readonly exitCode: number;
  /** True to exit immediately, without notifying the cluster. */
  readonly isAbrupt: boolean;
}

const WATCHDOG = fileURLToPath(new URL(`../watchdog${extname(import.meta.url)}`, import.meta.url));
/** The pipe's file descriptor in the watchdog process. */
const PIPE_FD = 3;
/** How often to check whether the killed processes are gone. */
const POLL_EVERY_MS = 10;
const FORWARDED_SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP", "SIGQUIT"] as const;

/** Executes the effects of the `Runner` state machine. */
export class Singleton {
  readonly #options: SingletonOptions;
  readonly #runner: Runner;
  #process: Process | undefined;
  #holding: HeldName | undefined;
  #acquiring = new AbortController();
  #watchdog: ChildProcess | undefined;
  #cancelBeat = (): void => undefined;
  #finish = (_: SingletonEnd): void => undefined;

  constructor(options: SingletonOptions) {
    this.#options = options;
    this.#runner = new Runner(options.times, options.reacquires);
  }

  /** Resolves when the command has exited, or the name is permanently lost. */
  run(): Promise<SingletonEnd> {
    onSignals(FORWARDED_SIGNALS, (signal) => this.#feed({ kind: "signal", signal }));
    return new Promise<SingletonEnd>((resolve) => {
      this.#finish = resolve;
      for (const effect of this.#runner.begin()) this.#execute(effect);
    }).finally(() => this.#cancelBeat());
  }

  #feed(input: RunnerInput): void {
    for (const effect of this.#runner.step(input, systemNow())) this.#execute(effect);
  }

  #execute(effect: RunnerEffect): void {
    switch (effect.kind) {
      case "stand":
        void this.#acquire();
        return;
      case "withdraw":
        this.#acquiring.abort();
        return;
      case "launch":
        this.#launch(effect.deadline);
        this.#heartbeat();
        return;
      case "tell":
        this.#sendToWatchdog(effect.message);
        return;
      case "sayLost": {
        const text = `This node has lost the name ${JSON.stringify(this.#options.name)}, or is about to. The command is stopped, because another node may start it.`;
        // Tell the watchdog first, because this write blocks while the command has filled the pipe.
        return void realClock.endOfTurn(() => this.#options.say(text));
      }
      case "killGroup":
        signalSession(effect.group, "SIGKILL");
        return;
      case "killWatchdog":
        this.#watchdog?.kill("SIGKILL");
        return;
      case "lookForGroup":
        this.#awaitGroupExit(effect.group, systemNow().monotonicMs + KILL_TIMEOUT_MS);
        return;
      case "release":
        void this.#release();
        return;
      case "exit":
        this.#finish(effect);
    }
  }

  async #acquire(): Promise<void> {
    const { acquire, node, say } = this.#options;
    this.#acquiring = new AbortController();
    const { signal } = this.#acquiring;
    try {
      const holder = node.spawn();
      this.#process = holder;
      const holding = await acquire(holder, signal);
      this.#holding = holding;
      this.#feed({ kind: "granted", deadline: deadlineOf(holding) });
      // Listen only now, so that `lost` is never fed before `granted`.
      if (holding.lost.aborted) this.#lost(holding);
      else holding.lost.addEventListener("abort", () => this.#lost(holding), { once: true });
    } catch (error) {
      this.#process?.exit();
      if (signal.aborted) return this.#feed({ kind: "withdrawn" });
      say(describeError(error, this.#options.name));
      this.#feed({ kind: "refused", exitCode: exitCodeOf(error) });
    }
  }

  #lost(holding: HeldName): void {
    // The runner released the name itself.
    if (this.#holding !== holding) return;
    this.#feed({ kind: "deadline", deadline: deadlineOf(holding) });
    this.#feed({ kind: "lost" });
    this.#heartbeat();
  }

  #launch(deadline: Now): void {
    const { command, say, times } = this.#options;
    this.#watchdog = undefined;
    try {
      const watchdog = this.#spawnWatchdog();
      this.#watchdog = watchdog;
      // Ignore earlier watchdogs: with `--again`, an old pipe may close while the next command runs, which would release its
      // name.
      const onInput = (input: RunnerInput): void => {
        if (this.#watchdog === watchdog) this.#feed(input);
      };
      watchdog.once("error", (error) => say(`Cannot start the watchdog: ${error.message}`));
      const pipe = watchdog.stdio[PIPE_FD] as Socket;
      // Detect the exit by the pipe closing, not by the process's `exit` event, so that all earlier messages are read first.
      readLines<FromWatchdog>(pipe, onInput, () => onInput({ kind: "watchdogGone" }));
      writeLine(pipe, { kind: "setup", command, deadline, times });
    } catch (error) {
      say(`Cannot start the watchdog: ${error}`);
      this.#feed({ kind: "watchdogGone" });
    }
  }

  #spawnWatchdog(): ChildProcess {
    const { ROLLCALL_FENCING_TOKEN: _, ...environment } = this.#options.variables;
    const token = this.#holding?.token;
    // Drop `--inspect`, because two processes cannot share a debugger port.
    const flags = process.execArgv.filter((flag) => !flag.startsWith("--inspect"));
    return spawn(process.execPath, [...flags, WATCHDOG], {
      stdio: ["inherit", "inherit", "inherit", "pipe"],
      // Start a new session, so that Ctrl-C in the terminal does not reach the watchdog directly.
      detached: true,
      env: {
        ...environment,
        ROLLCALL_NAME: this.#options.name,
        ...(token === undefined ? {} : { ROLLCALL_FENCING_TOKEN: String(token) }),
      },
    });
  }

  #sendToWatchdog(message: ToWatchdog): void {
    const pipe = this.#watchdog?.stdio[PIPE_FD];
    if (pipe != null) writeLine(pipe as Socket, message);
  }

  /** Periodically sends the current deadline to the watchdog, and checks that the watchdog acted in time. */
  #heartbeat(): void {
    if (this.#holding !== undefined) this.#feed({ kind: "deadline", deadline: deadlineOf(this.#holding) });
    // After a stall, this timer fires before pending input is read. That input may say that the command exited long ago, and its
    // group id may have been reused since. So defer the tick until all input has been read.
    realClock.endOfTurn(() => realClock.endOfTurn(() => this.#feed({ kind: "tick" })));
    const waitMs = Math.min(this.#options.beatMs, Math.max(1, this.#runner.nextTickMs(systemNow())));
    this.#cancelBeat();
    this.#cancelBeat = realClock.after(waitMs, () => this.#heartbeat());
  }

  #awaitGroupExit(group: number, untilMs: number): void {
    if (!isSessionRunning(group)) this.#feed({ kind: "groupLookedFor", isGone: true });
    else if (systemNow().monotonicMs >= untilMs) this.#feed({ kind: "groupLookedFor", isGone: false });
    else realClock.after(POLL_EVERY_MS, () => this.#awaitGroupExit(group, untilMs));
  }

  async #release(): Promise<void> {
    this.#cancelBeat();
    const holding = this.#holding;
    this.#holding = undefined;
    await holding?.release();
    this.#process?.exit();
    this.#feed({ kind: "released" });
  }
}

function describeError(error: unknown, name: string): string {
  if (error instanceof NameTakenError) return `The name ${JSON.stringify(name)} is held by ${error.holder}.`;
  return messageOf(error);
}

/** Reads the clocks before the remaining time, so that any delay in between makes the deadline earlier, which is safe. */
function deadlineOf(holding: HeldName): Now {
  const { monotonicMs, wallMs } = systemNow();
  const remainingMs = holding.remainingMs();
  return { monotonicMs: monotonicMs + remainingMs, wallMs: wallMs + remainingMs };
}
