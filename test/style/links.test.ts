import { existsSync, readdirSync, readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { expect, test } from "vitest";

/** What the package holds of the docs: README and license come along with every package. */
const INSTALLED = /^(docs\/[^/]+\.(md|png|svg)|docs\/guides\/[^/]+\.md|README\.md|SECURITY\.md|LICENSE)$/;

const PAGES = [
  ...readdirSync("."),
  ...["docs", "examples", "src"].flatMap((folder) =>
    readdirSync(folder, { recursive: true, encoding: "utf8" }).map((name) => join(folder, name)),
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

/** As GitHub makes them: a page can be jumped to by them. */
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

test("every link between pages leads to a file, and to a heading if it names one", () => {
  expect(LINKS.length).toBeGreaterThan(100);
  const broken = LINKS.filter(({ path, heading }) => {
    if (!existsSync(path)) return true;
    return heading !== undefined && !headingsOf(path).includes(heading);
  });
  expect(broken).toEqual([]);
});

test("the docs that are installed link to nothing that is not", () => {
  const { files } = JSON.parse(readFileSync("package.json", "utf8"));
  expect(files.filter((pattern: string) => !pattern.includes("dist"))).toEqual([
    "docs/*.md",
    "docs/*.png",
    "docs/*.svg",
    "docs/guides/*.md",
    "SECURITY.md",
  ]);
  const installed = LINKS.filter(({ page }) => INSTALLED.test(page));
  expect(installed.length).toBeGreaterThan(50);
  expect(installed.filter(({ path }) => !INSTALLED.test(path))).toEqual([]);
});

test("the README links to every installed page", () => {
  const linked = new Set(LINKS.filter(({ page }) => page === "README.md").map(({ path }) => path));
  expect(PAGES.filter((page) => INSTALLED.test(page) && !linked.has(page))).toEqual(["README.md"]);
});
