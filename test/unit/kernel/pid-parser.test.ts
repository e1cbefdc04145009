import { expect, test } from "vitest";
import { makePid, type NodeId, PRIVATE_SERIALS } from "../../../src/kernel/ids.ts";
import { PidParser } from "../../../src/kernel/pid-parser.ts";

const NODE = "web-1@0123456789" as NodeId;

test.each([1, PRIVATE_SERIALS + 1])(
  "parsing a process id twice gives the same node and serial number (serial number %d)",
  (serial) => {
    const parser = new PidParser();
    const parse = () => parser.parse(makePid(NODE, serial));
    expect([parse(), parse()]).toEqual(Array(2).fill({ node: NODE, serial }));
  },
);

test("an internal process id is evicted from the parser's cache only by other internal ids", () => {
  const parser = new PidParser();
  const parse = (serial: number) => parser.parse(makePid(NODE, serial));
  const first = parse(PRIVATE_SERIALS + 1);
  for (let serial = 1; serial <= 2_000; serial += 1) parse(serial);
  expect(parse(PRIVATE_SERIALS + 1)).toBe(first);
  for (let serial = 2; serial <= 2_000; serial += 1) parse(PRIVATE_SERIALS + serial);
  expect(parse(PRIVATE_SERIALS + 1)).not.toBe(first);
});
