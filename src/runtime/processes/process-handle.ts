import type { ExitReason } from "../../kernel/exit-reason.ts";
import type { Pid } from "../../kernel/ids.ts";
import { printAs } from "../../kernel/logging/custom-inspect.ts";
import type { Process } from "../types.ts";

type Target = Pick<Process, "pid" | "signal" | "exited" | "exit">;

/** The process object that users receive. It exposes only the public interface of a `LocalProcess`. */
export class ProcessHandle implements Process {
  static {
    printAs(ProcessHandle, "Process", ({ pid }) => ({ pid }));
  }

  readonly pid: Pid;
  readonly #process: Target;

  constructor(process: Target) {
    this.pid = process.pid;
    this.#process = process;
  }

  get signal(): AbortSignal {
    return this.#process.signal;
  }

  get exited(): Promise<ExitReason> {
    return this.#process.exited;
  }

  exit(reason?: ExitReason): void {
    this.#process.exit(reason);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.exit();
  }
}
