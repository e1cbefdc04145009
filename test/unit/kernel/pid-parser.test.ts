import { expect, test } from "vitest";
import { makePid, type NodeId, PRIVATE_SERIALS } from "../../../src/kernel/ids.ts";
import { PidParser } from "../../../src/kernel/pid-parser.ts";

const NODE = "web-1@0123456789" as NodeId;

test.each([1, PRIVATE_SERIALS + 1])("a pid with serial %d is split the same way each time", (serial) => {
  const parser = new PidParser();
  const parse = () => parser.parse(makePid(NODE, serial));
  expect([parse(), parse()]).toEqual(Array(2).fill({ node: NODE, serial }));
});

test("the cache of parsed pids is bounded, and ordinary pids do not evict private ones", () => {
  const parser = new PidParser();
  const parse = (serial: number) => parser.parse(makePid(NODE, serial));
  const first = parse(PRIVATE_SERIALS + 1);
  for (let serial = 1; serial <= 2_000; serial += 1) parse(serial);
  expect(parse(PRIVATE_SERIALS + 1)).toBe(first);
  for (let serial = 2; serial <= 2_000; serial += 1) parse(PRIVATE_SERIALS + serial);
  expect(parse(PRIVATE_SERIALS + 1)).not.toBe(first);
});
