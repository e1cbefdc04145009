import { fileURLToPath } from "node:url";
import { expect, inject, test } from "vitest";
import { isPublicOnly } from "../../scripts/test-target.ts";
import { startNode } from "../../src/index.ts";

test("tests that import only the public API run against the built bundle by default", async () => {
  const { stack } = await startNode({ cluster: "" }).catch((error) => error);
  expect(stack).toMatch(
    inject("isBuilt") ? /parseOptions .*\/dist\/chunks\// : /parseOptions .*\/src\/node\//,
  );
});

test.each([
  ["a helper imports only the public API", "../support/service-fixture.ts", true],
  ["a helper imports internal modules", "../support/shells.ts", false],
  ["a test file imports internal modules", "../unit/features/objects/alarms.test.ts", false],
])("the test setup tells whether a file imports only the public API: %s", (_label, file, expected) => {
  expect(isPublicOnly(fileURLToPath(new URL(file, import.meta.url)))).toBe(expected);
});
