import { type ChildProcess, fork } from "node:child_process";
import { programOf } from "../../programs/program.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../eventually.ts";
import { killOnExit } from "../processes/kill-on-exit.ts";
import { SHORT_LIVED_FLAGS } from "../processes/node-flags.ts";
import type { NodeCommands } from "./node-commands.ts";
import type { Command, Remote, Report, SerializedError, TimedWorkerEvent } from "./protocol.ts";
import type { ScopeCommands } from "./scope-commands.ts";
import type { StrictCommands } from "./strict-commands.ts";

const PROGRAM = new URL("./worker.ts", import.meta.url);

export type WorkerEventKind = TimedWorkerEvent["kind"];
export type WorkerEventOf<K extends WorkerEventKind> = Extract<TimedWorkerEvent, { readonly kind: K }>;

/** A command failed in a worker process. This error carries the fields of the original error. */
export class WorkerCommandError extends Error {
  constructor(error: SerializedError) {
    super(error.message);
    Object.assign(this, error);
  }
}

interface Pending {
  resolve(value: unknown): void;
  reject(error: Error): void;
  readonly timer: NodeJS.Timeout;
}

/** The test's handle on an OS process that runs one node. The process is killed on disposal, or when this process exits. */
export class Worker implements AsyncDisposable {
  readonly name: string;
  /** The events that the worker has reported, in order. */
  readonly events: TimedWorkerEvent[] = [];
  /** Remote commands for the worker's node and its default scope. */
  readonly node: Remote<NodeCommands & ScopeCommands & StrictCommands>;
  readonly ended: Promise<{ readonly code: number | null; readonly signal: NodeJS.Signals | null }>;
  readonly #child: ChildProcess;
  readonly #pending = new Map<number, Pending>();
  readonly #booted: Promise<void>;
  #lastId = 0;
  #stderr = "";

  constructor(name: string) {
    this.name = name;
    const child = fork(programOf(PROGRAM), {
      execArgv: [...SHORT_LIVED_FLAGS],
      serialization: "advanced",
      stdio: ["ignore", "ignore", "pipe", "ipc"],
    });
    this.#child = child;
    // The worker exits by itself when the IPC channel closes, but not while it is suspended.
    killOnExit(child);
    child.stderr?.setEncoding("utf8").on("data", (text: string) => {
      this.#stderr = (this.#stderr + text).slice(-10_000);
    });
    this.ended = new Promise((resolve) => {
      child.once("exit", (code, signal) => {
        for (const id of [...this.#pending.keys()])
          this.#settle(id)?.reject(
            new Error(`worker ${name} has ended with ${signal ?? code}: ${this.#stderr}`),
          );
        resolve({ code, signal });
      });
    });
    this.#booted = this.#expect(0) as Promise<void>;
    child.on("message", (message) => this.#take(message as Report));
    this.node = this.in(undefined) as Remote<NodeCommands & ScopeCommands & StrictCommands>;
  }

  get osPid(): number {
    return this.#child.pid ?? 0;
  }

  /** The worker's recent standard error output. */
  get stderr(): string {
    return this.#stderr;
  }

  /** Resolves when the worker accepts commands. */
  get booted(): Promise<void> {
    return this.#booted;
  }

  /** Returns the remote commands for a scope that the worker has opened. */
  in(scope: string | undefined): Remote<ScopeCommands> {
    return new Proxy({} as Remote<ScopeCommands>, {
      get: (_target, method) =>
        typeof method === "string" && method !== "then"
          ? (...args: unknown[]) => this.#sendCommand(scope, method, args)
          : undefined,
    });
  }

  seen<K extends WorkerEventKind>(
    kind: K,
    holds: (seen: WorkerEventOf<K>) => boolean = () => true,
  ): WorkerEventOf<K>[] {
    return this.events.filter(
      (seen): seen is WorkerEventOf<K> => seen.kind === kind && holds(seen as WorkerEventOf<K>),
    );
  }

  /** Waits until the worker has reported a matching event, and returns the first one. */
  async saw<K extends WorkerEventKind>(
    kind: K,
    holds: (seen: WorkerEventOf<K>) => boolean = () => true,
  ): Promise<WorkerEventOf<K>> {
    const find = (): WorkerEventOf<K> | undefined => this.seen(kind, holds)[0];
    await eventually(() => find() !== undefined, {
      what: () => `${this.name} saw no ${kind} with ${holds}, but ${this.#latest()}`,
    });
    const seen = find();
    if (seen === undefined) throw new Error("seen, then not");
    return seen;
  }

  /** Clears the events recorded so far. */
  forget(): void {
    this.events.length = 0;
  }

  signal(signal: NodeJS.Signals): void {
    this.#child.kill(signal);
  }

  /** Kills the worker with SIGKILL, and returns the wall clock time of the signal. */
  async kill(): Promise<number> {
    const atMs = Date.now();
    this.signal("SIGKILL");
    await this.ended;
    return atMs;
  }

  /** Makes the worker close its IPC channel. It then exits by itself, unless something keeps its event loop alive. */
  finish(): void {
    this.#child.send({ id: 0, scope: undefined, method: "finish", args: [] } satisfies Command);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.signal("SIGKILL");
    await this.ended;
  }

  #sendCommand(scope: string | undefined, method: string, args: readonly unknown[]): Promise<unknown> {
    this.#lastId += 1;
    const id = this.#lastId;
    const answer = this.#expect(id, method);
    this.#child.send({ id, scope, method, args } satisfies Command, (error) => {
      if (error !== null) this.#settle(id)?.reject(error);
    });
    return answer;
  }

  #expect(id: number, what = "its start"): Promise<unknown> {
    const answer = new Promise<unknown>((resolve, reject) => {
      const timer = setTimeout(() => {
        this.#settle(id)?.reject(new Error(`worker ${this.name} did not answer ${what}: ${this.#stderr}`));
      }, WAIT_TIMEOUT_MS);
      this.#pending.set(id, { resolve, reject, timer });
    });
    // A test that ends early leaves commands pending. They must not become unhandled rejections.
    answer.catch(() => {});
    return answer;
  }

  #settle(id: number): Pending | undefined {
    const pending = this.#pending.get(id);
    this.#pending.delete(id);
    clearTimeout(pending?.timer);
    return pending;
  }

  #take(message: Report): void {
    switch (message.kind) {
      case "booted":
        this.#settle(0)?.resolve(undefined);
        return;
      case "answer":
        this.#settle(message.id)?.resolve(message.value);
        return;
      case "refusal":
        this.#settle(message.id)?.reject(new WorkerCommandError(message.error));
        return;
      case "event":
        this.events.push(message.event);
    }
  }

  #latest(): string {
    const latest = this.events.slice(-15).map((seen) => JSON.stringify(seen).slice(0, 400));
    return `${latest.join("\n")}\n${this.#stderr}`;
  }
}
