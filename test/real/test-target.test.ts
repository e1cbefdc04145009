import { fileURLToPath } from "node:url";
import { expect, inject, test } from "vitest";
import { isPublicOnly } from "../../scripts/test-target.ts";
import { startNode } from "../../src/index.ts";

test("a test that imports only public entry points runs against the built bundle, unless run on the sources", async () => {
  const { stack } = await startNode({ cluster: "" }).catch((error) => error);
  expect(stack).toMatch(
    inject("isBuilt") ? /parseOptions .*\/dist\/chunks\// : /parseOptions .*\/src\/node\//,
  );
});

test.each([
  ["../support/service-fixture.ts", true],
  ["../support/shells.ts", false],
  ["../unit/features/objects/alarms.test.ts", false],
])("the test setup detects whether %s imports only public entry points (expected: %s)", (file, expected) => {
  expect(isPublicOnly(fileURLToPath(new URL(file, import.meta.url)))).toBe(expected);
});
