/** Appends to a list that usually has one item, and returns the list. A push to an empty array would allocate room for 17. */
export function appended<T>(list: T[] | undefined, item: T): T[] {
  if (list === undefined || list.length === 0) return [item];
  list.push(item);
  return list;
}

/** Shared by hot paths whose lists are usually empty. It is not frozen, because V8 iterates over frozen arrays more slowly. */
export const EMPTY: readonly never[] = [];
