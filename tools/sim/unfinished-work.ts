/** Work of a machine that a node at rest has none of, by its counters. */
const NOTHING_LEFT = [
  "tables.claims",
  "tables.dockets",
  "tables.decisions",
  "tables.strayPromises",
  "tables.requests",
  "tables.commands",
  "tables.endedAhead",
  // The tables did not mend by themselves what should never have come to differ.
  "tables.digestMismatches",
] as const;

/** What is left half done, where nothing should be. */
export function listUnfinishedWork(counters: Readonly<Record<string, number>>): readonly string[] {
  const left = NOTHING_LEFT.flatMap((counter) => {
    const count = counters[counter] ?? 0;
    return count === 0 ? [] : [`${counter} is ${count}`];
  });
  // A message that was broken off may wait for the next of its sender; without one there is nothing to count.
  const bytes = counters["pieces.bytes"] ?? 0;
  return bytes === 0 || counters["pieces.unfinished"] !== 0 ? left : [...left, `pieces.bytes is ${bytes}`];
}
