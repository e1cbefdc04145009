import type { ExitReason } from "../../../../src/kernel/exit-reason.ts";
import { nodeOfPid, type Pid, serialOfPid } from "../../../../src/kernel/ids.ts";
import type { SimulationRecorder } from "../simulation-recorder.ts";

/** The exit reasons that a program can pass to `exit()`. */
const REASONS_ACCEPTED_BY_EXIT: ReadonlySet<string> = new Set(["normal", "killed", "error"]);

/** Records why each process exited, and checks that every watcher and monitor reports that same reason. */
export class ExitReasonChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #expectedReasons = new Map<Pid, string>();

  constructor(record: SimulationRecorder) {
    this.#runRecorder = record;
  }

  /** Picks an exit reason for a process, cycling through all kinds. */
  pickExitReason(pid: Pid): ExitReason {
    const serial = serialOfPid(pid);
    if (serial % 3 === 0) return { kind: "killed" };
    if (serial % 3 === 1) return { kind: "normal" };
    const error = Object.assign(new RangeError(`the end of ${serial}`), { code: `E_${serial}` });
    return { kind: "error", error };
  }

  /** Records the reason that a process is about to exit with. */
  recordExpectedReason(pid: Pid, reason: ExitReason): void {
    this.#expectedReasons.set(pid, formatExitReason(reason));
  }

  hasExpectedReason(pid: Pid): boolean {
    return this.#expectedReasons.has(pid);
  }

  /**
   * Checks an exit reason that was reported for a process, or for one of its names or group memberships.
   *
   * @param mustBeExact the process was alive when the observer began to watch it, and no fault has separated them since
   */
  checkReportedReason(
    observer: string,
    pid: Pid,
    reason: { readonly kind: string },
    mustBeExact = false,
  ): void {
    if (!REASONS_ACCEPTED_BY_EXIT.has(reason.kind) && !mustBeExact) return;
    const reported = formatExitReason(reason);
    const expected = this.#expectedReasons.get(pid);
    if (reported === expected) this.#runRecorder.recordCoverage(`an exit reason is reported: ${reason.kind}`);
    else if (expected !== undefined || REASONS_ACCEPTED_BY_EXIT.has(reason.kind))
      this.#runRecorder.reportViolation(
        "exit reasons are reported accurately",
        `${reported} of ${pid} on ${observer}, expected ${expected}, from ${nodeOfPid(pid)}`,
      );
  }
}

/** Formats the parts of an exit reason that are sent to other nodes. */
function formatExitReason(reason: { readonly kind: string; readonly error?: unknown }): string {
  const { error, kind } = reason;
  if (!(error instanceof Error)) return kind;
  return `${kind}: ${error.name}, ${error.message}, ${"code" in error ? error.code : ""}`;
}
