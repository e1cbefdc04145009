import { expect, test } from "vitest";
import { flowMessages } from "../../../src/wire/flow-messages.ts";
import { type LinkHeader, linkBytesOf, readLink, writeLink } from "../../../src/wire/link-header.ts";

const LARGEST = 2 ** 48 - 1;
const HEADER: LinkHeader = { after: 7, has: LARGEST, listed: [{ tag: LARGEST, after: 2 ** 40, has: 0 }] };

function encode(header: LinkHeader): Buffer {
  const bytes = Buffer.alloc(linkBytesOf(header));
  writeLink(bytes, header, 0);
  return bytes;
}

test("a listed receiver reads its own position, and others the common one", () => {
  expect(readLink(encode(HEADER), LARGEST)).toEqual({ after: 2 ** 40, has: 0 });
  expect(readLink(encode(HEADER), 1)).toEqual({ after: 7, has: LARGEST });
});

test("a reader of flow messages skips a link header as unknown", () => {
  const unknown: number[] = [];
  expect(flowMessages.decodeAll(encode(HEADER), (code) => unknown.push(code))).toEqual([]);
  expect(unknown).toEqual([112]);
});

test("a truncated header, or another flow message, is no link", () => {
  expect(readLink(encode(HEADER).subarray(0, -1), 1)).toBeUndefined();
  expect(readLink(flowMessages.encode({ kind: "missing", has: LARGEST, seen: LARGEST }), 1)).toBeUndefined();
});
