import { describe, expect, test } from "vitest";
import { mergeSuperseded, splitSuperseded } from "../../../src/global/causality.ts";
import { Alone } from "./alone.ts";
import { nodeNamed, put } from "./entries.ts";

const [a, b] = [nodeNamed("a"), nodeNamed("b")];
const BY_B = [{ owner: b, id: 4, how: "takenOver" }] as const;

describe("what was superseded", () => {
  test("what was superseded stays so while it stands", () => {
    const alone = new Alone(a);
    alone.recorded.apply(b, 4, put("x"));
    expect(splitSuperseded(alone, "x", BY_B)).toEqual({
      supersedes: BY_B,
      ended: undefined,
    });
  });

  test("what was superseded is over once it is a tombstone, though that supersedes in turn: else two would wait for each other", () => {
    const alone = new Alone(a);
    alone.recorded.apply(b, 4, put("x", { serial: 0, supersedes: [{ owner: a, id: 1, how: "takenOver" }] }));
    expect(splitSuperseded(alone, "x", BY_B)).toEqual({
      supersedes: [],
      ended: [{ owner: b, id: 4 }],
    });
  });
});

test("a registration that lost a clash stays one that did, though its winner is taken over", () => {
  const lost = { owner: b, id: 4, how: "clashExit" } as const;
  const taken = { owner: b, id: 4, how: "takenOver" } as const;
  expect(mergeSuperseded([lost], [taken], a)).toEqual([lost]);
  expect(mergeSuperseded([taken], [lost], a)).toEqual([lost]);
});
