import { expect, test } from "vitest";
import {
  type Answers,
  failureOf,
  findAnswer,
  mayBeForgotten,
  type RememberedCall,
  readFailure,
  STARTED_MARKER,
  withAnswer,
} from "../../../../../../src/features/objects/host/activation/answers.ts";
import {
  asViewed,
  encodeState,
  isViewed,
  ownCopy,
  packState,
  unpackState,
} from "../../../../../../src/features/objects/host/activation/record.ts";
import { pack, unpack } from "../../../../../../src/kernel/values/msgpack.ts";
import { activate, callOf, recordOf, setTo } from "./activation-fakes.ts";

const NOW_MS = 100_000_000;
const DAY_MS = 86_400_000;
const callsIn = (answers: Answers) => unpack(answers as Buffer) as RememberedCall[];
const answersOf = (count: number, atMs: number | undefined, bytes = 1): Buffer =>
  Buffer.from(
    pack(
      Array.from({ length: count }, (_, index) => {
        const call = [`id ${index}`, new Uint8Array(bytes)];
        return atMs === undefined ? call : [...call, false, atMs, 0];
      }),
    ),
  );
const add = (answers: Answers, id: string, bytes = 1, maxBytes = 2 ** 20) =>
  withAnswer(answers, [id, new Uint8Array(bytes)], 9, maxBytes, NOW_MS);

test.each([
  ["keeps all calls of the last day", 95, NOW_MS - DAY_MS + 1, 96, 0],
  ["drops calls after a day, except for the last 64", 95, NOW_MS - DAY_MS, 64, NOW_MS - DAY_MS],
  ["is pruned only at every 32nd call", 96, 1, 97, 0],
  ["is pruned to 1,024 calls", 1_055, NOW_MS - 1, 1_024, NOW_MS - 1],
  ["keeps the last 64 calls that an earlier release stored", 95, undefined, 64, NOW_MS],
])("an object's deduplication log %s", (_label, count, atMs, kept, forgottenMs) => {
  const calls = callsIn(add(answersOf(count, atMs), "new"));
  expect([calls.length, calls[0]?.[4], calls.at(-1)?.[0]]).toEqual([kept, forgottenMs, "new"]);
});

test("a retry is a possible duplicate if first sent within 5 s after the newest forgotten call", () => {
  const answers = add(answersOf(95, 1_000), "new");
  expect([6_000, 6_001].map((sentMs) => mayBeForgotten(answers, sentMs, NOW_MS))).toEqual([true, false]);
  const others = [undefined, answersOf(96, 1_000), answersOf(63, undefined), answersOf(64, undefined)];
  expect(others.map((other) => mayBeForgotten(other, 0, NOW_MS))).toEqual([false, false, false, true]);
});

test.each([2, 20])(
  "caching a result replaces the entry with the same call id in a cache of %i results",
  (count) => {
    const calls = callsIn(add(answersOf(count, NOW_MS), "id 1", 3));
    expect([calls.length, calls.at(-1)?.[0], calls.at(-1)?.[1].length]).toEqual([count, "id 1", 3]);
  },
);

test("a cached call result is not found by a prefix of its call id", () => {
  const answers = add(undefined, "order 12");
  expect([findAnswer(answers, "order 12")?.[5], findAnswer(answers, "order 1")]).toEqual([9, undefined]);
});

test.each([
  ["keeps the newest results that fit in limits.answerBytes", 20, 100, 1_000, 10],
  ["holds more than 64 results only while they fit in 64 KiB", 95, 1_024 - 256, 2 ** 20, 85],
  ["keeps the last 64 results even if they exceed 64 KiB", 95, 2_000, 2 ** 20, 64],
])("an object's result cache %s", (_label, count, bytes, maxBytes, kept) => {
  const calls = callsIn(add(answersOf(count, NOW_MS, bytes), "new", bytes, maxBytes));
  expect(calls.map(([, { length }, isDropped]) => [length, isDropped])).toEqual([
    ...Array(count + 1 - kept).fill([0, true]),
    ...Array(kept).fill([bytes, false]),
  ]);
});

