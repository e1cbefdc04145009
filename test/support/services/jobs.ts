import { defineService, type ServiceContext } from "../../../src/index.ts";

/** The argument of every method. It tells the method how to behave. */
export interface Job {
  readonly id: string;
  /** On the instances with these names, the method waits for `release()`. A stream waits after its first value. */
  readonly heldBy?: readonly string[];
  /** If true, a held method also goes on when its signal aborts. */
  readonly obeysSignal?: boolean;
  readonly fault?: "throw" | "crash";
}

export interface JobEvent {
  readonly kind: "began" | "aborted" | "ended";
  readonly id: string;
}

/** Runs the jobs of one instance, and reports each step. */
export class JobRunner {
  /** The highest number of methods that have run at once. */
  peak = 0;
  /** The number of values that streams have yielded. */
  yielded = 0;
  readonly name: string;
  readonly #report: (event: JobEvent) => void;
  readonly #held = new Set<() => void>();
  #running = 0;
  #isReleased = false;

  constructor(name: string, report: (event: JobEvent) => void) {
    this.name = name;
    this.#report = report;
  }

  /** Lets all held methods go on, and holds no more. */
  release(): void {
    this.#isReleased = true;
    for (const resume of this.#held) resume();
  }

  /** Answers with the name of the instance. */
  async run({ signal }: ServiceContext, job: Job): Promise<string> {
    this.#begin(signal, job);
    try {
      if (job.fault === "crash") process.kill(process.pid, "SIGKILL");
      if (job.fault === "throw") throw new Error(`job ${job.id} failed`);
      await this.#hold(signal, job);
      // Give other methods the chance to overlap with this one.
      await new Promise((resolve) => setImmediate(resolve));
      return this.name;
    } finally {
      this.#end(job);
    }
  }

  /** Yields the numbers from 0, each with `bytes` of padding. It returns normally if its signal aborts. */
  async *count({ signal }: ServiceContext, job: Job, length: number, bytes: number) {
    this.#begin(signal, job);
    try {
      for (let index = 0; index < length && !signal.aborted; index += 1) {
        this.yielded += 1;
        yield { index, padding: new Uint8Array(bytes) };
        if (index === 0) await this.#hold(signal, job);
      }
    } finally {
      this.#end(job);
    }
  }

  #begin(signal: AbortSignal, { id }: Job): void {
    this.#running += 1;
    this.peak = Math.max(this.peak, this.#running);
    this.#report({ kind: "began", id });
    const onAbort = (): void => this.#report({ kind: "aborted", id });
    if (signal.aborted) onAbort();
    else signal.addEventListener("abort", onAbort);
  }

  #end({ id }: Job): void {
    this.#running -= 1;
    this.#report({ kind: "ended", id });
  }

  async #hold(signal: AbortSignal, { heldBy = [], obeysSignal = false }: Job): Promise<void> {
    if (this.#isReleased || !heldBy.includes(this.name) || (obeysSignal && signal.aborted)) return;
    await new Promise<void>((resolve) => {
      this.#held.add(resolve);
      if (obeysSignal) signal.addEventListener("abort", () => resolve());
    });
  }
}

export const SERVICE = "jobs";

export function defineJobs(runner: JobRunner) {
  const run = (context: ServiceContext, job: Job) => runner.run(context, job);
  return defineService(SERVICE, {
    calls: { write: run, addedLater: run },
    reads: { read: run },
    streams: {
      count: (context, job: Job, length: number, bytes: number) => runner.count(context, job, length, bytes),
    },
  });
}

/** The service before a deploy added the method `addedLater`. */
export function defineOldJobs(runner: JobRunner) {
  const { calls, reads, streams } = defineJobs(runner).definition;
  return defineService(SERVICE, { calls: { write: calls.write }, reads, streams });
}

export type Jobs = ReturnType<typeof defineJobs>;
