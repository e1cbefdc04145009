import { expect, test } from "vitest";
import { type Linked, LinkedList } from "../../../../src/kernel/collections/linked-list.ts";

interface Item extends Linked<Item> {
  readonly name: string;
}

function listOf(names: string): LinkedList<Item> {
  const list = new LinkedList<Item>();
  for (const name of names) list.push({ older: undefined, newer: undefined, list: undefined, name });
  return list;
}

const namesOf = (list: LinkedList<Item>): string => Array.from(list, ({ name }) => name).join("");

test("a loop over a linked list continues after it removes its current entry", () => {
  const list = listOf("abcde");
  for (const item of list) if ("ace".includes(item.name)) list.remove(item);
  expect([namesOf(list), list.size, list.newest?.name]).toEqual(["bd", 2, "d"]);
});

test("a linked list does not remove an entry twice, or one that has moved to another list", () => {
  const [list, other] = [listOf("abc"), listOf("x")];
  const [a, b] = [...list] as [Item, Item];
  other.push(b);
  expect([list.remove(a), list.remove(a), list.remove(b)]).toEqual([true, false, false]);
  expect([namesOf(list), list.size, namesOf(other)]).toEqual(["c", 1, "xb"]);
});
