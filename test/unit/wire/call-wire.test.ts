import { expect, test } from "vitest";
import { userMessages } from "../../../src/wire/message-wire.ts";

const call = {
  kind: "call",
  to: 1,
  call: 2,
  timeoutMs: 3,
  payload: Uint8Array.of(0xc0),
  from: undefined,
  holding: undefined,
  route: undefined,
  sentAtMs: undefined,
  chain: undefined,
  isForOnStop: false,
} as const;

test.each([
  ["no trace context or cancellation flag", undefined, false],
  ["only a cancellation flag", undefined, true],
  ["only a trace context", "a span", false],
  ["a trace context and a cancellation flag", "a span", true],
])("a call's optional fields survive encoding and decoding: %s", (_label, span, isImpatient) => {
  const encoded = userMessages.encode({ ...call, span, isImpatient });
  expect(userMessages.decodeAll(encoded)).toMatchObject([{ span, isImpatient }]);
});

test("a call's last optional field survives encoding even if the earlier ones are unset", () => {
  const marked = { span: undefined, isImpatient: false, isForOnStop: true };
  expect(userMessages.decodeAll(userMessages.encode({ ...call, ...marked }))).toMatchObject([marked]);
});

test("a call without the newer optional fields is encoded as in earlier versions", () => {
  const encoded = userMessages.encode({ ...call, span: undefined, isImpatient: false });
  expect(Buffer.from(encoded).toString("hex")).toBe("995b010203c401c0c0c0c0c0");
});

// Nodes of different versions share a cluster during an upgrade, so these codes must never change.
test.each([
  [0, "noSuchProcess"],
  [1, "mailboxFull"],
  [2, "threw"],
  [3, "notHolder"],
  [4, "circle"],
])('wire error code %i keeps its meaning across versions (call failure cause "%s")', (code, cause) => {
  // A MessagePack array of the message type, the call number, the cause and three unset fields.
  const encoded = Uint8Array.of(0x96, 93, 2, code, 0xc0, 0xc0, 0xc0);
  expect(userMessages.decodeAll(encoded)).toMatchObject([{ kind: "failure", call: 2, cause }]);
});
