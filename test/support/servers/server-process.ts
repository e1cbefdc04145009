import { type ChildProcess, spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { eventually } from "../eventually.ts";
import { freePort } from "../network/free-port.ts";
import { killOnExit } from "../processes/kill-on-exit.ts";

const LOG_LENGTH = 20_000;

/** A server's loopback port, and a temporary directory that is removed with the server. */
export interface ServerPlace {
  readonly port: number;
  readonly directory: string;
}

export async function placeFor(program: string, port?: number): Promise<ServerPlace> {
  const directory = await mkdtemp(join(tmpdir(), `rollcall-${program}-`));
  return { port: port ?? (await freePort()), directory };
}

/** A real server's OS process, which tests can kill and restart. It is killed on disposal, or when this process exits. */
export abstract class ServerProcess implements AsyncDisposable {
  readonly port: number;
  readonly directory: string;
  #child: ChildProcess | undefined;
  /** True until the process and all its children have exited: they share its output pipes. */
  #hasOpenOutput = false;
  #log = "";

  protected constructor({ directory, port }: ServerPlace) {
    this.port = port;
    this.directory = directory;
  }

  /** Returns the command line that starts the server. */
  protected abstract command(configFile: string): readonly [program: string, ...args: string[]];

  protected abstract configuration(config: string): readonly string[];

  /** Checks once whether the server is ready for requests. */
  protected abstract answers(): Promise<boolean>;

  get pid(): number | undefined {
    return this.#child?.pid;
  }

  get log(): string {
    return this.#log;
  }

  /** Writes the configuration file: the required lines plus these. It takes effect at the next `run()`. */
  async configure(config: string): Promise<void> {
    await writeFile(this.#configFile(), `${this.configuration(config).join("\n")}\n`);
  }

  /** Starts the process again after `kill()`, on the same port, and waits until it answers. */
  async run(): Promise<void> {
    // PostgreSQL refuses to start while children of the killed server are still attached to its shared memory.
    await eventually(() => !this.#hasOpenOutput, { what: () => this.#log });
    const [program, ...args] = this.command(this.#configFile());
    const child = spawn(program, args, { stdio: ["ignore", "pipe", "pipe"] });
    let failure: Error | undefined;
    child.once("error", (error) => {
      failure = error;
    });
    this.#hasOpenOutput = true;
    child.once("close", () => {
      this.#hasOpenOutput = false;
    });
    this.#child = child;
    killOnExit(child, this.directory);
    for (const stream of [child.stdout, child.stderr]) {
      stream?.on("data", (chunk: Buffer) => {
        this.#log = (this.#log + chunk.toString()).slice(-LOG_LENGTH);
      });
    }
    await eventually(
      () => {
        if (failure !== undefined) throw failure;
        // The summary of a test run shows only the first line, and the cause is at the end of the log.
        if (!this.#hasOpenOutput) {
          const lastLines = this.#log.trimEnd().split("\n").slice(-3).join(" | ");
          throw new Error(`${program} ended: ${lastLines}\n${this.#log}`);
        }
        return this.answers();
      },
      { what: () => this.#log },
    );
  }

  signal(signal: NodeJS.Signals): void {
    this.#child?.kill(signal);
  }

  /**
   * Sends SIGSTOP, and waits until it has taken effect. Linux gives the signal to one thread, and the others keep serving until
   * that one gets a processor.
   */
  async freeze(): Promise<void> {
    this.signal("SIGSTOP");
    if (!existsSync("/proc/self/task")) return;
    const threads = `/proc/${this.pid}/task`;
    await eventually(() => readdirSync(threads).every((thread) => isStopped(join(threads, thread))));
  }

  /** Sends SIGKILL, and waits until the process has exited. */
  async kill(): Promise<void> {
    const child = this.#child;
    if (child?.pid === undefined || hasEnded(child)) return;
    const gone = new Promise<void>((resolve) => child.once("exit", () => resolve()));
    child.kill("SIGKILL");
    await gone;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    // A child that Redis has forked to rewrite its log outlives the server, and may still create a file.
    await rm(this.directory, { recursive: true, force: true, maxRetries: 5 });
  }

  /** Configures and starts the server. On failure, it removes the process and its directory. */
  protected async begin(config = ""): Promise<this> {
    try {
      await this.configure(config);
      await this.run();
      return this;
    } catch (error) {
      await this[Symbol.asyncDispose]();
      throw error;
    }
  }

  #configFile(): string {
    return join(this.directory, "server.conf");
  }
}

/**
 * Returns the first data that a server on a loopback port sends, or undefined if it refuses the connection or closes it
 * first.
 */
export function firstResponse(port: number, say?: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    const socket = createConnection({ host: "127.0.0.1", port });
    if (say !== undefined) socket.once("connect", () => socket.write(say));
    socket.once("data", (data: Buffer) => {
      socket.destroy();
      resolve(data.toString());
    });
    socket.once("error", () => resolve(undefined));
    socket.once("close", () => resolve(undefined));
  });
}

function isStopped(thread: string): boolean {
  try {
    return /^State:\s+T/m.test(readFileSync(join(thread, "status"), "utf8"));
  } catch {
    // The thread has exited since it was listed.
    return false;
  }
}

function hasEnded({ exitCode, signalCode }: ChildProcess): boolean {
  return exitCode !== null || signalCode !== null;
}
