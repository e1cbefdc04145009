import { DeterminismGuard } from "../../../src/testing/guard.ts";
import type { Tracer } from "../machine/trace-lines.ts";
import type { Fault, Plan } from "../plan.ts";
import { Violation } from "../violation.ts";
import { Faults } from "./faults.ts";
import { Operations } from "./operations.ts";
import { Programs } from "./programs.ts";
import { RunRecord } from "./record.ts";
import { checkNothingLeft, checkRest } from "./rest.ts";

/**
 * Time after the last fault for the cluster to become quiescent. It covers the bus grace period, failure detection and
 * repairs.
 */
export const SHELL_REST_MS = 25_000;
/** How many sequential frames the repairs need. Each adds one network delay to the wait for quiescence. */
const REST_WAYS = 8;
/** Time for the final broadcasts to arrive, and how often the outbound queues are polled during that time. */
const LAST_WORDS_MS = 500;
const LOOKS = 20;
/** Time for `stop()` to finish and for the frames in flight to arrive. */
const STOP_MS = 5_000;

export interface ShellResult {
  readonly events: number;
  /** A fingerprint of everything that the programs observed, and of the final random state. */
  readonly hash: string;
  readonly marks: ReadonlySet<string>;
  readonly injected: ReadonlyMap<Fault["kind"], number>;
  /** How often each kind of fault had an effect. */
  readonly effects: Readonly<Record<string, number>>;
  readonly violation?: Violation;
}

/**
 * Runs a plan on real nodes through their public API. Only one run at a time per OS process, because it patches global
 * timers.
 */
export async function runShellSeed(
  plan: Plan,
  options: { readonly tell?: Tracer | undefined } = {},
): Promise<ShellResult> {
  const record = new RunRecord(plan, options.tell);
  const programs = new Programs(record);
  const guard = new DeterminismGuard((problem, cause) => record.fail(problem, stackOf(cause)));
  const restoreStacks = useFixedStacks();
  guard.install();
  try {
    await carryOut(record, programs);
  } catch (error) {
    // Expected API errors are caught where the call is made, so any other error here is a bug.
    if (!(error instanceof Violation)) record.fail("no method throws by surprise", stackOf(error));
    else record.violation ??= error;
  } finally {
    guard.remove();
    restoreStacks();
  }
  record.trace.add(programs.judge.unseed);
  const { events, network } = record.world;
  return {
    events,
    hash: record.trace.value,
    marks: record.marks,
    injected: record.injected,
    effects: { ...network.effects },
    ...(record.violation === undefined ? {} : { violation: record.violation }),
  };
}

async function carryOut(record: RunRecord, programs: Programs): Promise<void> {
  const { plan, world } = record;
  const operations = new Operations(record, programs);
  const faults = new Faults(record, programs);
  for (let place = 0; place < plan.nodes; place += 1) programs.start(place);
  for (const operation of plan.operations)
    world.clock.after(operation.atMs, () => operations.carryOut(operation));
  for (const fault of plan.faults) world.clock.after(fault.atMs, () => faults.inject(fault));
  await world.runFor(plan.restAtMs);
  faults.endAll();
  await world.runFor(SHELL_REST_MS + REST_WAYS * record.networkMs);
  await record.traffic?.checkIdle();
  for (const program of programs.all) programs.topics.tellMissed(program);
  await checkOutbound(record, programs);
  checkRest(record, programs);
  programs.promises.atRest();
  programs.mail.atRest();
  programs.asks.atRest();
  programs.topics.atRest(programs.all);
  operations.atRest();
  record.look();
  for (const member of world.present) void programs.stop(member);
  await world.runFor(STOP_MS + record.networkMs);
  checkNothingLeft(record);
  programs.promises.atRest();
  record.look();
}

/** Checks that each node's outbound queue empties between heartbeats, once the bus has confirmed its frames. */
async function checkOutbound(record: RunRecord, programs: Programs): Promise<void> {
  const waiting = new Set(programs.all);
  for (let look = 0; look < LOOKS; look += 1) {
    await record.world.runFor(LAST_WORDS_MS / LOOKS);
    for (const program of waiting)
      if (program.node.stats().outbound.queuedBytes === 0) waiting.delete(program);
  }
  for (const { node } of waiting) {
    const { queuedBytes } = node.stats().outbound;
    record.fail("nothing waits for a bus that has taken it", `${queuedBytes} bytes on ${node.id}`);
  }
}

/** The real stacks of the errors that were given a fixed one. */
const realStacks = new WeakMap<Error, string>();

/**
 * Removes file paths from error stacks, and returns a function that undoes this. A failed call carries its stack, so a
 * real one would make frame sizes, and with them the run, depend on the path of the checkout.
 */
function useFixedStacks(): () => void {
  const original = Error.prepareStackTrace;
  Error.prepareStackTrace = (error, sites) => {
    const real = [String(error), ...sites].join("\n    at ");
    // The determinism guard captures stacks on plain objects, and needs their file paths.
    if (!(error instanceof Error)) return real;
    realStacks.set(error, real);
    return `${error}\n    at the simulation`;
  };
  return () => {
    Error.prepareStackTrace = original;
  };
}

function stackOf(error: unknown): string {
  if (!(error instanceof Error)) return String(error);
  // Read first, because V8 formats a stack only when it is used.
  const { stack = error.message } = error;
  return realStacks.get(error) ?? stack;
}
