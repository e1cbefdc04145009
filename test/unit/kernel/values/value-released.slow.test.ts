import fc from "fast-check";
import { beforeAll, expect, test } from "vitest";
import type { Value } from "../../../../src/kernel/values/value.ts";
import { describeUnless } from "../../../support/optional.ts";
import { buildRelease, RELEASE_0_6_0, whyNoRelease } from "../../../support/package/released-build.ts";
import { anyValue, encode } from "../../any-value.ts";
import { repeated } from "../../marathon.ts";
import { EDGES, tupleOfSize } from "./tuples.ts";

const LIMIT = { name: "messageBytes", bytes: 512 * 1024 };

const hex = ({ bytes }: Value): string => Buffer.from(bytes).toString("hex");

describeUnless(whyNoRelease(RELEASE_0_6_0), "values of 0.6.0 and this build", () => {
  let released: typeof Value;

  beforeAll(async () => {
    released = (await import(`${await buildRelease(RELEASE_0_6_0, "kernel/values/value")}/value.js`)).Value;
  });

  test("random values encode to the same bytes, as trees and as graphs", () => {
    const rare = [...EDGES.map(tupleOfSize), new Date(Number.NaN), new Error("cut \ud83d"), 2n ** 63n];
    fc.assert(
      fc.property(anyValue, (value) => {
        for (const input of [value, new Set([value])])
          expect(hex(encode(input))).toBe(hex(released.encode(input, LIMIT, "message")));
      }),
      { numRuns: repeated(1_000), examples: rare.map((value): [unknown] => [value]) },
    );
  });
});