test("an unfinished call is not mistaken for one whose result was dropped", () => {
  expect(findAnswer(add(add(undefined, "begun", 0), "new", 100, 10), "begun")?.[2]).toBe(false);
});

test.each([
  ["after a save", true],
  ["without a save", false],
])("an error thrown %s is cached for retries with its fields but not its stack", (_, hasSaved) => {
  const thrown = Object.assign(new Error("sold out", { cause: new Error("inner cause") }), {
    code: "SOLD",
    left: 3,
  });
  const [id, bytes, isFlagged] = failureOf("1", thrown, hasSaved);
  const [error, saved] = readFailure(bytes);
  expect([id, isFlagged, saved]).toEqual(["1", true, hasSaved]);
  expect(error).toMatchObject({ message: "sold out", code: "SOLD", left: 3 });
  expect(Buffer.from(bytes).toString()).not.toMatch(/activation-answers|inner cause/);
});

test("a call whose cached error is unreadable is assumed to have saved changes", () => {
  expect(readFailure(Uint8Array.of(0x92))).toEqual([expect.any(Error), true]);
});

test.each<[string, RememberedCall, unknown]>([
  ["gets the cached result", ["1", encodeState("first").bytes], "first"],
  [
    "gets the cached error",
    failureOf("1", new Error("no"), false),
    { error: { message: "no" }, hasSaved: false },
  ],
  [
    "has an unknown outcome if the first attempt started but left no result",
    ["1", STARTED_MARKER],
    { outcome: "unknown", isFinal: true },
  ],
  [
    "fails if its result was dropped from the cache",
    ["1", STARTED_MARKER, true],
    { error: { limit: "answerBytes", allowed: 1_000 }, hasSaved: true },
  ],
])("a retried call does not run again, and %s", async (_label, known, reply) => {
  const { bytes } = packState(encodeState(1).bytes, withAnswer(undefined, known, undefined, 1_000, NOW_MS));
  const { call, queued } = await activate({}, { version: 1, state: bytes });
  expect([call(setTo(2), { id: "1" }), queued]).toMatchObject([[reply], []]);
});

test("a retry is refused if the object may have forgotten whether the call already ran", async () => {
  const { bytes } = packState(encodeState(1).bytes, answersOf(64, undefined));
  const { activation, call, reply } = await activate({}, { version: 1, state: bytes });
  expect(call(setTo(2), { id: "x", firstSentMs: 0 })).toEqual([{ outcome: "unknown", isFinal: true }]);
  const [first, again] = [callOf(setTo(3), { id: "x" }), callOf(setTo(4), { id: "x" })];
  for (const { turn } of [first, again]) activation.add(turn);
  expect([first.replies, again.replies]).toEqual([[], []]);
  await reply();
  expect([first.replies, again.replies]).toEqual([[3], [3]]);
});

test.each([0, 255, 256, 65_535, 65_536])("a stored record holds a state of %i bytes", (length) => {
  const answers = answersOf(1, NOW_MS);
  const parts = unpackState(packState(new Uint8Array(length), answers).bytes);
  expect([parts.state.length, parts.answers]).toEqual([length, answers]);
});

test("a copy of a stored record keeps its version and alarm, and allocates only the state's bytes", () => {
  const copy = ownCopy({ version: 2, alarmMs: 3, state: Uint8Array.of(1, 2, 3).subarray(1) });
  expect([copy, copy.state.buffer.byteLength]).toEqual([
    { version: 2, alarmMs: 3, state: Buffer.of(2, 3) },
    2,
  ]);
  expect([asViewed(recordOf(1)), recordOf(1), undefined].map(isViewed)).toEqual([true, false, false]);
});

test("a state that cannot be encoded is reported as invalid, not as too large", () => {
  expect(() => encodeState({ run() {} })).toThrow(
    expect.objectContaining({ code: "INVALID_ARGUMENT", path: expect.stringContaining("self.state") }),
  );
});
