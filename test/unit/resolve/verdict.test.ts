import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { checkVerdict } from "../../../src/resolve/verdict.ts";
import { clashOf } from "./clashes.ts";

const clash = clashOf(["a", "b"]);
const [older, newer] = clash.contenders.map((contender) => contender.pid);
const stranger = clashOf(["a", "b", "c"]).contenders[2]?.pid;

describe("valid resolver results", () => {
  test.each([
    ["keep and end the rest", { keep: newer, losers: "exit" }],
    ["keep and tell the rest", { keep: older, losers: "notify" }],
    ["keep with other metadata", { keep: older, meta: { merged: true }, losers: "exit" }],
    ["keep with metadata 0", { keep: older, meta: 0, losers: "exit" }],
    ["keep with metadata null", { keep: older, meta: null, losers: "exit" }],
    ["nobody, and tell all", { keep: "none", notify: true }],
    ["nobody, quietly", { keep: "none", notify: false }],
  ])("a conflict resolver may return: %s", (_title, verdict) => {
    expect(checkVerdict(verdict, clash)).toStrictEqual(verdict);
  });

  test("validating a resolver result drops undefined metadata and unknown fields", () => {
    const given = { keep: older, meta: undefined, losers: "exit", comment: "because" };
    expect(checkVerdict(given, clash)).toStrictEqual({ keep: older, losers: "exit" });
  });

  test("a validated resolver result is a copy, unaffected by later mutation", () => {
    const given = { keep: older, losers: "exit" };
    const checked = checkVerdict(given, clash);
    given.losers = "nonsense";
    expect(checked).toStrictEqual({ keep: older, losers: "exit" });
  });
});

describe("invalid resolver results", () => {
  test.each([
    ["nothing", undefined],
    ["null", null],
    ["a pid alone", older],
    ["a promise that was not awaited", Promise.resolve({ keep: older, losers: "exit" })],
    ["an empty object", {}],
    ["a pid that is no contender's", { keep: stranger, losers: "exit" }],
    ["no winner", { keep: undefined, losers: "exit" }],
    ["no word on the losers", { keep: older }],
    ["another word on the losers", { keep: older, losers: "kill" }],
    ["a word on notices instead of one on the losers", { keep: older, notify: true }],
    ["nobody without a word on notices", { keep: "none" }],
    ["nobody with a word on the losers instead", { keep: "none", losers: "notify" }],
    ["nobody with another word on notices", { keep: "none", notify: "yes" }],
    ["a registration instead of its pid", { keep: clash.contenders[0], losers: "exit" }],
    ["an array", [older, "exit"]],
    ["a function", () => ({ keep: older, losers: "exit" })],
  ])("a resolver result is rejected if it is %s", (_title, value) => {
    expect(checkVerdict(value, clash)).toBeUndefined();
  });

  test("a resolver result is rejected if reading its properties throws", () => {
    const trap = (): never => {
      throw new Error("trap");
    };
    const revoked = Proxy.revocable({}, {});
    revoked.revoke();
    const hostile = [
      Object.defineProperty({ losers: "exit" }, "keep", { get: trap }),
      Object.defineProperty({ keep: older }, "losers", { get: trap }),
      Object.defineProperty({ keep: older, losers: "exit" }, "meta", { get: trap }),
      Object.defineProperty({ keep: "none" }, "notify", { get: trap }),
      new Proxy({}, { get: trap }),
      revoked.proxy,
    ];
    for (const value of hostile) expect(checkVerdict(value, clash)).toBeUndefined();
  });

  test("a getter in a resolver result cannot change the winner after validation", () => {
    const shown = [older, stranger, stranger];
    const value = {
      losers: "exit",
      get keep() {
        return shown.shift();
      },
    };
    expect(checkVerdict(value, clash)).toStrictEqual({ keep: older, losers: "exit" });
  });

  test("validating any resolver result returns a valid verdict or undefined, and never throws", () => {
    const nearly = fc.record(
      {
        keep: fc.oneof(fc.constantFrom(older, newer, stranger, "none"), fc.anything()),
        losers: fc.oneof(fc.constantFrom("exit", "notify"), fc.anything()),
        notify: fc.oneof(fc.boolean(), fc.anything()),
        meta: fc.anything(),
      },
      { requiredKeys: [] },
    );
    fc.assert(
      fc.property(fc.oneof(nearly, fc.anything()), (value) => {
        const verdict = checkVerdict(value, clash);
        if (verdict === undefined) return;
        expect([older, newer, "none"]).toContain(verdict.keep);
        if ("notify" in verdict) expect(verdict.notify).toBeTypeOf("boolean");
        else expect(["exit", "notify"]).toContain(verdict.losers);
      }),
    );
  });
});
