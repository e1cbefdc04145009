import { expect, test } from "vitest";
import { exportLines } from "../../../../../src/features/objects/states/export.ts";
import { TOO_LARGE } from "../../../../../src/features/objects/states/host-link.ts";
import { importLines } from "../../../../../src/features/objects/states/import.ts";
import type { ChangeResult } from "../../../../../src/features/objects/states/protocol.ts";
import type { StateLines } from "../../../../../src/features/objects/states/types.ts";
import type { Key, ObjectRecord } from "../../../../../src/features/objects/store.ts";
import { CallFailedError, TimeoutError } from "../../../../../src/kernel/errors/errors.ts";
import { realClock } from "../../../../../src/kernel/time/real-clock.ts";
import { failureOf } from "../cluster.ts";
import { collect, MIB, pidOf, settle } from "./states-fakes.ts";

const keysUpTo = (count: number): string[] => Array.from({ length: count }, (_, key) => `${key}`);
/** An export looks only at the length of a state. */
const recordOf = (length: number) => ({ version: 1, state: { length } }) as ObjectRecord;
const fail = (key: Key) => Promise.reject(new CallFailedError(pidOf("a"), new Error("bad."), `${key}`));

async function runExport(count: number, parts: Partial<Parameters<typeof exportLines>[0]>) {
  const lines: string[] = [];
  const job = {
    signal: undefined,
    page: async () => ({ keys: keysUpTo(count) }),
    read: async () => recordOf(1),
    format: async (key: Key) => `${key}`,
    ...parts,
  };
  const error = await collect(exportLines(job), lines).then(
    () => undefined,
    (error: Error) => error,
  );
  return { error, lines };
}

test.each([
  ["doubles its number of concurrent state reads, up to 32", -1, [1, 2, 4, 8, 16, 32, 32]],
  ["reads fewer states at once after a large one", 1, [1, 2, 3, 6]],
])("an export %s", async (_label, largeKey, widths) => {
  const expected = widths.flatMap((width) => Array(width).fill(width === 1 ? undefined : (32 * MIB) / width));
  const limits: unknown[] = [];
  const { lines } = await runExport(expected.length, {
    read: async (key, maxBytes) => {
      limits.push(maxBytes);
      return recordOf(Number(key) === largeKey ? 7 * MIB : 1);
    },
  });
  expect([limits, lines]).toEqual([expected, keysUpTo(expected.length)]);
});

test.each([
  ["is too large", async (): Promise<typeof TOO_LARGE> => TOO_LARGE],
  ["times out", () => Promise.reject(new TimeoutError("Reading", 1))],
])(
  "an export retries a state's read alone if it %s in a batch of concurrent reads",
  async (_label, first) => {
    const read = async (key: Key, maxBytes?: number) =>
      key === "1" && maxBytes !== undefined ? first() : recordOf(1);
    expect(await runExport(3, { read })).toEqual({ lines: ["0", "1", "2"] });
  },
);

test.each([
  ["a state read times out with no other read running", new TimeoutError("Reading", 1), "0"],
  ["a state read fails with an error that is not from the store", new Error("host lost"), "1"],
])("an export stops if %s", async (_label, error, failing) => {
  const read = async (key: Key) => (key === failing ? Promise.reject(error) : recordOf(1));
  expect(await runExport(3, { read })).toEqual({ error, lines: keysUpTo(Number(failing)) });
});

test("an export follows all pages, and skips objects that were deleted meanwhile", async () => {
  const pages = [{ keys: ["a"], next: "1" }, { keys: [], next: "2" }, { keys: ["deleted", "b"] }];
  const result = await runExport(0, {
    page: async (after) => pages[Number(after ?? 0)] ?? { keys: [] },
    read: async (key) => (key === "deleted" ? undefined : recordOf(1)),
  });
  expect(result).toEqual({ lines: ["a", "b"] });
});

test.each<[string, Parameters<typeof runExport>[1], string]>([
  ["listed", { page: async () => ({ keys: ["1"], unreadable: ["No key."] }) }, "No key."],
  ["read", { read: async (key) => (key === "0" ? fail(key) : recordOf(1)) }, "0 failed: bad."],
  [
    "formatted",
    { format: async (key) => (key === "0" ? Promise.reject(new Error("bad.")) : "1") },
    'Key "0": bad.',
  ],
])(
  "if one state cannot be %s, an export yields the other states and then fails",
  async (_label, parts, reason) => {
    const { error, lines } = await runExport(2, parts);
    expect([lines, error?.message]).toEqual([
      ["1"],
      `The export is incomplete: 1 state could not be read. ${reason}`,
    ]);
  },
);

test("an export continues past up to 20 unreadable states, then fails as incomplete", async () => {
  const failing = (count: number) =>
    runExport(32, { read: async (key) => (Number(key) < count ? fail(key) : recordOf(1)) });
  const { error, lines } = await failing(20);
  const reasons = keysUpTo(5).map((key) => `${key} failed: bad.`);
  expect(error?.message).toBe(`The export is incomplete: 20 states could not be read. ${reasons.join(" ")}`);
  expect(lines).toHaveLength(12);
  expect(await failing(21)).toMatchObject({
    error: { code: "CALL_FAILED", message: "20 failed: bad." },
    lines: [],
  });
});

