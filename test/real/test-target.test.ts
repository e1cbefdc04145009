import { fileURLToPath } from "node:url";
import { expect, inject, test } from "vitest";
import { isPublicOnly } from "../../scripts/test-target.ts";
import { startNode } from "../../src/index.ts";

test("a test that imports only entry points runs against the bundle, except in source mode", async () => {
  const { stack } = await startNode({ cluster: "" }).catch((error) => error);
  expect(stack).toMatch(
    inject("isBuilt") ? /parseOptions .*\/dist\/chunks\// : /parseOptions .*\/src\/node\//,
  );
});

test.each([
  ["../support/service-fixture.ts", true],
  ["../support/shells.ts", false],
  ["../unit/features/objects/alarms.test.ts", false],
])("the check that %s and its helpers import only public entry points returns %s", (file, expected) => {
  expect(isPublicOnly(fileURLToPath(new URL(file, import.meta.url)))).toBe(expected);
});
