import { expect, test } from "vitest";
import { argumentsOf, decodeReply, ItemPacker } from "../../../../src/drivers/redis/leases/wire.ts";
import { makeSessionId } from "../../../../src/lease/requests.ts";

const from = { session: makeSessionId("a", 1), connection: 2 };
const item = { name: "é", claim: 12, value: Uint8Array.of(255) };
const NAME_AND_CLAIM = "02000000c3a9023132";
const double = (value: number) => Buffer.from(Float64Array.of(value).buffer).toString("hex");
const header = (kind: string, session = "", connection = "") => `link\0${kind}\0${session}\0${connection}\0`;
const packed = (request: Parameters<typeof argumentsOf>[0]) =>
  Buffer.from(argumentsOf(request, "", "")[1] as Uint8Array).toString("hex");

test("recover, renew and read lease requests are encoded as plain Redis arguments", () => {
  const recover = { kind: "recover", guard: "g", floor: 7 } as const;
  expect(argumentsOf({ ...recover, first: true }, "link", "c")).toEqual([header("recover"), "g", 7, 1, "c"]);
  expect(argumentsOf({ ...recover, first: false }, "link", "c")).toEqual([header("recover"), "g", 7, 0, "c"]);
  expect(argumentsOf({ kind: "renew", ...from }, "link", "c")).toEqual([header("renew", "a#1", "2")]);
  expect(argumentsOf({ kind: "read", names: ["x", "y"] }, "link", "c")).toEqual([header("read"), "x", "y"]);
});

test("a batch of lease requests is encoded in the format that the Redis Lua script reads", () => {
  const valued = `${NAME_AND_CLAIM}${double(5)}01000000ff`;
  const acquire = [undefined, 0].map((ticket) => ({ ...item, proposal: 5, ticket }));
  const release = [true, false].map((leave) => ({ name: "é", claim: 12, leave }));
  expect(packed({ kind: "confirm", ...from, items: [{ ...item, token: 5 }] })).toBe(valued);
  expect(packed({ kind: "acquire", ...from, items: acquire })).toBe(valued + double(-1) + valued + double(0));
  expect(packed({ kind: "release", ...from, items: release })).toBe(`${NAME_AND_CLAIM}01${NAME_AND_CLAIM}00`);
});

test("servers share packed lease items only if all items are the same", () => {
  const packer = new ItemPacker();
  const [one, other] = [
    { name: "a", claim: 1, leave: true },
    { name: "b", claim: 2, leave: true },
  ];
  expect(packer.pack([one, other])).toBe(packer.pack([one, other]));
  for (const items of [[one], [other], [other, one]])
    expect(packer.pack(items)).toEqual(new ItemPacker().pack(items));
});

test("a long lease name of three-byte UTF-8 characters is encoded for Redis without truncation", () => {
  const items = [{ name: "€".repeat(100), claim: 1, leave: true }];
  expect(packed({ kind: "release", ...from, items })).toBe(`2c010000${"e282ac".repeat(100)}013101`);
});

test("the lease driver decodes Redis's short reply to a batch as success for every operation", () => {
  const acquire = { kind: "acquire", ...from, items: [{ ...item, proposal: 5, ticket: 0 }] } as const;
  const confirm = { kind: "confirm", ...from, items: [{ ...item, token: 5 }] } as const;
  const release = { kind: "release", ...from, items: [{ ...item, leave: true }] } as const;
  expect(decodeReply(1, acquire)).toMatchObject({ items: [{ kind: "granted", token: 5 }] });
  expect(decodeReply(1, confirm)).toMatchObject({ items: [{ kind: "stored" }] });
  expect(decodeReply(1, release)).toMatchObject({ items: [{ next: undefined }] });
  expect(() => decodeReply(2, confirm)).toThrow("instead of a list");
});
