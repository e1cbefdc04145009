import { describe, expect, test } from "vitest";
import { Runner, type RunnerEffect, type RunnerInput } from "../../../src/cli/singleton/runner.ts";
import type { Now } from "../../../src/kernel/time/clock.ts";

const TIMES = { warnMs: 2_000, graceMs: 5_000, marginMs: 100 };
const GROUP = 4_711;

const at = (ms: number): Now => ({ monotonicMs: ms, wallMs: 1_700_000_000_000 + ms });
const deadline = at(10_000);
const tell = (message: Extract<RunnerEffect, { kind: "tell" }>["message"]): RunnerEffect => ({
  kind: "tell",
  message,
});
const exit = (exitCode: number, isAbrupt = false): RunnerEffect => ({ kind: "exit", exitCode, isAbrupt });

class RunnerHarness {
  readonly runner: Runner;

  constructor(goesBack = false) {
    this.runner = new Runner(TIMES, goesBack);
    expect(this.runner.begin()).toStrictEqual([{ kind: "stand" }]);
  }

  at(ms: number, input: RunnerInput): readonly RunnerEffect[] {
    return this.runner.step(input, at(ms));
  }

  /** Advances to the state in which the command is running. */
  running(): this {
    expect(this.at(0, { kind: "granted", deadline })).toStrictEqual([{ kind: "launch", deadline }]);
    expect(this.at(1, { kind: "started", group: GROUP })).toStrictEqual([
      tell({ kind: "deadline", deadline }),
      tell({ kind: "go" }),
    ]);
    return this;
  }

  ended(ms: number, code: number | null, signal: NodeJS.Signals | null = null, isLost = false) {
    return this.at(ms, { kind: "ended", code, signal, isLost });
  }
}

