import type { ExitReason } from "../../../src/kernel/exit-reason.ts";
import { nodeOfPid, type Pid, serialOfPid } from "../../../src/kernel/ids.ts";
import type { RunRecord } from "./record.ts";

/** By which a program may end a process. */
const GIVEN: ReadonlySet<string> = new Set(["normal", "killed", "error"]);

/** Why programs end processes: everybody who is told of such an end is told that reason, however it came to them. */
export class Ends {
  readonly #record: RunRecord;
  readonly #given = new Map<Pid, string>();

  constructor(record: RunRecord) {
    this.#record = record;
  }

  /** What a process is ended with: by turns each reason that there is. */
  reasonFor(pid: Pid): ExitReason {
    const serial = serialOfPid(pid);
    if (serial % 3 === 0) return { kind: "killed" };
    if (serial % 3 === 1) return { kind: "normal" };
    const error = Object.assign(new RangeError(`the end of ${serial}`), { code: `E_${serial}` });
    return { kind: "error", error };
  }

  /** A process is about to end with this. */
  give(pid: Pid, reason: ExitReason): void {
    this.#given.set(pid, shown(reason));
  }

  hasGiven(pid: Pid): boolean {
    return this.#given.has(pid);
  }

  /**
   * Somebody is told why a process, or what it had, is gone.
   *
   * @param isKnown it was there when this one began to look, and nothing has parted the two since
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

/** As much of it as every node sees. */
function shown(reason: { readonly kind: string; readonly error?: unknown }): string {
  const { error, kind } = reason;
  if (!(error instanceof Error)) return kind;
  return `${kind}: ${error.name}, ${error.message}, ${"code" in error ? error.code : ""}`;
}
