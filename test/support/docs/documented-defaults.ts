import { usableHeapBytes } from "../../../src/kernel/memory/process-memory.ts";

const UNITS: ReadonlyMap<string, number> = new Map([
  ["", 1],
  [" KiB", 1024],
  [" MiB", 1024 * 1024],
]);

/** Parses default settings from a table in the docs whose rows start with a name and a number. */
export function defaultsIn(text: string): Record<string, number> {
  const rows = text.matchAll(/^\| `(\w+)` \| ([\d,]+)( \w+)? \|/gm);
  const unset = text.matchAll(/^\| `(\w+)` \| none \|/gm);
  const shares = text.matchAll(/^\| `(\w+)` \| 1\/(\d+) of the heap (?:\+ )?\|/gm);
  return Object.fromEntries([
    ...[...unset].map(([, name]) => [name, 0]),
    ...[...rows].map(([, name = "", digits = "", unit = ""]) => [
      name,
      Number(digits.replaceAll(",", "")) * (UNITS.get(unit) ?? Number.NaN),
    ]),
    ...[...shares].map(([, name, parts]) => [name, Math.floor(usableHeapBytes() / Number(parts))]),
  ]);
}
