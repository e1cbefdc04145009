import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { checkVerdict } from "../../../src/resolve/verdict.ts";
import { clashOf } from "./clashes.ts";

const clash = clashOf(["a", "b"]);
const [older, newer] = clash.contenders.map((contender) => contender.pid);
const stranger = clashOf(["a", "b", "c"]).contenders[2]?.pid;

describe("valid resolver results", () => {
  test.each([
    ["keep one process and end the others", { keep: newer, losers: "exit" }],
    ["keep one process and notify the others", { keep: older, losers: "notify" }],
    ["keep one process with new metadata", { keep: older, meta: { merged: true }, losers: "exit" }],
    ["keep one process with the metadata 0", { keep: older, meta: 0, losers: "exit" }],
    ["keep one process with the metadata null", { keep: older, meta: null, losers: "exit" }],
    ["give the name to no process and notify all of them", { keep: "none", notify: true }],
    ["give the name to no process and notify none of them", { keep: "none", notify: false }],
  ])("a clash resolver's valid decision is accepted: %s", (_title, verdict) => {
    expect(checkVerdict(verdict, clash)).toStrictEqual(verdict);
  });

  test("validating a clash resolver's result drops undefined metadata and unknown fields", () => {
    const given = { keep: older, meta: undefined, losers: "exit", comment: "because" };
    expect(checkVerdict(given, clash)).toStrictEqual({ keep: older, losers: "exit" });
  });

  test("mutating a clash resolver's result after validation has no effect", () => {
    const given = { keep: older, losers: "exit" };
    const checked = checkVerdict(given, clash);
    given.losers = "nonsense";
    expect(checked).toStrictEqual({ keep: older, losers: "exit" });
  });
});

describe("invalid resolver results", () => {
  test.each([
    ["undefined", undefined],
    ["null", null],
    ["a bare pid", older],
    ["a promise that was not awaited", Promise.resolve({ keep: older, losers: "exit" })],
    ["an empty object", {}],
    ["a verdict for a process outside the clash", { keep: stranger, losers: "exit" }],
    ["a verdict without a winner", { keep: undefined, losers: "exit" }],
    ["a verdict without the losers field", { keep: older }],
    ["a verdict with an invalid losers field", { keep: older, losers: "kill" }],
    ["a verdict with a notify field instead of losers", { keep: older, notify: true }],
    ["a no-winner verdict without the notify field", { keep: "none" }],
    ["a no-winner verdict with a losers field instead of notify", { keep: "none", losers: "notify" }],
    ["a no-winner verdict with an invalid notify field", { keep: "none", notify: "yes" }],
    ["a verdict with a registration instead of its pid", { keep: clash.contenders[0], losers: "exit" }],
    ["an array", [older, "exit"]],
    ["a function", () => ({ keep: older, losers: "exit" })],
  ])("a clash resolver's invalid decision is rejected: %s", (_title, value) => {
    expect(checkVerdict(value, clash)).toBeUndefined();
  });

  test("a clash resolver's result is rejected if reading its properties throws", () => {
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

  test("a getter in a clash resolver's result cannot change the winner after validation", () => {
    const shown = [older, stranger, stranger];
    const value = {
      losers: "exit",
      get keep() {
        return shown.shift();
      },
    };
    expect(checkVerdict(value, clash)).toStrictEqual({ keep: older, losers: "exit" });
  });

  test("validating a clash resolver's result never throws, whatever the result is", () => {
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
