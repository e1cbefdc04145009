import { type ChildProcess, fork } from "node:child_process";
import type { Clock } from "../../../src/kernel/time/clock.ts";
import type { BaseTestPlan } from "../plans/base-plan.ts";
import { type SimulationSummary, SummaryBuilder } from "../reports/summary.ts";
import { runSeedBatch } from "../runner/run-seed-batch.ts";
import type { Simulator, SimulatorInfo } from "../runner/simulator.ts";

/** The range of seeds that the parent process assigns to a worker. */
interface SeedRange {
  readonly from: number;
  readonly seeds: number;
  readonly stride: number;
}

/** A message from a worker to the parent process. */
interface WorkerMessage {
  readonly kind: "progress" | "done";
  readonly summary: SimulationSummary;
}

interface WorkerPoolOptions {
  readonly jobs: number;
  readonly from: number;
  readonly seeds: number;
  readonly simulator: SimulatorInfo;
  readonly clock: Clock;
  readonly onProgress: (summary: SimulationSummary) => void;
  readonly abortSignal: AbortSignal;
}

/** Runs the seeds in worker processes. Seeds are assigned round-robin, because some plans take longer than others. */
export async function runSeedsInWorkers(options: WorkerPoolOptions): Promise<SimulationSummary> {
  const { jobs, from, seeds, simulator, clock, onProgress, abortSignal } = options;
  const startedMs = clock.now().monotonicMs;
  const latest = new Map<number, SimulationSummary>();
  const mergedSummary = (): SimulationSummary => {
    const builder = new SummaryBuilder(simulator.requiredCoveragePoints);
    for (const summary of latest.values()) builder.mergeSummary(summary);
    return builder.buildSummary(clock.now().monotonicMs - startedMs);
  };
  const workers = Array.from({ length: Math.min(jobs, seeds) }, (_, index) => {
    const range: SeedRange = { from: from + index, seeds: seeds - index, stride: Math.min(jobs, seeds) };
    return forkWorker(range, simulator, abortSignal, (summary) => {
      latest.set(index, summary);
      onProgress(mergedSummary());
    });
  });
  await Promise.all(workers);
  return mergedSummary();
}

function forkWorker(
  range: SeedRange,
  { cliArguments }: SimulatorInfo,
  abortSignal: AbortSignal,
  onSummary: (summary: SimulationSummary) => void,
): Promise<void> {
  const program = process.argv[1] ?? "";
  // Detached, so that Ctrl-C reaches only the parent, which then stops the worker and collects its final summary.
  const child = fork(program, ["--share", ...cliArguments], { detached: true });
  const stop = (): void => {
    if (child.connected) child.send("stop");
  };
  abortSignal.addEventListener("abort", stop);
  child.send(range);
  return new Promise<void>((resolve, reject) => {
    child.on("message", (message: WorkerMessage) => {
      onSummary(message.summary);
      if (message.kind === "done") resolve();
    });
    child.on("exit", (code) => reject(new Error(`A worker process exited with code ${code}.`)));
  }).finally(() => disconnectWorker(child, () => abortSignal.removeEventListener("abort", stop)));
}

function disconnectWorker(child: ChildProcess, removeListener: () => void): void {
  removeListener();
  if (child.connected) child.disconnect();
}

/** The worker's side: runs its assigned seeds until they are done, or the parent stops it or disconnects. */
export async function runWorkerProcess<P extends BaseTestPlan>(
  simulator: Simulator<P>,
  clock: Clock,
): Promise<void> {
  const ended = new AbortController();
  const range = await new Promise<SeedRange>((resolve) => {
    process.on("message", (message: SeedRange | "stop") =>
      message === "stop" ? ended.abort() : resolve(message),
    );
    process.on("disconnect", () => ended.abort());
  });
  const report = (kind: WorkerMessage["kind"], summary: SimulationSummary): void => {
    if (process.connected) process.send?.({ kind, summary } satisfies WorkerMessage);
  };
  const onProgress = (summary: SimulationSummary): void => report("progress", summary);
  const summary = await runSeedBatch({
    ...range,
    simulator,
    clock,
    onProgress,
    abortSignal: ended.signal,
  }).catch((error) => {
    // An open IPC channel would keep the worker alive, and the parent would wait forever.
    process.disconnect();
    throw error;
  });
  report("done", summary);
}
