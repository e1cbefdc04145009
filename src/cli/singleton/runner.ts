import type { Now } from "../../kernel/time/clock.ts";
import { EXIT, exitCodeOfSignal } from "../exit-codes.ts";
import type { CommandEnd, GuardTimes, ToWatchdog } from "./protocol.ts";
import { msUntil } from "./system-clock.ts";

export type RunnerInput =
  /** The name was acquired. It is held until the deadline, unless that is extended. */
  | { readonly kind: "granted"; readonly deadline: Now }
  /** The name could not be acquired. */
  | { readonly kind: "refused"; readonly exitCode: number }
  /** The runner stopped waiting for the name, without acquiring it. */
  | { readonly kind: "withdrawn" }
  | { readonly kind: "deadline"; readonly deadline: Now }
  | { readonly kind: "lost" }
  | { readonly kind: "signal"; readonly signal: NodeJS.Signals }
  | { readonly kind: "started"; readonly group: number }
  | ({ readonly kind: "ended" } & CommandEnd)
  | { readonly kind: "watchdogGone" }
  /** The result of checking whether the killed process group is gone. */
  | { readonly kind: "groupLookedFor"; readonly isGone: boolean }
  | { readonly kind: "released" }
  | { readonly kind: "tick" };

export type RunnerEffect =
  | { readonly kind: "stand" }
  | { readonly kind: "withdraw" }
  | { readonly kind: "launch"; readonly deadline: Now }
  | { readonly kind: "tell"; readonly message: ToWatchdog }
  /** Tell the user, once, that the name was lost. */
  | { readonly kind: "sayLost" }
  /** Kill the process group directly, bypassing the watchdog. */
  | { readonly kind: "killGroup"; readonly group: number }
  | { readonly kind: "killWatchdog" }
  | { readonly kind: "lookForGroup"; readonly group: number }
  | { readonly kind: "release" }
  /** `isAbrupt`: exit without releasing the name, which becomes free only when it expires. */
  | { readonly kind: "exit"; readonly exitCode: number; readonly isAbrupt: boolean };

type Phase =
  | { readonly kind: "waiting" }
  | { readonly kind: "leaving"; readonly exitCode: number }
  | { readonly kind: "running" }
  /** The watchdog is gone, and the runner has killed the process group. */
  | { readonly kind: "orphaned" }
  | { readonly kind: "releasing"; readonly exitCode: number; readonly again: boolean }
  | { readonly kind: "over" };

/** How long after the watchdog the runner acts, as a fallback if the watchdog does not. */
const AFTER_WATCHDOG_MS = 500;

/**
 * The state machine of `rollcall register`, which runs a command on only one node of the cluster at a time. It reacts to
 * acquiring and losing the name, to signals, and to the exit of the command and the watchdog.
 *
 * 1. The command runs only while the name is held, and the name is released only after the command has exited.
 * 2. A termination signal to the runner is forwarded to the command. The runner exits after the command does.
 * 3. The watchdog stops the command. If the watchdog dies or does not act in time (it may be suspended), the runner kills the
 *    process group.
 * 4. If the command's exit cannot be confirmed, the name stays held until the lease expires.
 */
export class Runner {
  readonly #times: GuardTimes;
  readonly #reacquires: boolean;
  #phase: Phase = { kind: "waiting" };
  #deadline: Now | undefined;
  #group: number | undefined;
  #isLost = false;
  /** True once the runner has received a termination signal. */
  #isStopRequested = false;
  /** When to kill the process group if it is still running. After that, when to kill the watchdog if it has not reported. */
  #killAtMs = Number.POSITIVE_INFINITY;
  #isKilled = false;

  /** @param reacquires whether to wait for the name again after losing it */
  constructor(times: GuardTimes, reacquires: boolean) {
    this.#times = times;
    this.#reacquires = reacquires;
  }

  begin(): readonly RunnerEffect[] {
    this.#deadline = undefined;
    this.#group = undefined;
    this.#isLost = false;
    this.#killAtMs = Number.POSITIVE_INFINITY;
    this.#isKilled = false;
    this.#phase = { kind: "waiting" };
    return [{ kind: "stand" }];
  }

  /** Milliseconds until the next tick is due. The tick may be late if no command has started. */
  nextTickMs(now: Now): number {
    return Math.max(0, this.#msUntilCheck(now));
  }

  step(input: RunnerInput, now: Now): readonly RunnerEffect[] {
    switch (this.#phase.kind) {
      case "waiting":
        return this.#waiting(input);
      case "leaving":
        return this.#leaving(input, this.#phase.exitCode);
      case "running":
        return this.#running(input, now);
      case "orphaned":
        return this.#orphaned(input);
      case "releasing":
        return this.#releasing(input, this.#phase);
      case "over":
        return [];
    }
  }

  #waiting(input: RunnerInput): readonly RunnerEffect[] {
    switch (input.kind) {
      case "granted":
        this.#phase = { kind: "running" };
        this.#deadline = input.deadline;
        return [{ kind: "launch", deadline: input.deadline }];
      case "refused":
        return this.#exit(input.exitCode);
      case "signal":
        this.#phase = { kind: "leaving", exitCode: exitCodeOfSignal(input.signal) };
        return [{ kind: "withdraw" }];
      default:
        return [];
    }
  }

