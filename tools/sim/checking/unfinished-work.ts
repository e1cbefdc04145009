/** Counters of pending work. All must be 0 on a quiescent node. */
const PENDING_WORK_METRIC_NAMES = [
  "tables.claims",
  "tables.dockets",
  "tables.decisions",
  "tables.strayPromises",
  "tables.requests",
  "tables.commands",
  "tables.endedAhead",
  // A digest mismatch means that replicas diverged, which is a bug even if they repaired it.
  "tables.digestMismatches",
] as const;

/** Describes each counter that shows unfinished work on a node that should be quiescent. */
export function listUnfinishedWork(counters: Readonly<Record<string, number>>): readonly string[] {
  const left = PENDING_WORK_METRIC_NAMES.flatMap((counter) => {
    const count = counters[counter] ?? 0;
    return count === 0 ? [] : [`${counter} is ${count}`];
  });
  // A partly received message may stay buffered until its sender's next one. Without such a message, no bytes may be
  // buffered.
  const bytes = counters["pieces.bytes"] ?? 0;
  return bytes === 0 || counters["pieces.unfinished"] !== 0 ? left : [...left, `pieces.bytes is ${bytes}`];
}
