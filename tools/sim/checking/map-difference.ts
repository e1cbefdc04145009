/** The first key whose value differs between two maps. */
export interface MapDifference {
  readonly key: string;
  readonly leftValue: string | undefined;
  readonly rightValue: string | undefined;
}

export function findFirstMapDifference(
  left: ReadonlyMap<string, string>,
  right: ReadonlyMap<string, string>,
): MapDifference | undefined {
  for (const key of new Set([...left.keys(), ...right.keys()])) {
    if (left.get(key) !== right.get(key))
      return { key, leftValue: left.get(key), rightValue: right.get(key) };
  }
  return undefined;
}
