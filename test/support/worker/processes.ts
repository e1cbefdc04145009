import type { ClusterNode, ExitReason, Handler, Pid, Process } from "../../../src/index.ts";
import type { Received, WorkerEvent } from "./protocol.ts";

/** The default reply delay of a `slow` process. */
const SLOW_MS = 50;

export type ProcessKind =
  /** Replies with the message that it received. */
  | "echo"
  /** Records each message, and replies with the count so far. */
  | "record"
  /** Replies with the message after a delay. */
  | "slow"
  | "throw"
  /** Never replies to a call. */
  | "hang"
  /** Exits on its first message. */
  | "fragile"
  /** Has no message handler. */
  | "idle";

export interface ProcessOptions {
  readonly ms?: number;
  readonly mailbox?: number;
  readonly concurrency?: number;
  readonly onError?: "continue" | "exit";
}

/** A worker's test processes. Each has a predefined behaviour, and reports its notices and its exit. */
export class TestProcesses {
  readonly #emit: (event: WorkerEvent) => void;
  readonly #processes = new Map<Pid, Process>();
  readonly #received = new Map<Pid, Received[]>();

  constructor(emit: (event: WorkerEvent) => void) {
    this.#emit = emit;
  }

  spawn(node: ClusterNode, kind: ProcessKind, options: ProcessOptions): Pid {
    const { ms = SLOW_MS, ...spawnOptions } = options;
    const received: Received[] = [];
    const handler = kind === "idle" ? undefined : handlerOf(kind, ms, received);
    const process = node.spawn(handler, {
      ...spawnOptions,
      onNotice: (notice, { self }) => this.#emit({ kind: "notice", pid: self.pid, notice }),
    });
    const { pid } = process;
    this.#processes.set(pid, process);
    this.#received.set(pid, received);
    void process.exited.then((reason) => this.#emit({ kind: "exited", pid, reason }));
    return pid;
  }

  exit(pid: Pid, reason: ExitReason | undefined): void {
    this.#processes.get(pid)?.exit(reason);
  }

  isAlive(pid: Pid): boolean {
    return this.#processes.get(pid)?.signal.aborted === false;
  }

  received(pid: Pid): readonly Received[] {
    return this.#received.get(pid) ?? [];
  }
}

function handlerOf(kind: Exclude<ProcessKind, "idle">, ms: number, received: Received[]): Handler {
  switch (kind) {
    case "echo":
      return (message) => message;
    case "record":
      return (message, { from }) => received.push({ message, from });
    case "slow":
      return (message) => new Promise((resolve) => void setTimeout(() => resolve(message), ms));
    case "throw":
      return (message) => {
        throw new RangeError(`no good: ${String(message)}`);
      };
    case "hang":
      return () => new Promise(() => {});
    case "fragile":
      return (_message, { self }) => self.exit();
  }
}
