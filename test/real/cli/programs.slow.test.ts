// Needs: Linux

import { readFileSync } from "node:fs";
import { constants } from "node:os";
import { expect, test } from "vitest";
import type { SimulationSummary } from "../../../tools/sim/reports/summary.ts";
import { shippedProgram } from "../../programs/program.ts";
import { eventually } from "../../support/eventually.ts";
import { STDERR_AS_TERMINAL } from "../../support/processes/node-flags.ts";
import { OsProcess } from "../../support/processes/os-process.ts";

/** A `rollcall sim` run that is too long to finish. It has its own process group, as it would in a terminal. */
class LongSimulation extends OsProcess {
  constructor(flags: readonly string[] = []) {
    const words = ["sim", "--seeds", "10000000", "--jobs", "1", "--json"];
    super([...flags, shippedProgram("cli/main.js"), ...words], { detached: true });
  }

  /**
   * Waits until the command forwards signals. It installs all handlers at once, and no other program of ours catches
   * SIGCONT.
   */
  async untilForwardingSignals(): Promise<void> {
    const { SIGCONT } = constants.signals;
    await eventually(() => {
      const status = readFileSync(`/proc/${this.pid}/status`, "utf8");
      const caught = BigInt(`0x${/^SigCgt:\s+(\w+)$/m.exec(status)?.[1]}`);
      return (caught & (1n << BigInt(SIGCONT - 1))) !== 0n;
    });
  }

  /** Waits until the simulator prints its progress. */
  async runs(): Promise<void> {
    await this.says(/ of \d+ seeds/);
  }

  /** Signals the whole process group, as Ctrl-C does. */
  signalGroup(signal: NodeJS.Signals): void {
    process.kill(-this.pid, signal);
  }

  /**
   * Uses a signal that the command forwards, because the simulation runs in its own session and would otherwise
   * continue.
   */
  override async [Symbol.asyncDispose](): Promise<void> {
    if (!this.hasEnded) this.signal("SIGTERM");
    await this.ended();
  }
}

test.each([
  ["the main process", []],
  ["the process group", STDERR_AS_TERMINAL],
] as const)(
  "`rollcall sim` stops on SIGINT and prints its results once: signal sent to %s",
  async (to, flags) => {
    await using simulation = new LongSimulation(flags);
    await simulation.runs();
    if (to === "the main process") simulation.signal("SIGINT");
    else simulation.signalGroup("SIGINT");
    expect(await simulation.ended()).toBe(130);
    const summary = JSON.parse(simulation.stdout) as SimulationSummary;
    expect(summary).toMatchObject({ failures: {}, violations: [] });
    expect(summary.seeds).toBeGreaterThan(0);
  },
);

test.each([
  ["SIGHUP", 129],
  ["SIGTERM", 143],
  ["SIGQUIT", 131],
] as const)(
  "terminating `rollcall sim` with a signal also stops its child process: %s",
  async (signal, code) => {
    await using simulation = new LongSimulation();
    await simulation.untilForwardingSignals();
    simulation.signal(signal);
    expect(await simulation.ended()).toBe(code);
  },
);
