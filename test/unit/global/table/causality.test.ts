import { describe, expect, test } from "vitest";
import { mergeSuperseded, splitSuperseded } from "../../../../src/global/table/causality.ts";
import { nodeNamed, put } from "../entries.ts";
import { FakeNameContext } from "../fake-name-context.ts";

const [a, b] = [nodeNamed("a"), nodeNamed("b")];
const BY_B = [{ owner: b, id: 4, how: "takenOver" }] as const;

describe("replaced registrations", () => {
  test("a new name registration marks the previous one as replaced if it is still active", () => {
    const context = new FakeNameContext(a);
    context.recorded.apply(b, 4, put("x"));
    expect(splitSuperseded(context, "x", BY_B)).toEqual({
      supersedes: BY_B,
      ended: undefined,
    });
  });

  test("a new name registration marks the previous one as ended if it was already released", () => {
    const context = new FakeNameContext(a);
    context.recorded.apply(
      b,
      4,
      put("x", { serial: 0, supersedes: [{ owner: a, id: 1, how: "takenOver" }] }),
    );
    expect(splitSuperseded(context, "x", BY_B)).toEqual({
      supersedes: [],
      ended: [{ owner: b, id: 4 }],
    });
  });
});

test("a registration that lost a name clash is not relabelled as taken over", () => {
  const lost = { owner: b, id: 4, how: "clashExit" } as const;
  const taken = { owner: b, id: 4, how: "takenOver" } as const;
  expect(mergeSuperseded([lost], [taken], a)).toEqual([lost]);
  expect(mergeSuperseded([taken], [lost], a)).toEqual([lost]);
});
