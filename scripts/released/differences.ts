import type { ACCEPTED } from "./accepted.ts";

export interface Difference {
  readonly file: string;
  readonly what: string;
}

/** Finds the differences that no entry accepts, and the entries that accept no difference. */
export function compareWithAccepted(found: readonly Difference[], accepted: typeof ACCEPTED) {
  const entries = Object.entries(accepted).flatMap(([file, reasons]) =>
    Object.entries(reasons).flatMap(([what, reason]) => (reason === "" ? [] : { file, what })),
  );
  return {
    unexpected: found.filter((difference) => !entries.some((entry) => accepts(entry, difference))),
    stale: entries.filter((entry) => !found.some((difference) => accepts(entry, difference))),
  };
}

function accepts(entry: Difference, { file, what }: Difference): boolean {
  if (entry.file !== file) return false;
  return entry.what.endsWith("*") ? what.startsWith(entry.what.slice(0, -1)) : what === entry.what;
}

/** Entries for `ACCEPTED` that lack only their reasons. */
export function draftEntries(differences: readonly Difference[]): typeof ACCEPTED {
  const draft: Record<string, Record<string, string>> = {};
  for (const { file, what } of differences) draft[file] = { ...draft[file], [what]: "" };
  return draft;
}
