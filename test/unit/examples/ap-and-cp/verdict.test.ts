import { describe, expect, test } from "vitest";
import type { Timeline } from "../../../../examples/ap-and-cp/timeline.ts";
import { shortcomings } from "../../../../examples/ap-and-cp/verdict.ts";
import { AVAILABLE, STRICT } from "./timelines.ts";

describe("the example's self-check", () => {
  test("the AP/CP example's self-check finds no problem in a correct run", () => {
    expect(shortcomings([AVAILABLE, STRICT])).toEqual([]);
  });

  const [east, west] = STRICT.holdings as [Timeline["holdings"][number], Timeline["holdings"][number]];
  test.each<[string, string, readonly Timeline[]]>([
    ["AP mode recorded nothing", "nothing was recorded of names", [STRICT]],
    ["CP mode recorded nothing", "nothing was recorded of strict names", [AVAILABLE]],
    [
      "AP mode never had two lock holders at once",
      "names: two never ran at once",
      [{ ...AVAILABLE, holdings: STRICT.holdings }, STRICT],
    ],
    [
      "AP mode had no lock holder on one side of the partition",
      "names: nobody ran in the west during the partition",
      [{ ...AVAILABLE, holdings: [{ ...east, toMs: 10_000 }] }, STRICT],
    ],
    [
      "AP mode never resolved its clash",
      "names: the resolver ran 0 times, not once",
      [{ ...AVAILABLE, decisions: [] }, STRICT],
    ],
    [
      "AP mode ended with two lock holders",
      "names: 2 ran at the end, not one",
      [{ ...AVAILABLE, holdings: AVAILABLE.holdings.map((each) => ({ ...each, toMs: 10_000 })) }, STRICT],
    ],
    [
      "CP mode had two lock holders at once",
      "strict names: two ran at once",
      [AVAILABLE, { ...STRICT, holdings: [{ ...east, toMs: west.fromMs + 0.001 }, west] }],
    ],
    [
      "CP mode had no lock holder before the partition",
      "strict names: nobody ran before the cut",
      [AVAILABLE, { ...STRICT, holdings: [west] }],
    ],
    [
      "CP mode had no lock holder on the majority side",
      "strict names: nobody ran in the west, which has the majority, during the partition",
      [AVAILABLE, { ...STRICT, holdings: [east, { ...west, fromMs: 6_000 }] }],
    ],
    [
      "CP mode reused a fencing token",
      "strict names: the tokens do not rise: 1795259806252000, 1795259806252000",
      [AVAILABLE, { ...STRICT, holdings: [east, { ...west, token: east.token ?? "" }] }],
    ],
    [
      "CP mode never had a lock holder",
      "strict names: nobody ran before the cut",
      [AVAILABLE, { ...STRICT, holdings: [] }],
    ],
  ])("the AP/CP example reports a problem if %s", (_label, sentence, timelines) => {
    expect(shortcomings(timelines)).toContain(sentence);
  });
});
