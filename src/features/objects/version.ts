/**
 * Identifies a saved state of an object, for watches. `seq` counts the saves of one activation, and `tag` is that activation's
 * random id. `turn` is the store's claim number, which orders activations. Without a store they have no order.
 */
export type Version = readonly [tag: number, seq: number, turn: bigint | undefined];

export function tagOf([tag]: Version): number {
  return tag;
}

export function turnOf([, , turn]: Version): bigint | undefined {
  return turn;
}

export function isSameVersion(one: Version, other: Version | undefined): boolean {
  return one[0] === other?.[0] && one[1] === other[1] && one[2] === other[2];
}

/** True if the store shows that `one` is older than `other`. */
export function isOlder([, seq, turn]: Version, other: Version | undefined): boolean {
  if (turn === undefined || other?.[2] === undefined) return false;
  return turn < other[2] || (turn === other[2] && seq < other[1]);
}

/** Returns `<epoch>.<seq>`. Only epochs that are numbers can be compared. */
export function formatVersion([tag, seq, turn]: Version): string {
  return `${turn ?? `r${tag.toString(36)}`}.${seq}`;
}
