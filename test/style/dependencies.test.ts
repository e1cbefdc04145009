import { readFileSync } from "node:fs";
import { expect, test } from "vitest";

// Its version 2.2 needs Node.js 22. Unlike npm, pnpm and Yarn choose it anyway, and then skip it because it is optional.
test("package.json allows only @hono/node-server versions that support Node.js 20", () => {
  const { optionalDependencies } = JSON.parse(
    readFileSync(new URL("../../package.json", import.meta.url), "utf8"),
  );
  expect(optionalDependencies["@hono/node-server"]).toMatch(/^~2\.1\./);
});