  /** The name may still be granted after withdrawing, if the grant was already in flight. */
  #leaving(input: RunnerInput, exitCode: number): readonly RunnerEffect[] {
    if (input.kind === "granted") {
      this.#phase = { kind: "releasing", exitCode, again: false };
      return [{ kind: "release" }];
    }
    return input.kind === "withdrawn" || input.kind === "refused" ? this.#exit(exitCode) : [];
  }

  #running(input: RunnerInput, now: Now): readonly RunnerEffect[] {
    switch (input.kind) {
      case "deadline":
        this.#deadline = input.deadline;
        return [this.#deadlineEffect(input.deadline)];
      case "lost":
        if (this.#isLost) return [];
        this.#isLost = true;
        this.#killAtMs = now.monotonicMs + this.#times.graceMs + AFTER_WATCHDOG_MS;
        return [{ kind: "sayLost" }, { kind: "tell", message: { kind: "lost" } }];
      case "signal":
        this.#isStopRequested = true;
        return [{ kind: "tell", message: { kind: "pass", signal: input.signal } }];
      case "started":
        this.#group = input.group;
        return [
          ...(this.#deadline === undefined ? [] : [this.#deadlineEffect(this.#deadline)]),
          { kind: "tell", message: { kind: "go" } },
        ];
      case "ended":
        return this.#commandEnded(input);
      case "watchdogGone":
        return this.#watchdogGone();
      case "tick":
        return this.#overdue(now);
      default:
        return [];
    }
  }

  #deadlineEffect(deadline: Now): RunnerEffect {
    return { kind: "tell", message: { kind: "deadline", deadline } };
  }

  #commandEnded({ code, isLost, signal }: CommandEnd): readonly RunnerEffect[] {
    const wasLost = isLost || this.#isLost;
    const own = signal === null ? (code ?? EXIT.failed) : exitCodeOfSignal(signal);
    this.#phase = {
      kind: "releasing",
      exitCode: wasLost ? EXIT.nameLost : own,
      again: wasLost && this.#reacquires && !this.#isStopRequested,
    };
    return [...(isLost && !this.#isLost ? [{ kind: "sayLost" } as const] : []), { kind: "release" }];
  }

  #watchdogGone(): readonly RunnerEffect[] {
    const group = this.#group;
    if (group === undefined) {
      // The command never started, because `go` was never sent.
      this.#phase = { kind: "releasing", exitCode: EXIT.failed, again: false };
      return [{ kind: "release" }];
    }
    this.#phase = { kind: "orphaned" };
    return [
      { kind: "killGroup", group },
      { kind: "lookForGroup", group },
    ];
  }

  #overdue(now: Now): readonly RunnerEffect[] {
    const group = this.#group;
    if (group === undefined || this.#msUntilCheck(now) > 0) return [];
    // Killing the watchdog closes its pipe, and `watchdogGone` continues from there.
    if (this.#isKilled) return [{ kind: "killWatchdog" }];
    const isNewlyLost = !this.#isLost;
    this.#isKilled = true;
    this.#isLost = true;
    this.#killAtMs = now.monotonicMs + AFTER_WATCHDOG_MS;
    return [{ kind: "killGroup", group }, ...(isNewlyLost ? [{ kind: "sayLost" } as const] : [])];
  }

  #msUntilCheck(now: Now): number {
    const untilKillMs = this.#killAtMs - now.monotonicMs;
    if (this.#deadline === undefined || this.#isKilled) return untilKillMs;
    // Check after the watchdog should have acted, but before the deadline.
    return Math.min(msUntil(this.#deadline, now) - this.#times.marginMs / 2, untilKillMs);
  }

  #orphaned(input: RunnerInput): readonly RunnerEffect[] {
    if (input.kind === "signal") this.#isStopRequested = true;
    if (input.kind !== "groupLookedFor") return [];
    const exitCode = this.#isLost ? EXIT.nameLost : exitCodeOfSignal("SIGKILL");
    if (!input.isGone) {
      this.#phase = { kind: "over" };
      return [{ kind: "exit", exitCode, isAbrupt: true }];
    }
    const again = this.#isLost && this.#reacquires && !this.#isStopRequested;
    this.#phase = { kind: "releasing", exitCode, again };
    return [{ kind: "release" }];
  }

  #releasing(
    input: RunnerInput,
    { again, exitCode }: Extract<Phase, { kind: "releasing" }>,
  ): readonly RunnerEffect[] {
    if (input.kind === "signal") {
      this.#isStopRequested = true;
      this.#phase = { kind: "releasing", exitCode, again: false };
    }
    if (input.kind !== "released") return [];
    return again ? this.begin() : this.#exit(exitCode);
  }

  #exit(exitCode: number): readonly RunnerEffect[] {
    this.#phase = { kind: "over" };
    return [{ kind: "exit", exitCode, isAbrupt: false }];
  }
}
