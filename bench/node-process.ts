import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { fileURLToPath } from "node:url";
import { killOnExit } from "../test/support/processes/kill-on-exit.ts";

/** It has no `paths`, so "rollcall" is the built package and not the sources. */
const TSCONFIG = fileURLToPath(new URL("../tsconfig.build.json", import.meta.url));

/** The OS process of one node of a load test. It takes one command at a time. */
export class NodeProcess<Commands extends Record<string, (...args: never[]) => Promise<unknown>>>
  implements Disposable
{
  readonly #child: ChildProcess;
  readonly #died: Promise<never>;
  readonly started: Promise<unknown>;

  constructor(
    { heapMb, program }: { readonly program: URL; readonly heapMb: number },
    name: string,
    ...args: readonly string[]
  ) {
    const loader = program.pathname.endsWith(".ts") ? ["--import", "tsx"] : [];
    this.#child = fork(fileURLToPath(program), [name, ...args], {
      execArgv: [...loader, "--expose-gc", `--max-old-space-size=${heapMb}`],
      env: { ...process.env, TSX_TSCONFIG_PATH: TSCONFIG },
      serialization: "advanced",
    });
    killOnExit(this.#child);
    this.#died = once(this.#child, "exit").then(([code, signal]) => {
      throw new Error(`${name} died (${signal ?? `exit code ${code}`})`);
    });
    this.started = this.#reply();
  }

  /** Rejects if the process dies. */
  ask<C extends keyof Commands>(command: C, ...args: Parameters<Commands[C]>): ReturnType<Commands[C]> {
    this.#child.send([command, ...args], () => undefined);
    return this.#reply() as ReturnType<Commands[C]>;
  }

  suspend(): void {
    this.#child.kill("SIGSTOP");
  }

  [Symbol.dispose](): void {
    this.#child.kill("SIGKILL");
  }

  async #reply(): Promise<unknown> {
    const [{ result }] = await Promise.race([once(this.#child, "message"), this.#died]);
    return result;
  }
}
