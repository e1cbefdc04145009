import { Readable } from "node:stream";
import { run } from "../../../src/cli/program.ts";
import { type Ended, environmentOf, type Variables } from "./command.ts";

// Preload these modules. Otherwise the first command loads them, and blocks the event loop meanwhile.
import "../../../src/cli/doctor/examine.ts";
import "../../../src/cli/run-in-cluster.ts";

const STREAMS = ["stdout", "stderr"] as const;
/** A command never removes its listeners for these signals, so the test does. */
const SIGNALS = ["SIGINT", "SIGTERM", "SIGHUP"] as const;

/**
 * Runs a `rollcall` command in this process, to test its output and exit code without starting a program. Only one can
 * run at a time, and the library's logs are not captured. Use `Cli` to test signals, pipes and process exit.
 *
 * @param input the command's standard input
 */
export async function rollcallInProcess(
  words: readonly string[],
  variables: Variables = {},
  input: string | Buffer = "",
): Promise<Ended> {
  const said = { stdout: "", stderr: "" };
  const undo: (() => void)[] = [];
  const put = (on: object, name: string, value: unknown): void => {
    const before = Object.getOwnPropertyDescriptor(on, name);
    undo.push(() => {
      Reflect.deleteProperty(on, name);
      if (before !== undefined) Object.defineProperty(on, name, before);
    });
    Object.defineProperty(on, name, { value, configurable: true, writable: true, enumerable: true });
  };
  const forgetNew = (on: NodeJS.EventEmitter, event: string): void => {
    const before = on.listeners(event);
    undo.push(() => {
      for (const listener of on.listeners(event))
        if (!before.includes(listener)) on.off(event, listener as () => void);
    });
  };
  for (const name of STREAMS) {
    forgetNew(process[name], "error");
    put(process[name], "write", (text: string | Buffer, done?: () => void) => {
      said[name] += text.toString();
      done?.();
      return true;
    });
  }
  for (const signal of SIGNALS) forgetNew(process, signal);
  put(process, "stdin", Readable.from([Buffer.from(input)]));
  put(process, "env", { ...environmentOf(variables), LOG_LEVEL: variables["LOG_LEVEL"] ?? "silent" });
  try {
    return { code: await run(words), ...said };
  } finally {
    for (const each of undo.reverse()) each();
  }
}
