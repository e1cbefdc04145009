import type { KeyedRole } from "../../../src/features/singleton/family/types.ts";
import type { Running } from "../../../src/features/singleton/types.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import type { JobFaultKind } from "./plan.ts";
import type { FamilySimulation } from "./simulation.ts";

const POLL_MS = 500;
/** A job that fails while it runs may first last long enough to reset its backoff. */
const FAILS_AFTER_MS = [50, 15_000] as const;

/** One run of a key's job. It hands over its `id` as its state. */
export interface JobRun extends KeyedRole<number> {
  readonly id: number;
  readonly member: NodeInstance;
  readonly beganAtMs: number;
  /** When `start` returned. */
  startedAtMs?: number;
  phase: "starting" | "startThrew" | "running" | "stopping" | "stopped" | "stopThrew";
  /** True if it called `fail()` before `start` returned. */
  hasFailedInStart: boolean;
}

/** The user's `start`. Its callbacks are as slow as the plan says, and fail as the active faults say. */
export async function startJob(
  world: FamilySimulation,
  run: JobRun,
): Promise<Running<number> | (() => Promise<number>)> {
  const { familyPlan, picker } = world;
  const { startMs, stopMs, unreliable } = familyPlan;
  const { clock, name } = run.member;
  const suffers = (kind: JobFaultKind): boolean => world.hasJobFault(kind, run);
  const work = (ms: number) => pause(clock, unreliable ? picker.integerBetween(Math.ceil(ms / 4), ms) : ms);
  const enter = (phase: JobRun["phase"]): void => {
    run.phase = phase;
    world.recordEvent(name, `${run.key}, run ${run.id}: ${phase}`);
  };

  if (suffers("failAtOnce")) run.fail();
  await work(startMs);
  while (suffers("startHangs") && !run.signal.aborted) await pause(clock, POLL_MS, run.signal);
  if (suffers("failAndHang")) {
    run.fail();
    await new Promise(() => {});
  }
  if (suffers("failAndReturn")) {
    run.fail();
    await pause(clock, picker.integerOnLogScale(1, 60_000));
  }
  if (suffers("startRejects")) {
    if (picker.trueWithProbability(0.5)) run.fail();
    enter("startThrew");
    throw new Error("refused");
  }
  run.startedAtMs = world.cluster.nowMs;
  enter("running");
  if (suffers("failLater"))
    clock.after(picker.integerOnLogScale(...FAILS_AFTER_MS), () => suffers("failLater") && run.fail());

  const stop = async (): Promise<number> => {
    world.checkStop(run);
    enter("stopping");
    // Closing a socket calls its listener, at once or after the run has ended.
    if (suffers("failInStop")) {
      run.fail();
      clock.after(stopMs + picker.integerOnLogScale(1, 5_000), run.fail);
    }
    await work(stopMs);
    enter(suffers("stopRejects") ? "stopThrew" : "stopped");
    if (run.phase === "stopThrew") throw new Error("cannot close");
    return run.id;
  };
  if (unreliable === undefined || !unreliable.hasHandler) return stop;
  const handle = async (): Promise<void> => {
    if (suffers("failInHandle")) run.fail();
    await work(unreliable.handleMs);
    if (suffers("handleRejects")) throw new Error("bad message");
  };
  return { handle, stop };
}
