/** The first key whose value differs between two maps. */
export interface MapDifference {
  readonly key: string;
  readonly left: string | undefined;
  readonly right: string | undefined;
}

export function firstDifference(
  left: ReadonlyMap<string, string>,
  right: ReadonlyMap<string, string>,
): MapDifference | undefined {
  for (const key of new Set([...left.keys(), ...right.keys()])) {
    if (left.get(key) !== right.get(key)) return { key, left: left.get(key), right: right.get(key) };
  }
  return undefined;
}
