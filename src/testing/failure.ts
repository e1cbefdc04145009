import { keepClassNames } from "../kernel/errors/class-names.ts";
import { messageOf, RollcallError } from "../kernel/errors/errors.ts";

/** How many log lines the message of a failure includes. */
const LOG_TAIL_LINES = 40;

/** One event in the log of a simulated cluster. */
export interface SimulationLine {
  /** Milliseconds of virtual time since the start of the run. */
  readonly atMs: number;
  /** The name of the node, or `simulation`. */
  readonly who: string;
  readonly what: string;
}

/** A simulation run failed: the workload or the check threw, or a rejection was unhandled. `cause` is the original error. */
export class SimulationFailedError extends RollcallError {
  readonly code = "SIMULATION_FAILED";

  constructor(
    /** Pass this to `simulate` as `seed` to reproduce the run. */
    readonly seed: string,
    /** All events of the run, in order. */
    readonly log: readonly SimulationLine[],
    cause: unknown,
    hints: readonly string[] = [],
  ) {
    super(
      [
        `Seed ${seed} failed: ${messageOf(cause)}`,
        `To repeat only this run, pass { seed: ${JSON.stringify(seed)} } to simulate() instead of \`seeds\`.`,
        ...hints,
        `The end of the log, which has ${log.length} lines:`,
        ...log.slice(-LOG_TAIL_LINES).map(formatLine),
      ].join("\n"),
      { cause },
    );
  }
}
keepClassNames({ SimulationFailedError });

function formatLine({ atMs, who, what }: SimulationLine): string {
  return `${atMs.toFixed(1).padStart(10)} ms  ${who}: ${what}`;
}
