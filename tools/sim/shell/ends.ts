import type { ExitReason } from "../../../src/kernel/exit-reason.ts";
import { nodeOfPid, type Pid, serialOfPid } from "../../../src/kernel/ids.ts";
import type { RunRecord } from "./record.ts";

/** The exit reasons that a program can pass to `exit()`. */
const GIVEN: ReadonlySet<string> = new Set(["normal", "killed", "error"]);

/** Records why each process exited, and checks that every watcher and monitor reports that same reason. */
export class Ends {
  readonly #record: RunRecord;
  readonly #given = new Map<Pid, string>();

  constructor(record: RunRecord) {
    this.#record = record;
  }

  /** Picks an exit reason for a process, cycling through all kinds. */
  reasonFor(pid: Pid): ExitReason {
    const serial = serialOfPid(pid);
    if (serial % 3 === 0) return { kind: "killed" };
    if (serial % 3 === 1) return { kind: "normal" };
    const error = Object.assign(new RangeError(`the end of ${serial}`), { code: `E_${serial}` });
    return { kind: "error", error };
  }

  /** Records the reason that a process is about to exit with. */
  give(pid: Pid, reason: ExitReason): void {
    this.#given.set(pid, shown(reason));
  }

  hasGiven(pid: Pid): boolean {
    return this.#given.has(pid);
  }

  /**
   * Checks an exit reason that was reported for a process, or for one of its names or group memberships.
   *
   * @param mustBeExact the process was alive when the observer began to watch it, and no fault has separated them since
   */
  told(who: string, pid: Pid, reason: { readonly kind: string }, isKnown = false): void {
    if (!GIVEN.has(reason.kind) && !isKnown) return;
    const told = shown(reason);
    const given = this.#given.get(pid);
    if (told === given) this.#record.mark(`the reason of an end is told: ${reason.kind}`);
    else if (given !== undefined || GIVEN.has(reason.kind))
      this.#record.fail(
        "who is told of an end is told its reason",
        `${told} of ${pid} on ${who}, in truth ${given}, from ${nodeOfPid(pid)}`,
      );
  }
}

/** Formats the parts of an exit reason that are sent to other nodes. */
function shown(reason: { readonly kind: string; readonly error?: unknown }): string {
  const { error, kind } = reason;
  if (!(error instanceof Error)) return kind;
  return `${kind}: ${error.name}, ${error.message}, ${"code" in error ? error.code : ""}`;
}
