import { getOrCreate } from "../../../../kernel/collections/get-or-create.ts";
import type { Mark } from "./mark.ts";

/**
 * An empty file which shows that an object may have an alarm. It is named `<object>,<turn>,<seq>` after the save that was about
 * to set the alarm or move it earlier, so a cleanup can never remove the entry of a later save. Entries from before 0.2.0, named only `<object>`,
 * are never removed.
 */
interface AlarmEntry {
  readonly name: string;
  readonly turn: bigint;
  readonly seq: number;
}

const ENTRY = /^([\da-f]{64})(,\d+,\d+)?$/;

export function entryName(object: string, turn: bigint, seq: number): string {
  return `${object},${turn},${seq}`;
}

/** Groups alarm entry names by object. Ignores other files. */
export function entriesByObject(names: readonly string[]): ReadonlyMap<string, readonly string[]> {
  const objects = new Map<string, string[]>();
  for (const name of names) {
    const [, object] = ENTRY.exec(name) ?? [];
    if (object !== undefined) getOrCreate(objects, object, () => []).push(name);
  }
  return objects;
}

/**
 * Returns an object's alarm entries that can be deleted. Entries newer than the mark stay, because their saves may be in
 * progress. If the object has an alarm, the newest of the others stays too. An older one would not do: another process that saw
 * the earlier alarm cleared may delete it.
 */
export function obsoleteEntries(names: readonly string[], mark: Mark): readonly string[] {
  const past = names
    .flatMap(readEntry)
    .filter((entry) => isPast(entry, mark))
    .sort((one, other) => Number(one.turn - other.turn) || one.seq - other.seq);
  if (mark.alarmMs !== undefined) past.pop();
  return past.map(({ name }) => name);
}

export function hasNewerEntry(names: readonly string[], mark: Mark): boolean {
  return names.flatMap(readEntry).some((entry) => !isPast(entry, mark));
}

function isPast({ seq, turn }: AlarmEntry, mark: Mark): boolean {
  return turn < mark.turn || (turn === mark.turn && seq <= mark.seq);
}

function readEntry(name: string): readonly AlarmEntry[] {
  const [, turn, seq] = name.split(",");
  return turn === undefined ? [] : [{ name, turn: BigInt(turn), seq: Number(seq) }];
}
