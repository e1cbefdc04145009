import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path/posix";
import { expect, test } from "vitest";
import { anchorOf, anchorsOf, withoutCode } from "../support/docs/markdown.ts";

/** The docs that ship in the npm package. npm always includes the README and the license. */
const INSTALLED =
  /^(docs\/[^/]+\.(md|png|svg)|docs\/guides\/[^/]+\.md|README\.md|CHANGELOG\.md|SECURITY\.md|LICENSE)$/;

const FILES = [
  ...readdirSync("."),
  ...["docs", "examples", "src"].flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: "utf8" }).map((name) =>
      join(folder, name.replaceAll("\\", "/")),
    ),
  ),
].filter((name) => !name.includes("node_modules"));

const PAGES = FILES.filter((name) => name.endsWith(".md"));
const ANCHORS = new Map(PAGES.map((page) => [page, anchorsOf(page)]));

interface Link {
  readonly page: string;
  readonly path: string;
  readonly heading: string | undefined;
}

function isBroken({ path, heading }: Link): boolean {
  return heading === undefined ? !existsSync(path) : !ANCHORS.get(path)?.includes(heading);
}

function linksOf(page: string): readonly Link[] {
  const targets = withoutCode(readFileSync(page, "utf8")).matchAll(/\]\((?!\w+:)([^)#\s]*)(?:#([^)]*))?\)/g);
  return [...targets].map(([, path = "", heading]) => ({
    page,
    path: path === "" ? page : join(dirname(page), path),
    heading,
  }));
}

/** Code refers to a heading as `docs/page.md#anchor`, `"Heading" in docs/page.md` or `docs/page.md lists under Heading`. */
function referencesOf(file: string): readonly Link[] {
  const source = readFileSync(file, "utf8");
  if (!source.includes(".md")) return [];
  // A reference can continue in the next line of a comment.
  const found = source
    .replaceAll(/\n *(\*|\/\/|#) /g, " ")
    .matchAll(/(?:"([^"\n]+)" in `?)?(?<![\w./-])([\w./-]+\.md)\b(?:#([\w-]+)| lists under (\w+))?/g);
  return [...found].map(([, before, path = "", anchor, after]) => {
    const title = before ?? after;
    return {
      page: file,
      path: existsSync(join(dirname(file), path)) ? join(dirname(file), path) : path,
      heading: title === undefined ? anchor : anchorOf(title),
    };
  });
}

const LINKS = PAGES.flatMap(linksOf);

test("every link in the docs points to an existing file and heading", () => {
  expect(LINKS.length).toBeGreaterThan(100);
  expect(LINKS.filter(isBroken)).toEqual([]);
});

test("error messages, comments and alerts refer to existing pages and headings", () => {
  const references = FILES.filter((name) => /\.(ts|m?js|json|html|yaml|conf)$/.test(name)).flatMap(
    referencesOf,
  );
  expect(references.length).toBeGreaterThan(20);
  expect(references.filter(isBroken)).toEqual([]);
});

test("docs shipped in the npm package link only to files that are also shipped", () => {
  const { files } = JSON.parse(readFileSync("package.json", "utf8"));
  expect(files.filter((pattern: string) => !pattern.includes("dist"))).toEqual([
    "docs/*.md",
    "docs/*.png",
    "docs/*.svg",
    "docs/guides/*.md",
    "CHANGELOG.md",
    "SECURITY.md",
  ]);
  const installed = LINKS.filter(({ page }) => INSTALLED.test(page));
  expect(installed.length).toBeGreaterThan(50);
  // The README says that this example is in the repository.
  expect(installed.filter(({ path }) => !INSTALLED.test(path))).toEqual([
    { page: "README.md", path: "examples/phoenix-like-pubsub" },
  ]);
});

test("the README links to every doc page shipped in the npm package", () => {
  const linked = new Set(LINKS.filter(({ page }) => page === "README.md").map(({ path }) => path));
  expect(PAGES.filter((page) => INSTALLED.test(page) && !linked.has(page))).toEqual(["README.md"]);
});
