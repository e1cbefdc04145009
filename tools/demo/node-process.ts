import { type ChildProcess, fork } from "node:child_process";
import { extname } from "node:path";
import { fileURLToPath } from "node:url";
import type { Cancel, Clock } from "../../src/kernel/time/clock.ts";
import type {
  CommandArgs,
  CommandKind,
  CommandResult,
  MessageToParent,
  NodeStartupConfig,
  ObservedEvent,
} from "./protocol.ts";

/** How long a node process may take to start or to reply. Generous, because the machine may be busy. */
const REPLY_TIMEOUT_MS = 60_000;

/** How many of a node's latest warning and error lines are kept, to be printed if the demo fails. */
const MAX_LOG_LINES = 20;

export interface TimestampedEvent {
  readonly atMs: number;
  readonly event: ObservedEvent;
}

/** A node replied to a request with an error. `code` is the Rollcall error code. */
export class RequestError extends Error {
  constructor(
    readonly code: string,
    text: string,
  ) {
    super(text);
  }
}

interface PendingRequest {
  resolve(value: unknown): void;
  reject(error: Error): void;
  readonly cancelTimeout: Cancel;
}

/** The parent's handle to one demo node, which runs in a child process. */
export class NodeProcess {
  readonly observedClusterEvents: TimestampedEvent[] = [];
  readonly recentLogLines: string[] = [];
  readonly ready: Promise<void>;
  readonly exited: Promise<void>;
  onEvent: ((observed: TimestampedEvent) => void) | undefined;

  readonly #clock: Clock;
  readonly #childProcess: ChildProcess;
  readonly #pendingRequests = new Map<number, PendingRequest>();
  #lastRequestId = 0;
  #isAlive = true;

  constructor(
    readonly setup: NodeStartupConfig,
    clock: Clock,
  ) {
    this.#clock = clock;
    // The child's program has the same extension as this file: .ts from source, .js when compiled.
    const program = new URL(`./node${extname(import.meta.url)}`, import.meta.url);
    this.#childProcess = fork(fileURLToPath(program), {
      stdio: ["ignore", "inherit", "pipe", "ipc"],
      // The demo runs its own cluster, without a shared secret.
      env: { ...process.env, ROLLCALL_SECRET: "" },
    });
    this.#childProcess.stderr?.setEncoding("utf8").on("data", (text: string) => this.#appendLog(text));
    this.ready = this.#awaitReply(0);
    this.exited = new Promise((resolve) => {
      this.#childProcess.once("exit", () => {
        this.#isAlive = false;
        for (const id of [...this.#pendingRequests.keys()])
          this.#takePendingRequest(id)?.reject(new Error(`${this.name} has ended`));
        resolve();
      });
    });
    this.#childProcess.on("message", (nodeMessage) => this.#onMessage(nodeMessage as MessageToParent));
    this.#childProcess.send(setup);
  }

  get name(): string {
    return this.setup.name;
  }

  get osPid(): number | undefined {
    return this.#childProcess.pid;
  }

  get isAlive(): boolean {
    return this.#isAlive;
  }

  /** @throws RequestError if the node replies with an error; Error if it exits or does not reply in time */
  request<K extends CommandKind>(kind: K, args: CommandArgs<K>): Promise<CommandResult<K>> {
    this.#lastRequestId += 1;
    const id = this.#lastRequestId;
    const answer = this.#awaitReply(id);
    this.#childProcess.send({ ...args, kind, id }, (error) => {
      if (error !== null) this.#takePendingRequest(id)?.reject(error);
    });
    return answer as Promise<CommandResult<K>>;
  }

  /** Kills the process as the OOM killer would: it cannot notify its peers or clean up. */
  async kill(): Promise<void> {
    this.#childProcess.kill("SIGKILL");
    await this.exited;
  }

  /** Stops the node gracefully, and kills it if that takes too long. */
  async stop(timeoutMs: number): Promise<void> {
    if (!this.#isAlive) return;
    const cancel = this.#clock.after(timeoutMs, () => this.#childProcess.kill("SIGKILL"));
    // The child exits right after it replies, or has exited already.
    void this.request("stop", {}).catch(() => this.#childProcess.kill("SIGKILL"));
    await this.exited;
    cancel();
  }

  #awaitReply(id: number): Promise<never> {
    const answer = new Promise<never>((resolve, reject) => {
      const cancelTimeout = this.#clock.after(REPLY_TIMEOUT_MS, () => {
        this.#takePendingRequest(id)?.reject(
          new Error(`${this.name} did not answer within ${REPLY_TIMEOUT_MS} ms`),
        );
      });
      this.#pendingRequests.set(id, { resolve: resolve as (value: unknown) => void, reject, cancelTimeout });
    });
    // Prevents an unhandled rejection when no caller awaits the reply any more, such as after a failed step.
    answer.catch(() => {});
    return answer;
  }

  #takePendingRequest(id: number): PendingRequest | undefined {
    const pending = this.#pendingRequests.get(id);
    this.#pendingRequests.delete(id);
    pending?.cancelTimeout();
    return pending;
  }

  #onMessage(nodeMessage: MessageToParent): void {
    switch (nodeMessage.kind) {
      case "ready":
        this.#takePendingRequest(0)?.resolve(undefined);
        return;
      case "failed":
        this.#takePendingRequest(0)?.reject(new Error(`${this.name} did not start: ${nodeMessage.text}`));
        return;
      case "answer":
        this.#takePendingRequest(nodeMessage.id)?.resolve(nodeMessage.value);
        return;
      case "error":
        this.#takePendingRequest(nodeMessage.id)?.reject(
          new RequestError(nodeMessage.code, nodeMessage.text),
        );
        return;
      case "event":
        this.#recordEvent({ atMs: nodeMessage.atMs, event: nodeMessage.event });
    }
  }

  #recordEvent(observed: TimestampedEvent): void {
    if (observed.event.kind === "log") {
      this.#appendLog(`${observed.event.level}: ${observed.event.text}`);
      return;
    }
    this.observedClusterEvents.push(observed);
    this.onEvent?.(observed);
  }

  #appendLog(text: string): void {
    this.recentLogLines.push(...text.split("\n").filter((line) => line !== ""));
    this.recentLogLines.splice(0, this.recentLogLines.length - MAX_LOG_LINES);
  }
}
