import fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { Pid } from "../../../src/kernel/ids.ts";
import {
  type ImmediateResolver,
  keepBy,
  keepNewest,
  keepOldest,
  notifyAll,
  randomExit,
  randomNotify,
} from "../../../src/resolve/resolvers.ts";
import type { Clash } from "../../../src/resolve/types.ts";
import { checkVerdict } from "../../../src/resolve/verdict.ts";
import { clashOf } from "./clashes.ts";

const three = clashOf(["a", "b", "c"]);
const [first, second, third] = three.contenders.map((contender) => contender.pid);

describe("built-in clash resolvers", () => {
  test.each([
    ["keepOldest keeps the oldest registration", keepOldest, { keep: first, losers: "exit" }],
    ["keepNewest keeps the newest registration", keepNewest, { keep: third, losers: "exit" }],
    ["notifyAll keeps no registration and notifies all processes", notifyAll, { keep: "none", notify: true }],
    [
      "keepBy keeps the registration with the highest score",
      keepBy(({ meta }) => (meta === "b" ? 2 : 1)),
      { keep: second, losers: "exit" },
    ],
    [
      "keepBy keeps the oldest registration if the scores are equal",
      keepBy(() => 7),
      { keep: first, losers: "exit" },
    ],
    [
      "keepBy accepts infinite scores",
      keepBy(({ meta }) => (meta === "c" ? Infinity : -Infinity)),
      { keep: third, losers: "exit" },
    ],
  ])("%s", (_title, resolver, verdict) => {
    expect(resolver(three)).toStrictEqual(verdict);
  });

  test("the clash resolvers randomExit and randomNotify pick the same winner", () => {
    expect(randomExit(three)).toMatchObject({ losers: "exit" });
    expect(randomNotify(three)).toMatchObject({ losers: "notify" });
    expect(keptBy(randomExit, three)).toBe(keptBy(randomNotify, three));
  });
});

describe("random clash resolvers", () => {
  test("resolving a name clash by random choice picks the same winner on every node", () => {
    for (const { clash } of clashes(50)) {
      expect(keptBy(randomExit, structuredClone(clash))).toBe(keptBy(randomExit, clash));
    }
  });

  test("the random clash resolver picks the same winner in any input order", () => {
    for (const { clash } of clashes(50)) {
      const reversed = { ...clash, contenders: clash.contenders.toReversed() };
      expect(keptBy(randomExit, reversed)).toBe(keptBy(randomExit, clash));
    }
  });

  test("the random clash resolver picks each of three processes about equally often", () => {
    const wins = [0, 0, 0];
    for (const { clash } of clashes(3_000)) {
      const winner = clash.contenders.findIndex(({ pid }) => pid === keptBy(randomExit, clash));
      wins[winner] = (wins[winner] ?? 0) + 1;
    }
    for (const count of wins) expect(count).toBeGreaterThan(900);
  });
});

describe("keepBy", () => {
  test.each([
    ["NaN", Number.NaN],
    ["a string", "9"],
    ["undefined", undefined],
  ])("the keepBy clash resolver throws if a score is not a number: %s", (_title, score) => {
    const resolver = keepBy(() => score as number);
    expect(() => resolver(three)).toThrow(/score is .*\. It must be a number for the contender n1@/);
  });

  test("the keepBy clash resolver propagates an error thrown by the score function", () => {
    const resolver = keepBy(({ meta }) => (meta as { version: { major: number } }).version.major);
    expect(() => resolver(three)).toThrow(TypeError);
  });
});

test("every result of a built-in clash resolver passes validation", () => {
  const resolvers = [
    keepOldest,
    keepNewest,
    randomExit,
    randomNotify,
    notifyAll,
    keepBy(({ pid }) => pid.length),
  ];
  fc.assert(
    fc.property(
      fc.array(fc.anything(), { minLength: 2, maxLength: 6 }),
      fc.string({ minLength: 1 }),
      (metas, name) => {
        const clash = clashOf(metas, name);
        for (const resolver of resolvers) {
          const verdict = resolver(clash);
          expect(checkVerdict(verdict, clash)).toStrictEqual(verdict);
        }
      },
    ),
  );
});

function keptBy(resolver: ImmediateResolver, clash: Clash): Pid | "none" {
  return resolver(clash).keep;
}

function clashes(count: number): { clash: Clash }[] {
  return Array.from({ length: count }, (_, index) => ({ clash: clashOf(["a", "b", "c"], `name-${index}`) }));
}
