import { describe, expect, test } from "vitest";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";
import { DemoPrinter, outputFor } from "../../../tools/demo/printer.ts";

describe("the story", () => {
  test("the story has a time on each line, and none of a terminal's codes where there is no terminal", () => {
    const { printer, clock, written } = onPage(false);
    printer.section("A beginning.");
    clock.advanceBy(1_500);
    printer.info("something is done");
    printer.passed("so it is");
    printer.failed("so it is not", ["a reason"]);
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
    expect(printer.passedChecks).toBe(1);
  });

  test("the story shows what was seen at the time when it was", () => {
    const { printer, clock, written } = onPage(false);
    const startMs = clock.now().wallMs;
    clock.advanceBy(2_000);
    printer.event(startMs + 120, "n1: n2 down");
    expect(written.join("")).toBe("   0.12 s · n1: n2 down\n");
  });

  test("the story never goes back in time: what was seen before the line above has that line's time", () => {
    const { printer, clock, written } = onPage(false);
    const startMs = clock.now().wallMs;
    clock.advanceBy(2_010);
    printer.fault("kill -9 1");
    printer.event(startMs + 2_000, "n1: n2 down");
    printer.event(startMs + 2_500, "n3: n2 down");
    clock.advanceBy(100);
    printer.info("goes on");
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

  test("the story explains each of its signs", () => {
    const { printer, written } = onPage(false);
    printer.title("A story", "Over a bus.");
    const title = written.join("");
    for (const sign of ["!", "·", "✓", "✗"]) expect(title).toMatch(new RegExp(`^  ${sign} `, "m"));
  });

  test("the story is coloured on a terminal", () => {
    const { printer, written } = onPage(true);
    printer.passed("so it is");
    expect(written.join("")).toContain("\u001b[32mso it is\u001b[39m");
  });

  test("the story falls silent when the reader has had enough", () => {
    const { printer, written } = onPage(false);
    printer.mute();
    printer.info("more");
    printer.section("Even more.");
    expect(written).toStrictEqual([]);
  });
});

describe("colour", () => {
  test.each([
    ["on a terminal", true, {}, true],
    ["not into a file or pipe", undefined, {}, false],
    ["not for who set NO_COLOR", true, { NO_COLOR: "1" }, false],
    ["with NO_COLOR empty, which does not count", true, { NO_COLOR: "" }, true],
    ["not on a terminal that knows none", true, { TERM: "dumb" }, false],
  ])("the story is coloured or not: %s", (_title, isTTY, environment, colour) => {
    expect(outputFor({ isTTY } as NodeJS.WriteStream, environment).colour).toBe(colour);
  });
});

function onPage(colour: boolean) {
  const clock = new VirtualClock();
  const written: string[] = [];
  const printer = new DemoPrinter({ write: (text) => void written.push(text), colour }, clock);
  return { printer, clock, written };
}
