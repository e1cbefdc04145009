/**
 * As `flatMap`, fast enough for the million entries that a snapshot begins with: no array grows, and parts are only looked at if
 * some are more than one item.
 *
 * @param parts each is an item itself, or stands for two or more
 * @param count of the items in all parts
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
