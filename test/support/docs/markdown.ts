import { readFileSync } from "node:fs";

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

export function anchorsOf(page: string): readonly string[] {
  return (withoutCode(readFileSync(page, "utf8")).match(/(?<=^#+ ).*/gm) ?? []).map(anchorOf);
}
