import { describe, expect, test } from "vitest";
import { generateObjectTestPlan } from "../../../tools/sim/durable-objects/generate.ts";
import { runObjectSimulation } from "../../../tools/sim/durable-objects/run.ts";
import { DurableObjectSimulation } from "../../../tools/sim/durable-objects/simulation.ts";
import { INVARIANT_NO_UNCAUGHT_EXCEPTIONS } from "../../../tools/sim/runner/run.ts";
import { callWithNamedSimulator } from "../../../tools/sim/runner/simulators.ts";

/** Calls `run` while error stacks name files in `folder`, as they do in a checkout there. */
async function inFolder<T>(folder: string, run: () => Promise<T>): Promise<T> {
  const original = Error.prepareStackTrace;
  Error.prepareStackTrace = (error, sites) =>
    [String(error), ...sites].join("\n    at ").replaceAll("/src/", `${folder}/src/`);
  try {
    return await run();
  } finally {
    Error.prepareStackTrace = original;
  }
}

async function violationOf(execute: (world: DurableObjectSimulation) => Promise<void>) {
  const world = new DurableObjectSimulation(generateObjectTestPlan("stacks"), undefined);
  return (await runObjectSimulation(world, execute)).violation;
}

describe("stack traces in simulations", () => {
  // In these seeds, errors cross the simulated network.
  test.each([
    ["durable objects", "objects", "s72"],
    ["complete nodes", "shell", "s3"],
  ] as const)(
    "a seeded simulation of %s runs identically in any source directory",
    async (_what, tier, seed) => {
      const fingerprint = async (): Promise<string> => {
        const { eventCount, traceHash } = await callWithNamedSimulator(
          tier,
          async ({ generatePlan, runPlan }) => runPlan(generatePlan(seed)),
        );
        return `${traceHash} ${eventCount}`;
      };
      const expected = await inFolder("", fingerprint);
      // Not every change of a frame's size changes the run, so try several.
      for (const depth of [5, 50, 5_000])
        expect(await inFolder("/long".repeat(depth), fingerprint)).toBe(expected);
    },
  );

  test("error stacks contain no file paths during a durable object simulation", async () => {
    let stack: string | undefined;
    await violationOf(async () => {
      stack = new Error("sent").stack;
    });
    expect(stack).toBe("Error: sent");
    expect(new Error("afterwards").stack).toContain("stack-traces.slow.test");
  });

  test("object simulation reports an unexpected exception with its real stack", async () => {
    const violation = await violationOf(async function faultyStep() {
      throw new TypeError("unexpected");
    });
    expect(violation?.invariant).toBe(INVARIANT_NO_UNCAUGHT_EXCEPTIONS);
    expect(violation?.seen).toMatch(/^TypeError: unexpected\n +at faultyStep .*stack-traces\.slow\.test/);
  });

  test("a simulation reports an error that has no stack trace with the place where it was caught", async () => {
    const violation = await violationOf(async () => {
      const error = new Error("refused");
      error.stack = "Error: refused";
      throw error;
    });
    expect(violation?.seen).toMatch(/^Error: refused\n +caught\n +at runObjectSimulation /);
  });

  test("object simulation reports a read of the real clock, with the stack trace of the code that read it", async () => {
    const violation = await violationOf(async function readsClock() {
      Date.now();
    });
    expect(violation?.seen).toMatch(/^real time or randomness in a simulation: .*at readsClock /s);
  });
});
