/**
 * Like `flatMap`, but fast enough for a snapshot of a million entries: the result is preallocated, and `parts` is returned as it
 * is if each part is a single item.
 *
 * @param parts each part is either an item or a container of two or more items
 * @param count the total number of items in all parts
 */
export function flattened<Part, Item extends Part>(
  parts: Part[],
  count: number,
  itemsOf: (part: Part) => readonly Item[],
): Item[] {
  if (parts.length === count) return parts as Item[];
  const all = new Array<Item>(count);
  let at = 0;
  for (const part of parts) {
    const items = itemsOf(part);
    for (let index = 0; index < items.length; index += 1, at += 1) all[at] = items[index] as Item;
  }
  return all;
}
