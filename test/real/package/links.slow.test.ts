import { readdir } from "node:fs/promises";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { LinkedTree } from "../../support/docs/links.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";

/** Source maps name the sources on purpose, and the scripts of `package.json` run only in a clone. */
const READ_BY_USERS = /(?<!^package)\.(md|ts|[cm]?js|json|html|yaml|conf|py|sql)$|Dockerfile$/;

test("no link or path in the npm archive leads outside it", async () => {
  const archive = await PackedArchive.create();
  onTestFinished(() => archive.remove());
  const root = join(await archive.install([]), "node_modules", "rollcall");
  const files = (await readdir(root, { recursive: true })).filter((file) => READ_BY_USERS.test(file));
  const tree = new LinkedTree(root);

  const links = files.flatMap((file) => [
    ...(file.endsWith(".md") ? tree.linksOf(file) : []),
    ...tree.referencesOf(file),
    ...tree.pathsOf(file),
  ]);
  for (const kind of [/^README\.md$/, /^docs/, /^examples/, /^dist.*\.d\.ts$/, /^dist.*\.js$/])
    expect(links.filter(({ page }) => kind.test(page))).not.toEqual([]);
  const broken = links.filter((link) => tree.isBroken(link)).map(({ page, path }) => `${page}: ${path}`);
  expect([...new Set(broken)]).toEqual([]);
});
