import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path/posix";
import { expect, test } from "vitest";

/** The docs that ship in the npm package. npm always includes the README and the license. */
const INSTALLED =
  /^(docs\/[^/]+\.(md|png|svg)|docs\/guides\/[^/]+\.md|README\.md|CHANGELOG\.md|SECURITY\.md|LICENSE)$/;

const PAGES = [
  ...readdirSync("."),
  ...["docs", "examples", "src"].flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: "utf8" }).map((name) =>
      join(folder, name.replaceAll("\\", "/")),
    ),
  ),
].filter((name) => name.endsWith(".md") && !name.includes("node_modules"));

interface Link {
  readonly page: string;
  readonly path: string;
  readonly heading: string | undefined;
}

function withoutCode(text: string): string {
  return text.replace(/^```[\s\S]*?^```/gm, "");
}

/** Returns the anchors of a page's headings, as GitHub generates them. */
function headingsOf(page: string): readonly string[] {
  const headings = withoutCode(readFileSync(page, "utf8")).matchAll(/^#+ (.*)$/gm);
  return [...headings].map(([, text = ""]) =>
    text
      .toLowerCase()
      .replace(/[^\p{L}\p{N} _-]/gu, "")
      .replaceAll(" ", "-"),
  );
}

function linksOf(page: string): readonly Link[] {
  const targets = withoutCode(readFileSync(page, "utf8")).matchAll(/\]\((?!\w+:)([^)#\s]*)(?:#([^)]*))?\)/g);
  return [...targets].map(([, path = "", heading]) => ({
    page,
    path: path === "" ? page : join(dirname(page), path),
    heading,
  }));
}

const LINKS = PAGES.flatMap(linksOf);

test("every link in the docs points to an existing file and heading", () => {
  expect(LINKS.length).toBeGreaterThan(100);
  const broken = LINKS.filter(({ path, heading }) => {
    if (!existsSync(path)) return true;
    return heading !== undefined && !headingsOf(path).includes(heading);
  });
  expect(broken).toEqual([]);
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
