import type { Cancel } from "../../../src/kernel/time/clock.ts";
import type { Job, ProcessClock } from "../../../src/testing/process-clock.ts";
import { currentProcess } from "../../../src/testing/sandbox/process.ts";
import type { Sandbox } from "../../../src/testing/sandbox/sandbox.ts";

interface Named {
  readonly name: string;
}

/**
 * Makes a node of `simulate` run one synchronous job per turn, until the returned function is called. Call that before the workload
 * ends. The default position is that of a loop of `setImmediate`. Outside `simulate`, use `ProcessClock.keepBusy`.
 */
export function keepBusy(node: Named, jobMs: number, position: Job["position"] = "beforeEndOfTurn"): Cancel {
  return clockOf(node).keepBusy({ jobMs, position });
}

/** Runs code on a node when it next reads its sockets. A direct call would reach a busy node in the middle of a job. */
export function betweenJobs<T>(node: Named, run: () => T | Promise<T>): Promise<T> {
  return new Promise((resolve) => clockOf(node).read(() => resolve((async () => run())())));
}

/** Stands for one synchronous job in the code that a node is running. */
export function block(node: Named, jobMs: number): void {
  clockOf(node).block(jobMs);
}

function clockOf({ name }: Named): ProcessClock {
  const clock = (currentProcess()?.sandbox as Sandbox | undefined)?.clockOf(name);
  if (clock === undefined) throw new Error(`${name} is not a running node of the current simulation`);
  return clock;
}
