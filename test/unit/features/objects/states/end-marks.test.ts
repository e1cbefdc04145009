import { expect, test } from "vitest";
import { markEnds } from "../../../../../src/features/objects/states/end-marks.ts";
import { readLines } from "../../../../../src/features/objects/states/read-lines.ts";
import { realClock } from "../../../../../src/kernel/time/real-clock.ts";
import { collect } from "./states-fakes.ts";

const TARGET = { type: "cart", anyType: false, isStored: true, version: 1 };
const UNFINISHED = "an export that did not finish";

const linesOf = (count: number) => Array.from({ length: count }, (_, key) => `{"key":"${key}","state":1}\n`);

async function exported(count: number, failure?: Error): Promise<string[]> {
  async function* source() {
    yield* linesOf(count);
    if (failure !== undefined) throw failure;
  }
  const lines: string[] = [];
  expect(await collect(markEnds(source()), lines).then(() => undefined, String)).toBe(failure?.toString());
  return lines;
}

async function countStates(text: string, blockBytes = 1_000): Promise<number> {
  async function* blocks() {
    for (let at = 0; at < text.length; at += blockBytes) yield Buffer.from(text.slice(at, at + blockBytes));
  }
  return (await collect(readLines(blocks(), TARGET, { clock: realClock, signal: undefined }))).length;
}

const reformat = (line: string) => `${JSON.stringify(JSON.parse(line))}\n`;

test.each([0, 1, 2, 5])("a whole export of %i states imports, and has only their JSON", async (count) => {
  const lines = await exported(count);
  expect(lines.map(reformat)).toEqual(linesOf(count));
  for (const blockBytes of [2, 5, 1_000]) expect(await countStates(lines.join(""), blockBytes)).toBe(count);
  expect(await countStates([...lines, ...lines.toReversed()].join(""))).toBe(2 * count);
});

test.each([1, 2, 5])(
  "an export that fails after %i states is refused, even before a whole one",
  async (count) => {
    const lines = await exported(count, new Error("The store is down."));
    for (const blockBytes of [2, 5, 1_000])
      await expect(countStates(lines.join(""), blockBytes)).rejects.toThrow(UNFINISHED);
    await expect(countStates([...lines, ...(await exported(3))].join(""))).rejects.toThrow(UNFINISHED);
    expect(await countStates(lines.map(reformat).join(""))).toBe(count);
  },
);

test("an export that is cut at any byte is refused", async () => {
  const text = (await exported(3)).join("").trimEnd();
  for (let length = 1; length < text.length; length += 1)
    await expect(countStates(text.slice(0, length))).rejects.toThrow("Nothing was imported.");
});

test("the last line of a failed command is refused without any mark", async () => {
  await expect(countStates('{"unfinished":"The export failed."}')).rejects.toThrow(UNFINISHED);
});
