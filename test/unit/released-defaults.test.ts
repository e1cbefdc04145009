import { expect, test } from "vitest";
import { changedDefaults } from "../../scripts/released/defaults.ts";

test.each([
  "const DEFAULT_PORT = 8;",
  "const LIMITS = { bytes: Math.floor(HEAP / 8) };",
  "const schema = { callMs: ms(1).default(8) };",
  "const schema = { bytes: heapShare(8) };",
  "const { prefix = 8 } = options;",
  "wait(options.ms ?? 9, options.ms ?? 8);",
])("test:released finds a changed default in %s", (code) => {
  expect(changedDefaults(code, code.replace("8", "9"))).toContainEqual(
    expect.stringMatching(/was .*8.* now .*9/),
  );
  expect(changedDefaults(code, `${code} const NEW_MS = options.ms ?? 1;`)).toEqual([]);
});
