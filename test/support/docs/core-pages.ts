import { readFileSync } from "node:fs";

export const CORE_PAGES = ["processes", "names", "groups", "locks", "streams"].map(
  (name) => `docs/${name}.md`,
);

export interface CoreSample {
  readonly page: string;
  readonly heading: string;
  readonly language: string;
  readonly code: string;
  readonly output: string;
}

/** Returns each `js` or `ts` block that a `text` block with its output follows. */
export function samplesOf(page: string): readonly CoreSample[] {
  const text = readFileSync(page, "utf8");
  const found = text.matchAll(/^```([jt]s)\n((?:(?!```).)*)```\n\n```text\n(.*?)```/gms);
  return [...found].map(({ 1: language = "", 2: code = "", 3: output = "", index }) => {
    const heading =
      text
        .slice(0, index)
        .match(/(?<=^#+ ).*/gm)
        ?.at(-1) ?? "";
    return { page, heading, language, code, output };
  });
}
