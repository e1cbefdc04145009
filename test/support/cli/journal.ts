import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { eventually } from "../eventually.ts";

export interface JournalLine {
  readonly kind: "start" | "tick" | "asked" | "end";
  readonly pid: number;
  /** The pid of the job's parent process, the watchdog. */
  readonly ppid: number;
  /** The name of the node that runs the job. */
  readonly of: string;
  readonly token?: string;
  /** On a start line, the pids of earlier jobs that were still running. */
  readonly alive?: readonly number[];
}

const JOB = fileURLToPath(new URL("job.mjs", import.meta.url));

/** The shared log file that test jobs append their events to. Disposing of it kills every job that is still running. */
export class Journal implements Disposable {
  readonly #folder = mkdtempSync(join(tmpdir(), "rollcall-journal-"));
  readonly #file = join(this.#folder, "lines");

  constructor() {
    writeFileSync(this.#file, "");
  }

  command(mode = "plain"): readonly string[] {
    return [process.execPath, JOB, this.#file, mode];
  }

  get lines(): readonly JournalLine[] {
    const lines = readFileSync(this.#file, "utf8").split("\n").slice(0, -1);
    return lines.map((line) => JSON.parse(line) as JournalLine);
  }

  get starts(): readonly JournalLine[] {
    return this.lines.filter(({ kind }) => kind === "start");
  }

  async started(count: number): Promise<JournalLine> {
    await eventually(() => this.starts.length >= count, {
      what: () => `${this.starts.length} starts`,
    });
    const start = this.starts[count - 1];
    if (start === undefined) throw new Error("there, then not");
    return start;
  }

  /**
   * Evidence that two jobs ran at once: lines written after another job started, and jobs still alive when another
   * started.
   */
  get overlaps(): readonly string[] {
    const found: string[] = [];
    let latest: JournalLine | undefined;
    for (const line of this.lines) {
      if (line.kind === "start") {
        if (line.alive?.length !== 0) found.push(`${line.alive} alive when ${line.pid} started`);
        latest = line;
      } else if (line.pid !== latest?.pid)
        found.push(`${line.kind} of ${line.pid} after ${latest?.pid} started`);
    }
    return found;
  }

  [Symbol.dispose](): void {
    for (const { pid, ppid } of this.starts) {
      killIfThere(pid);
      // A suspended watchdog does not exit by itself. Check the process first, because its pid may have been reused.
      if (isWatchdog(ppid)) killIfThere(ppid);
    }
    rmSync(this.#folder, { recursive: true, force: true });
  }
}

/** Ignores a missing process, because it may have just exited by itself. */
function killIfThere(pid: number): void {
  try {
    process.kill(pid, "SIGKILL");
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code !== "ESRCH") throw error;
  }
}

function isWatchdog(pid: number): boolean {
  try {
    return readFileSync(`/proc/${pid}/cmdline`, "utf8").includes("watchdog");
  } catch {
    return false;
  }
}

/** A zombie process has already exited and only waits to be reaped, so it does not count as alive. */
export function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return !/^State:\s+Z/m.test(readFileSync(`/proc/${pid}/status`, "utf8"));
  } catch (error) {
    // Not every operating system has /proc.
    return (error as NodeJS.ErrnoException).syscall === "open" && existsSync("/proc/self") === false;
  }
}
