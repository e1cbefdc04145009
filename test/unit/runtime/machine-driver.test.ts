import { expect, test } from "vitest";
import { realClock } from "../../../src/kernel/time/real-clock.ts";
import { MachineDriver } from "../../../src/runtime/machine-driver.ts";

function recordingDriver(): { machineDriver: MachineDriver<string, never>; inputs: unknown[] } {
  const inputs: unknown[] = [];
  const step = (input: unknown): never[] => {
    inputs.push(input);
    return [];
  };
  const ignore = (): void => undefined;
  return {
    machineDriver: new MachineDriver<string, never>(
      { deadlineMs: undefined, step },
      realClock,
      ignore,
      ignore,
    ),
    inputs,
  };
}

test("a postponed input precedes all later inputs", () => {
  const { inputs, machineDriver } = recordingDriver();
  machineDriver.postpone("first");
  expect(inputs).toEqual([]);
  machineDriver.postpone("second");
  machineDriver.feed("third");
  expect(inputs).toEqual(["first", "second", "third"]);
});

test("catching up feeds a postponed input once", () => {
  const { inputs, machineDriver } = recordingDriver();
  machineDriver.postpone("only");
  machineDriver.catchUp();
  machineDriver.catchUp();
  expect(inputs).toEqual(["only"]);
});
