import { expect, test } from "vitest";
import { realClock } from "../../../src/kernel/time/real-clock.ts";
import { Pump } from "../../../src/runtime/machine-driver.ts";

function recordingPump(): { pump: Pump<string, never>; inputs: unknown[] } {
  const inputs: unknown[] = [];
  const step = (input: unknown): never[] => {
    inputs.push(input);
    return [];
  };
  const ignore = (): void => undefined;
  return {
    pump: new Pump<string, never>({ deadlineMs: undefined, step }, realClock, ignore, ignore),
    inputs,
  };
}

test("a postponed input precedes all later inputs", () => {
  const { inputs, pump } = recordingPump();
  pump.postpone("first");
  expect(inputs).toEqual([]);
  pump.postpone("second");
  pump.feed("third");
  expect(inputs).toEqual(["first", "second", "third"]);
});

test("catching up feeds a postponed input once", () => {
  const { inputs, pump } = recordingPump();
  pump.postpone("only");
  pump.catchUp();
  pump.catchUp();
  expect(inputs).toEqual(["only"]);
});
