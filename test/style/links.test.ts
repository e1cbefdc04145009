import { readdirSync } from "node:fs";
import { join } from "node:path/posix";
import { expect, test } from "vitest";
import { LinkedTree } from "../support/docs/links.ts";

/** The pages for users. `test/real/package/links.slow.test.ts` checks their links in the npm archive. */
const USER_PAGE = /^(docs\/(guides\/)?[^/]+|CHANGELOG|SECURITY)\.md$/;

const FILES = [
  ...readdirSync("."),
  ...["docs", "examples", "src"].flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: "utf8" }).map((name) =>
      join(folder, name.replaceAll("\\", "/")),
    ),
  ),
].filter((name) => !name.includes("node_modules"));

const PAGES = FILES.filter((name) => name.endsWith(".md"));
const repository = new LinkedTree(".");

test("every link in the docs points to an existing file and heading", () => {
  const links = PAGES.flatMap((page) => repository.linksOf(page));
  expect(links.length).toBeGreaterThan(100);
  expect(links.filter((link) => repository.isBroken(link))).toEqual([]);
});

test("error messages, comments and alerts refer to existing pages and headings", () => {
  const references = FILES.filter((name) => /\.(ts|m?js|json|html|yaml|conf)$/.test(name)).flatMap((file) =>
    repository.referencesOf(file),
  );
  expect(references.length).toBeGreaterThan(20);
  expect(references.filter((link) => repository.isBroken(link))).toEqual([]);
});

test("the README links to every page for users", () => {
  const linked = new Set(repository.linksOf("README.md").map(({ path }) => path));
  const pages = PAGES.filter((page) => USER_PAGE.test(page));
  expect(pages.length).toBeGreaterThan(20);
  expect(pages.filter((page) => !linked.has(page))).toEqual([]);
});
