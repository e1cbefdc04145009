import fc from "fast-check";
import { describe, expect, test } from "vitest";
import type { ServerMessage } from "../../../../../src/addons/channels/protocol/messages.ts";
import {
  decodeBinaryHeader,
  decodeText,
  encode,
  MalformedFrameError,
} from "../../../../../src/addons/channels/protocol/wire.ts";

describe("server frames", () => {
  test.each<[string, ServerMessage, string]>([
    [
      "a reply",
      { kind: "reply", joinRef: "1", ref: "2", topic: "t", status: "ok", json: '{"a":1}' },
      '["1","2","t","phx_reply",{"status":"ok","response":{"a":1}}]',
    ],
    [
      "a push to one client",
      { kind: "push", joinRef: "1", topic: "t", event: "e", json: "{}" },
      '["1",null,"t","e",{}]',
    ],
    [
      "a push without a join reference",
      { kind: "push", joinRef: null, topic: "t", event: "e", json: "{}" },
      '[null,null,"t","e",{}]',
    ],
    ["a channel's close", { kind: "closed", joinRef: "1", topic: "t" }, '["1","1","t","phx_close",{}]'],
    [
      "a channel's crash",
      { kind: "crashed", joinRef: "1", topic: "t" },
      '["1","1","t","phx_error",{"reason":"crashed"}]',
    ],
  ])("the channel server encodes %s as a Phoenix text frame", (_label, message, frame) => {
    expect(encode(message)).toBe(frame);
  });
});

describe("client frames", () => {
  test("a client frame may have any JSON payload, and __proto__ keys are harmless", () => {
    const text = '[null,null,"__proto__","constructor",{"__proto__":{"admin":true}}]';
    const { payload, ...rest } = decodeText(text, 10);
    expect(rest).toEqual({ joinRef: null, ref: null, topic: "__proto__", event: "constructor" });
    expect(Object.hasOwn(payload as object, "__proto__")).toBe(true);
    expect((payload as { admin?: boolean }).admin).toBeUndefined();
    for (const any of [null, 1, "a", [1]])
      expect(decodeText(JSON.stringify(["1", "1", "t", "e", any]), 10).payload).toEqual(any);
  });

  test("a client frame is rejected if it exceeds the nesting limit", () => {
    const nested = (depth: number) => `["1","1","t","e",${"[".repeat(depth)}${"]".repeat(depth)}]`;
    expect(() => decodeText(nested(10), 10)).not.toThrow();
    expect(() => decodeText(nested(11), 10)).toThrow(MalformedFrameError);
    expect(() => decodeText(nested(200_000), 10)).toThrow(MalformedFrameError);
  });

  test("brackets in strings and in sibling values do not count as nesting", () => {
    const payload = [{ a: '[{"[' }, {}, [], ["]]"]];
    const frame = (value: unknown) => JSON.stringify(["[", "{", "t", "e", value]);
    expect(decodeText(frame(payload), 2).payload).toEqual(payload);
    expect(() => decodeText(frame([...payload, [{}]]), 2)).toThrow(MalformedFrameError);
  });

  test("an empty message reference in a binary frame is decoded as null", () => {
    const frame = Buffer.from([0, 0, 1, 1, 1, 50, 116, 101, 9]);
    expect(decodeBinaryHeader(frame)).toEqual({ joinRef: null, ref: "2", topic: "t", event: "e" });
  });

  test("any client input is either decoded or reported as malformed", () => {
    const attempt = (read: () => unknown): void => {
      try {
        read();
      } catch (error) {
        expect(error).toBeInstanceOf(MalformedFrameError);
      }
    };
    fc.assert(
      fc.property(fc.uint8Array({ maxLength: 64 }), (noise) => attempt(() => decodeBinaryHeader(noise))),
    );
    fc.assert(fc.property(fc.string(), (noise) => attempt(() => decodeText(noise, 5))));
    fc.assert(
      fc.property(fc.array(fc.jsonValue()), (noise) => attempt(() => decodeText(JSON.stringify(noise), 5))),
    );
  });
});
