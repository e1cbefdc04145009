import { readFileSync } from "node:fs";
import { expect, test } from "vitest";
import { Counts } from "../../src/runtime/telemetry/counts.ts";
import { CORE_PAGES, samplesOf } from "../support/docs/core-pages.ts";
import { sectionsOf } from "../support/docs/markdown.ts";

/** A guarantee is a list item, including its further lines and nested items. */
const GUARANTEES = sectionsOf("docs/guarantees.md").flatMap((section) =>
  [...section.text.matchAll(/^- \*\*([A-Z]\d+)\*\* (.*(?:\n+ .*|\n(?!- ).+)*)/gm)].map(
    ([, id = "", text = ""]) => ({
      id,
      text,
      within: section.within,
      links: [...text.matchAll(/\(edge-cases\.md#([^)]+)\)/g)].map(([, anchor = ""]) => anchor),
    }),
  ),
);

/** One item for each guarantee that an edge case lists in its opening sentence, "Limits [G2](guarantees.md#section)." */
const LIMITS = sectionsOf("docs/edge-cases.md").flatMap(({ anchor: edgeCase, within, text }) => {
  const [opening = ""] = /^\s*Limits .*?\.(?!\S)/.exec(text) ?? [];
  const ids = opening.matchAll(/\b([A-Z]\d+)\b(?:\]\(guarantees\.md#([^)]+)\))?/g);
  return [...ids].map(([, id = "", link = ""]) => ({ edgeCase, within, id, link }));
});

function countSentences(markdown: string): number {
  const prose = markdown.replaceAll(/`[^`]*`/g, "code").replaceAll(/\]\([^)]*\)/g, "");
  return prose.split(/[.?!][*_)"]*(?:\s+|$)|\n\s+- /).filter((part) => part !== "").length;
}

test.each(CORE_PAGES)("each code block of %s is a sample or its output", (page) => {
  const { length } = samplesOf(page);
  expect(length).toBeGreaterThan(1);
  expect(readFileSync(page, "utf8").match(/^ *```/gm)).toHaveLength(4 * length);
});

test("each guarantee has at most two sentences", () => {
  expect(GUARANTEES.length).toBeGreaterThan(80);
  expect(GUARANTEES.filter(({ text }) => countSentences(text) > 2).map(({ id }) => id)).toEqual([]);
});

test("an edge case links to the section of each guarantee that it limits", () => {
  const wrong = LIMITS.filter(
    ({ id, link }) => !GUARANTEES.some((one) => one.id === id && one.within.includes(link)),
  );
  expect(LIMITS.length).toBeGreaterThan(20);
  expect(wrong.map(({ id, edgeCase }) => `${id}: ${edgeCase}`)).toEqual([]);
});

test("a guarantee links to each edge case that limits it, or to its section", () => {
  const unlinked = LIMITS.filter(
    ({ id, within }) =>
      !GUARANTEES.some((one) => one.id === id && one.links.some((link) => within.includes(link))),
  );
  expect(unlinked.map(({ id, edgeCase }) => `${id}: ${edgeCase}`)).toEqual([]);
});

test("an edge case names each guarantee that links to it", () => {
  const unnamed = GUARANTEES.flatMap(({ id, links }) =>
    links
      .filter((link) => !LIMITS.some((limit) => limit.id === id && limit.within.includes(link)))
      .map((link) => `${id}: ${link}`),
  );
  expect(unnamed).toEqual([]);
});

test("each discard reason has a row in lost-data.md", () => {
  const rows = readFileSync("docs/lost-data.md", "utf8").match(/^\|.*/gm) ?? [];
  const reasons = Object.keys(new Counts().discarded);
  expect(reasons).toContain("mailboxFull");
  expect(reasons.filter((reason) => !rows.some((row) => row.includes(`\`${reason}\``)))).toEqual([]);
});

test.each(["docs/guides/deploy.md", "examples/deploy/compose.yaml", "examples/deploy/kubernetes.yaml"])(
  "%s uses the version of NATS that nats.md names",
  (file) => {
    const [, version] = /Run nats-server ([\d.]+\d)/.exec(readFileSync("docs/nats.md", "utf8")) ?? [];
    expect(readFileSync(file, "utf8")).toContain(`nats:${version}-alpine`);
  },
);