test("an export that is aborted while it formats a state fails with the abort reason, not as incomplete", async () => {
  const error = new Error("enough");
  const result = await runExport(2, {
    signal: AbortSignal.abort(error),
    format: () => Promise.reject(error),
  });
  expect(result.error).toBe(error);
});

const linesOf = (keys: readonly Key[], state: unknown = 1) =>
  keys.map((key) => `${JSON.stringify({ key, state })}\n`);

/** Starts an import whose saves wait until the test settles them. */
function startImport(lines: StateLines, parts: Partial<Parameters<typeof importLines>[1]> = {}) {
  const saves: { key: Key; resolve(result: ChangeResult): void; reject(error: unknown): void }[] = [];
  const progress: string[] = [];
  const outcome = failureOf(
    importLines(lines, {
      ...{ type: "cart", anyType: false, isStored: true, version: 1, inputBytes: 100 * MIB },
      clock: { ...realClock, endOfTurn: (run) => run() },
      onProgress: (count, total) => progress.push(`${count}/${total}`),
      save: (key) => new Promise((resolve, reject) => saves.push({ key, resolve, reject })),
      ...parts,
    }),
  );
  return { outcome, progress, saves };
}

test("an import counts imported, unchanged and skipped states, and reports progress while validating and saving", async () => {
  const { outcome, progress, saves } = startImport(Buffer.from(linesOf(keysUpTo(3)).join("")));
  await settle();
  for (const [index, result] of (["skipped", "changed", "unchanged"] as const).entries())
    saves[index]?.resolve(result);
  expect(await outcome).toEqual({ resolved: { imported: 1, unchanged: 1, skipped: 1 } });
  expect(progress).toEqual(["1/undefined", "2/undefined", "3/undefined", "1/3", "2/3", "3/3"]);
});

test("an import saves at most 64 states at once", async () => {
  const { saves } = startImport(linesOf(keysUpTo(66)));
  await settle();
  expect(saves).toHaveLength(64);
  saves[5]?.resolve("changed");
  await settle();
  expect(saves).toHaveLength(65);
});

test("an import starts no further save while 16 MiB are in flight", async () => {
  const events: string[] = [];
  let release = (): void => undefined;
  const released = new Promise<void>((resolve) => {
    release = resolve;
  });
  // With its two headers, each of these states takes exactly 8 MiB.
  const lines = [...linesOf(["a", "b"], "x".repeat(8 * MIB - 11)), ...linesOf(["c"])];
  const save = async (key: Key, { state }: ObjectRecord): Promise<ChangeResult> => {
    events.push(`${key} ${state.length >> 20}`);
    if (key === "b") setImmediate(() => events.push("release") && release());
    return released.then(() => "changed");
  };
  await startImport(lines, { save }).outcome;
  expect(events).toEqual(["a 8", "b 8", "release", "c 0"]);
});

test("an import never saves two states with the same key concurrently", async () => {
  const { saves } = startImport(linesOf([["a"], "a", ["a"]]));
  await settle();
  expect(saves.map(({ key }) => key)).toEqual([["a"], "a"]);
  saves[0]?.resolve("changed");
  await settle();
  expect(saves).toHaveLength(3);
});

test("an import stops at its first failed line, but waits for the saves in progress", async () => {
  const { outcome, saves } = startImport(["\n", ...linesOf(["a", "b", "c", "b", "d"])]);
  await settle();
  for (const index of [1, 0]) {
    saves[index]?.reject(new TimeoutError(`Save ${index}`, 1));
    await settle();
  }
  saves[2]?.resolve("changed");
  expect(await outcome).toMatchObject({
    message:
      "Save 1 timed out after 1 ms. The import stopped at line 3, after 1 of 5 states. It is safe to repeat.",
  });
  expect(saves).toHaveLength(3);
});

test.each([
  ["the caller's abort reason", new TimeoutError("Own work", 1), true],
  ["an error that is not Rollcall's", new Error("own"), false],
])("a failed import leaves the message of %s unchanged", async (_label, error, isReason) => {
  const { message } = error;
  const controller = new AbortController();
  const { outcome, saves } = startImport(linesOf(["a"]), { signal: controller.signal });
  await settle();
  if (isReason) controller.abort(error);
  saves[0]?.reject(error);
  expect(await outcome).toMatchObject({ message });
});

test("an aborted import stops reading its input, and closes it", async () => {
  const controller = new AbortController();
  const events: string[] = [];
  async function* input() {
    try {
      for (const line of linesOf(keysUpTo(3))) {
        if (events.push("read") === 2) controller.abort("enough");
        yield line;
      }
    } finally {
      events.push("closed");
    }
  }
  expect(await startImport(input(), { signal: controller.signal }).outcome).toBe("enough");
  expect(events).toEqual(["read", "read", "closed"]);
});

test("an import that is aborted during validation validates no further line, and saves nothing", async () => {
  const controller = new AbortController();
  const counts: number[] = [];
  const onProgress = (count: number) => counts.push(count) && controller.abort("enough");
  const { outcome, saves } = startImport(linesOf(keysUpTo(3)), { signal: controller.signal, onProgress });
  expect([await outcome, counts, saves]).toEqual(["enough", [1], []]);
});
