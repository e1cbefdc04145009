import { expect, test } from "vitest";
import { hostAndProgram } from "../../../src/api/program-name.ts";

test.each([
  ["/srv/shop/worker.mjs", "web-worker"],
  ["/srv/shop/dist/index.js", "web-shop"],
  ["/srv/shop/.output/src/main.ts", "web-shop"],
  ["C:\\shop\\billing.cjs", "web-billing"],
  ["/index.js", "web"],
  [undefined, "web"],
])("the default node name of %s starts with %s", (script, expected) => {
  expect(hostAndProgram("web", script)).toBe(expected);
});

test("a long host name leaves room for the program's name", () => {
  expect(hostAndProgram("h".repeat(200), "/worker.js")).toMatch(/^h{64}-worker$/);
});
