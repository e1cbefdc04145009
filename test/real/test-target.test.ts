import { fileURLToPath } from "node:url";
import { expect, inject, test } from "vitest";
import { isPublicOnly } from "../../scripts/test-target.ts";
import { startNode } from "../../src/index.ts";

test("a test of entry points runs the bundle, unless it runs the sources", async () => {
  const { stack } = await startNode({ cluster: "" }).catch((error) => error);
  expect(stack).toMatch(
    inject("isBuilt") ? /parseOptions .*\/dist\/chunks\// : /parseOptions .*\/src\/node\//,
  );
});

test.each([
  ["../support/service-stage.ts", true],
  ["../support/shells.ts", false],
  ["../unit/features/objects/alarms.test.ts", false],
])("%s uses only entry points, also through its helpers: %s", (file, expected) => {
  expect(isPublicOnly(fileURLToPath(new URL(file, import.meta.url)))).toBe(expected);
});
