import { expect, test } from "vitest";
import { MalformedError } from "../../../src/kernel/errors/malformed.ts";
import type { Pid } from "../../../src/kernel/ids.ts";
import { pack } from "../../../src/kernel/values/msgpack.ts";
import { USER_MESSAGES, type UserMessage, userMessages } from "../../../src/wire/message-wire.ts";
import { defineMessages } from "../../../src/wire/schema.ts";

const withoutFastPath = defineMessages(USER_MESSAGES);
const pid = "one@0my5e08uzll4ta2zl/1" as Pid;
const payload = Uint8Array.of(1, 2);
const call = {
  kind: "call",
  ...{ to: 7, call: 8, timeoutMs: 9, payload, sentAtMs: 1.5, isImpatient: false, isForOnStop: false },
  ...{ from: undefined, holding: undefined, route: undefined, chain: undefined, span: undefined },
} as const;

test.each<[string, UserMessage]>([
  ["a reply", { kind: "reply", call: 8, payload }],
  ["a plain call", call],
  ["a call without a send time", { ...call, sentAtMs: undefined }],
  ["a call with a sender", { ...call, from: pid }],
  ["a call to a lease-backed name", { ...call, holding: { scope: "default", name: "billing" } }],
  [
    "a call that lists its chain of callers",
    { ...call, chain: { callers: [{ pid, message: 1 }], isCertain: true } },
  ],
  ["a traced call", { ...call, span: `00-${"a".repeat(32)}-${"b".repeat(16)}-01` }],
  ["a call that may be aborted", { ...call, isImpatient: true }],
  ["a call from an onStop hook", { ...call, isForOnStop: true }],
  ["a call on a route", { ...call, route: { route: 5, wasHeld: true } }],
  ["an impatient call on a route", { ...call, route: { route: 5, wasHeld: true }, isImpatient: true }],
])("the optimised and generic encoders produce the same bytes for a message: %s", (_, message) => {
  const bytes = userMessages.encode(message);
  expect(bytes).toEqual(withoutFastPath.encode(message));
  expect(userMessages.decodeAll(bytes)).toEqual([message]);
});

test("the optimised decoder for calls and replies refuses a wrong value in any field", () => {
  for (const wire of [
    [91, 7, 8, 9, payload, null, null, 1.5, null],
    [92, 8, payload],
  ])
    for (let index = 1; index < wire.length; index += 1)
      expect(() => userMessages.decodeAll(pack(wire.with(index, false as never)))).toThrow(MalformedError);
});
