import type { Cancel } from "../../../src/kernel/time/clock.ts";
import { currentProcess } from "../../../src/testing/sandbox/process.ts";
import type { Sandbox } from "../../../src/testing/sandbox/sandbox.ts";
import { type SimulateOptions, simulateWith } from "../../../src/testing/simulate.ts";
import { BusyProcessClock, type Job } from "../../../tools/sim/cluster/busy-process-clock.ts";

interface Named {
  readonly name: string;
}

/** Like `simulate`, with nodes that can be made busy. */
export function simulateBusy(options: SimulateOptions) {
  return simulateWith((global) => new BusyProcessClock(global), options);
}

/**
 * Makes a node of `simulateBusy` run one synchronous job per turn, until the returned function is called. Call that before the workload
 * ends. The default position is that of a loop of `setImmediate`. Elsewhere, use `BusyProcessClock.keepBusy`.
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

function clockOf({ name }: Named): BusyProcessClock {
  const clock = (currentProcess()?.sandbox as Sandbox | undefined)?.clockOf(name);
  if (clock instanceof BusyProcessClock) return clock;
  throw new Error(`${name} is not a running node of simulateBusy`);
}
