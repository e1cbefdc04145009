import { type ChildProcess, type SpawnOptions, spawn } from "node:child_process";
import { once } from "node:events";
import { eventually } from "../eventually.ts";
import { killOnExit } from "./kill-on-exit.ts";
import { SHORT_LIVED_FLAGS } from "./node-flags.ts";

/** A child process with its captured output. It is killed on disposal, or when this process exits. */
export class OsProcess implements AsyncDisposable {
  stdout = "";
  stderr = "";
  /** Standard output and standard error, interleaved in arrival order. */
  output = "";
  readonly child: ChildProcess;
  readonly #closed: Promise<unknown>;

  /** @param command the program to run with the arguments. Default: Node.js */
  constructor(
    words: readonly string[],
    options: Pick<SpawnOptions, "cwd" | "detached" | "env"> = {},
    [program, ...flags]: readonly [string, ...string[]] = [process.execPath, ...SHORT_LIVED_FLAGS],
  ) {
    this.child = spawn(program, [...flags, ...words], { ...options, stdio: ["pipe", "pipe", "pipe"] });
    killOnExit(this.child);
    for (const stream of ["stdout", "stderr"] as const)
      this.child[stream]?.setEncoding("utf8").on("data", (text: string) => {
        this[stream] += text;
        this.output += text;
      });
    this.#closed = once(this.child, "close");
  }

  get pid(): number {
    return this.child.pid ?? 0;
  }

  /** The complete lines of standard output so far. */
  get lines(): readonly string[] {
    return this.stdout.split("\n").slice(0, -1);
  }

  get hasEnded(): boolean {
    return this.child.exitCode !== null || this.child.signalCode !== null;
  }

  signal(signal: NodeJS.Signals): void {
    this.child.kill(signal);
  }

  /** Resolves with the exit code or signal, once the output streams have closed and been read to the end. */
  async ended(): Promise<number | NodeJS.Signals | null> {
    await this.#closed;
    return this.child.exitCode ?? this.child.signalCode;
  }

  /** Waits until the output contains this text. Rejects if the process exits first. */
  async says(words: string | RegExp): Promise<void> {
    const isSaid = (): boolean =>
      typeof words === "string" ? this.output.includes(words) : words.test(this.output);
    let isOver = false;
    void this.#closed.then(() => {
      isOver = true;
    });
    await eventually(() => isSaid() || isOver, { what: () => `${words} in ${this.output}` });
    if (isSaid()) return;
    // The summary of a test run shows only the first lines, and a program's last line usually has the cause.
    const lastLine = this.output.trimEnd().split("\n").at(-1);
    throw new Error(`The process exited without printing ${words}. Last line: ${lastLine}\n${this.output}`);
  }

  type(line: string): void {
    this.child.stdin?.write(`${line}\n`);
  }

  /** Sends SIGKILL, and resolves when the process has exited. */
  async kill(): Promise<void> {
    if (this.hasEnded) return;
    const exited = once(this.child, "exit");
    this.signal("SIGKILL");
    await exited;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
  }
}
