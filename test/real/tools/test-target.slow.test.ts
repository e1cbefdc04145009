import { fileURLToPath } from "node:url";
import { expect, inject, test } from "vitest";
import { isPublicOnly } from "../../../scripts/test-target.ts";
import { startNode } from "../../../src/index.ts";

test("tests that import only the public API run against the built bundle by default", async () => {
  const { stack } = await startNode({ cluster: "" }).catch((error) => error);
  expect(stack).toMatch(
    inject("isBuilt") ? /parseOptions .*\/dist\/chunks\// : /parseOptions .*\/src\/node\//,
  );
});

test.each([
  ["yes for a helper without internal imports", "../../support/http/service-fixture.ts", true],
  ["no for a helper that imports internal modules", "../../support/clusters/shells.ts", false],
  [
    "no for a test file that imports internal modules",
    "../../unit/features/objects/host/alarms/alarms.test.ts",
    false,
  ],
])("the test setup detects whether a file imports only the public API: %s", (_label, file, expected) => {
  expect(isPublicOnly(fileURLToPath(new URL(file, import.meta.url)))).toBe(expected);
});