describe("running a job under a cluster-wide lock", () => {
  test("the CLI's job runner exits with its job's exit code after releasing the registered name", () => {
    const harness = new RunnerHarness().running();
    expect(harness.ended(5, 7)).toStrictEqual([{ kind: "release" }]);
    expect(harness.at(6, { kind: "released" })).toStrictEqual([exit(7)]);
  });

  test("the CLI's job runner exits with 128 plus the number of the signal that ended its job", () => {
    const harness = new RunnerHarness().running();
    harness.ended(5, null, "SIGTERM");
    expect(harness.at(6, { kind: "released" })).toStrictEqual([exit(143)]);
  });

  test("the CLI's job runner forwards a signal, and releases the registered name only after the job exits", () => {
    const harness = new RunnerHarness().running();
    expect(harness.at(5, { kind: "signal", signal: "SIGINT" })).toStrictEqual([
      tell({ kind: "pass", signal: "SIGINT" }),
    ]);
    expect(harness.ended(4_000, 0)).toStrictEqual([{ kind: "release" }]);
    expect(harness.at(4_001, { kind: "released" })).toStrictEqual([exit(0)]);
  });

  test("the CLI's job runner stops waiting for the registered name when it receives a signal", () => {
    const harness = new RunnerHarness();
    expect(harness.at(5, { kind: "signal", signal: "SIGTERM" })).toStrictEqual([{ kind: "withdraw" }]);
    expect(harness.at(6, { kind: "withdrawn" })).toStrictEqual([exit(143)]);
  });

  test("the CLI's job runner releases a name that is granted while it is being cancelled", () => {
    const harness = new RunnerHarness();
    harness.at(5, { kind: "signal", signal: "SIGINT" });
    expect(harness.at(6, { kind: "granted", deadline })).toStrictEqual([{ kind: "release" }]);
    expect(harness.at(7, { kind: "released" })).toStrictEqual([exit(130)]);
  });

  test("the CLI's job runner exits with the error's exit code when its name registration is refused", () => {
    expect(new RunnerHarness().at(1, { kind: "refused", exitCode: 5 })).toStrictEqual([exit(5)]);
  });

  test("the job runner exits with code 5 after losing its lease", () => {
    const harness = new RunnerHarness().running();
    expect(harness.at(5, { kind: "lost" })).toStrictEqual([{ kind: "sayLost" }, tell({ kind: "lost" })]);
    expect(harness.at(6, { kind: "lost" })).toStrictEqual([]);
    expect(harness.ended(7, 0, null, true)).toStrictEqual([{ kind: "release" }]);
    expect(harness.at(8, { kind: "released" })).toStrictEqual([exit(5)]);
  });

  test("the job runner reports a lease loss that its watchdog noticed first", () => {
    const harness = new RunnerHarness().running();
    expect(harness.ended(7, null, "SIGKILL", true)).toStrictEqual([{ kind: "sayLost" }, { kind: "release" }]);
    expect(harness.at(8, { kind: "released" })).toStrictEqual([exit(5)]);
  });

  test("the CLI's job runner can be configured to wait for its registered name again after losing it", () => {
    const goesBack = new RunnerHarness(true).running();
    goesBack.at(5, { kind: "lost" });
    goesBack.ended(6, 0);
    expect(goesBack.at(7, { kind: "released" })).toStrictEqual([{ kind: "stand" }]);
    goesBack.running().ended(9, 4);
    expect(goesBack.at(10, { kind: "released" })).toStrictEqual([exit(4)]);

    const asked = new RunnerHarness(true).running();
    asked.at(5, { kind: "lost" });
    asked.at(6, { kind: "signal", signal: "SIGTERM" });
    asked.ended(7, 0);
    expect(asked.at(8, { kind: "released" })).toStrictEqual([exit(5)]);

    const askedLate = new RunnerHarness(true).running();
    askedLate.ended(7, null, "SIGKILL", true);
    askedLate.at(8, { kind: "signal", signal: "SIGTERM" });
    expect(askedLate.at(9, { kind: "released" })).toStrictEqual([exit(5)]);
  });

  test("the CLI's job runner forwards each new lease deadline to the watchdog", () => {
    const harness = new RunnerHarness().running();
    const next = { kind: "deadline", deadline: at(13_000) } as const;
    expect(harness.at(3_000, next)).toStrictEqual([tell(next)]);
    expect(harness.at(9_999, { kind: "tick" })).toStrictEqual([]);
  });

  test("the job runner kills the job and its watchdog if the job still runs when its lease expires", () => {
    const harness = new RunnerHarness().running();
    expect(harness.at(9_949, { kind: "tick" })).toStrictEqual([]);
    expect(harness.runner.nextTickMs(at(9_949))).toBe(1);
    expect(harness.at(9_950, { kind: "tick" })).toStrictEqual([
      { kind: "killGroup", group: GROUP },
      { kind: "sayLost" },
    ]);
    expect(harness.at(10_449, { kind: "tick" })).toStrictEqual([]);
    expect(harness.at(10_450, { kind: "tick" })).toStrictEqual([{ kind: "killWatchdog" }]);
    expect(harness.at(10_460, { kind: "watchdogGone" })).toStrictEqual([
      { kind: "killGroup", group: GROUP },
      { kind: "lookForGroup", group: GROUP },
    ]);
    harness.at(10_461, { kind: "groupLookedFor", isGone: true });
    expect(harness.at(10_462, { kind: "released" })).toStrictEqual([exit(5)]);
  });

  test("the job runner kills the job itself if the watchdog fails to stop it after a lease loss", () => {
    const harness = new RunnerHarness().running();
    harness.at(1_000, { kind: "lost" });
    expect(harness.at(6_499, { kind: "tick" })).toStrictEqual([]);
    expect(harness.at(6_500, { kind: "tick" })).toStrictEqual([{ kind: "killGroup", group: GROUP }]);
  });

  test("the job runner kills the job before releasing its lease when the watchdog dies", () => {
    const harness = new RunnerHarness().running();
    expect(harness.at(5, { kind: "watchdogGone" })).toStrictEqual([
      { kind: "killGroup", group: GROUP },
      { kind: "lookForGroup", group: GROUP },
    ]);
    expect(harness.at(6, { kind: "groupLookedFor", isGone: true })).toStrictEqual([{ kind: "release" }]);
    expect(harness.at(7, { kind: "released" })).toStrictEqual([exit(137)]);
  });

  test("the job runner keeps its lease while any of the job's processes may be running", () => {
    const harness = new RunnerHarness().running();
    harness.at(5, { kind: "watchdogGone" });
    expect(harness.at(6, { kind: "groupLookedFor", isGone: false })).toStrictEqual([exit(137, true)]);
  });

  test("the CLI's job runner exits without killing anything if the watchdog dies before the job starts", () => {
    const harness = new RunnerHarness();
    harness.at(0, { kind: "granted", deadline });
    expect(harness.at(1, { kind: "watchdogGone" })).toStrictEqual([{ kind: "release" }]);
    expect(harness.at(2, { kind: "released" })).toStrictEqual([exit(1)]);
  });

  test("the job runner ignores the watchdog's exit after the job has finished", () => {
    const harness = new RunnerHarness().running();
    harness.ended(5, 0);
    expect(harness.at(6, { kind: "watchdogGone" })).toStrictEqual([]);
  });
});
