import { describe, expect, test } from "vitest";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { createTerminalOutput, DemoPrinter } from "../../../tools/demo/printer.ts";

describe("the demo's output", () => {
  test("demo output has a timestamp on each line, and no escape codes outside a terminal", () => {
    const { printer, clock, written } = setUp(false);
    printer.printSection("A beginning.");
    clock.advanceBy(1_500);
    printer.printInfo("something is done");
    printer.printPassedCheck("so it is");
    printer.printFailedCheck("so it is not", ["a reason"]);
    expect(written.join("")).toBe(
      [
        "",
        "1. A beginning.",
        "   1.50 s   something is done",
        "   1.50 s ✓ so it is",
        "   1.50 s ✗ FAILED: so it is not",
        "   1.50 s     expected a reason",
        "",
      ].join("\n"),
    );
    expect(printer.passedCheckCount).toBe(1);
  });

  test("demo output shows each event with the time at which it was observed", () => {
    const { printer, clock, written } = setUp(false);
    const startMs = clock.now().wallMs;
    clock.advanceBy(2_000);
    printer.printEvent(startMs + 120, "n1: n2 down");
    expect(written.join("")).toBe("   0.12 s · n1: n2 down\n");
  });

  test("demo output timestamps never go backwards", () => {
    const { printer, clock, written } = setUp(false);
    const startMs = clock.now().wallMs;
    clock.advanceBy(2_010);
    printer.printInjectedFault("kill -9 1");
    printer.printEvent(startMs + 2_000, "n1: n2 down");
    printer.printEvent(startMs + 2_500, "n3: n2 down");
    clock.advanceBy(100);
    printer.printInfo("goes on");
    expect(written.join("")).toBe(
      [
        "   2.01 s ! kill -9 1",
        "   2.01 s · n1: n2 down",
        "   2.50 s · n3: n2 down",
        "   2.50 s   goes on",
        "",
      ].join("\n"),
    );
  });

  test("demo output has a legend for each of its symbols", () => {
    const { printer, written } = setUp(false);
    printer.printTitle("A story", "Over a bus.");
    const title = written.join("");
    for (const sign of ["!", "·", "✓", "✗"]) expect(title).toMatch(new RegExp(`^  ${sign} `, "m"));
  });

  test("demo output is coloured on a terminal", () => {
    const { printer, written } = setUp(true);
    printer.printPassedCheck("so it is");
    expect(written.join("")).toContain("\u001b[32mso it is\u001b[39m");
  });

  test("demo output stops when its reader closes the pipe", () => {
    const { printer, written } = setUp(false);
    printer.mute();
    printer.printInfo("more");
    printer.printSection("Even more.");
    expect(written).toStrictEqual([]);
  });
});

describe("colour", () => {
  test.each([
    ["uses colour on a terminal", true, {}, true],
    ["has no colour in a file or pipe", undefined, {}, false],
    ["has no colour if NO_COLOR is set", true, { NO_COLOR: "1" }, false],
    ["still uses colour if NO_COLOR is empty", true, { NO_COLOR: "" }, true],
    ["has no colour on a terminal without colour support", true, { TERM: "dumb" }, false],
  ])("demo output %s", (_title, isTTY, environment, colour) => {
    expect(createTerminalOutput({ isTTY } as NodeJS.WriteStream, environment).supportsColour).toBe(colour);
  });
});

function setUp(supportsColour: boolean) {
  const clock = new VirtualClock();
  const written: string[] = [];
  const printer = new DemoPrinter({ write: (text) => void written.push(text), supportsColour }, clock);
  return { printer, clock, written };
}
