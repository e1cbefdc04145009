import { readFileSync } from "node:fs";

export interface Section {
  readonly anchor: string;
  /** The anchors of this section and of those that contain it. */
  readonly within: readonly string[];
  /** The text up to the next heading of any level, without code blocks. */
  readonly text: string;
}

export function withoutCode(text: string): string {
  return text.replace(/^```[\s\S]*?^```/gm, "");
}

/** Returns the anchor that GitHub generates for a heading. */
export function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\p{L}\p{N} _-]/gu, "")
    .replaceAll(" ", "-");
}

export function sectionsOf(page: string): readonly Section[] {
  const parts = withoutCode(readFileSync(page, "utf8")).split(/^(?=#+ )/m);
  let within: readonly string[] = [];
  return parts.flatMap((part) => {
    const [, marks, heading = "", text = ""] = /^(#+) ([^\n]*)(.*)/s.exec(part) ?? [];
    if (marks === undefined) return [];
    const anchor = anchorOf(heading);
    within = [...within.slice(0, marks.length - 1), anchor];
    return { anchor, within, text };
  });
}
