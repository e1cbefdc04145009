import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { afterAll, expect, test } from "vitest";
import { packageName, workspaceOf } from "../../../src/api/own-package.ts";

const root = realpathSync(mkdtempSync(join(tmpdir(), "rollcall-packages-")));
afterAll(() => rmSync(root, { recursive: true }));

for (const [path, text] of Object.entries({
  "shop/package.json": '\ufeff{ "name": "shop" }',
  "shop/dist/package.json": '{ "type": "module" }',
  "shop/dist/app.js": "",
  "shop/node_modules/next/package.json": '{ "name": "next" }',
  "shop/apps/web/package.json": '{ "name": "web" }',
  "release-2/package.json": '{ "name": "shop" }',
  "nameless/package.json": "{}",
  "npm/package.json": '{ "workspaces": ["packages/*"] }',
  "npm/packages/api/package.json": '{ "name": "api" }',
  "pnpm/pnpm-workspace.yaml": "",
})) {
  mkdirSync(dirname(join(root, path)), { recursive: true });
  writeFileSync(join(root, path), text);
}
symlinkSync(join(root, "shop/dist/app.js"), join(root, "linked"));

test.each([
  ["a script below a package.json without a name", "shop/dist/app.js", ".", "shop"],
  ["another release folder", "release-2/app", ".", "shop"],
  ["a folder", "shop", ".", "shop"],
  ["a link", "linked", ".", "shop"],
  ["an installed tool", "shop/node_modules/next/bin.js", "nameless", "shop"],
  ["an installed tool in a monorepo", "shop/node_modules/next/bin.js", "shop/apps/web", "web"],
  ["node -e", undefined, "shop/dist", "shop"],
  ["a project without a name", "nameless/src/app.js", "shop", join(root, "nameless")],
])("the package of %s is found", (_, script, cwd, name) => {
  expect(packageName(script && join(root, script), join(root, cwd))).toBe(name);
});

test.each([
  ["npm/packages/api/main.js", join(root, "npm")],
  ["pnpm/apps/web/main.js", join(root, "pnpm")],
  ["shop/apps/web/main.js", undefined],
])("the monorepo of %s is found", (script, workspace) => {
  expect(workspaceOf(join(root, script), root)).toBe(workspace);
});
