import { expect, test } from "vitest";
import { encodeState, packState } from "../../../../../src/features/objects/host/activation/record.ts";
import { shardOf } from "../../../../../src/features/objects/shards.ts";
import { formatCursor, parseCursor } from "../../../../../src/features/objects/states/cursor.ts";
import type { StateRequest } from "../../../../../src/features/objects/states/protocol.ts";
import type { States } from "../../../../../src/features/objects/states/types.ts";
import type { Key } from "../../../../../src/features/objects/store.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { collect, done, hostOf, MIB, nodeOf, pidOf, scriptStates } from "./states-fakes.ts";

type ListRequest = Extract<StateRequest, { kind: "list" }>;

const RECORD = { version: 2, alarmMs: 0, state: packState(encodeState(7).bytes, undefined).bytes };
const stored = () => [hostOf("a")];
const storeless = () => [hostOf("a", { isStored: false })];

test.each([1, 2, 3, 4, 7, 12])(
  "a listing with page size %i returns each in-memory object once, and fills every page but the last",
  async (limit) => {
    const sizes: Record<number, number> = { 0: 1, 1: 2, 2: 5, 3: 1, 5: 2, 1023: 2 };
    const keysOf = (shard: number) =>
      Array.from({ length: sizes[shard] ?? 0 }, (_, index) => `${shard}.${index}`);
    const { states } = scriptStates(storeless(), (request) => {
      const { query, shard = -1 } = request as ListRequest;
      const rest = keysOf(shard).slice(Number(query.after ?? 0));
      const next = rest.length > query.limit ? `${Number(query.after ?? 0) + query.limit}` : undefined;
      return done({ keys: rest.slice(0, query.limit), next });
    });
    const pages: (readonly Key[])[] = [];
    let after: string | undefined;
    do {
      const page = await states.list({ after, limit });
      pages.push(page.keys);
      after = page.next;
    } while (after !== undefined);
    expect(pages.flat()).toEqual(Object.keys(sizes).map(Number).flatMap(keysOf));
    expect(pages.map(({ length }) => length)).toEqual([
      ...Array(Math.floor(13 / limit)).fill(limit),
      ...(limit > 1 ? [13 % limit] : []),
    ]);
  },
);

test("a listing of in-memory objects asks each shard's owner, for up to 64 shards at once", async () => {
  const owners: number[] = [];
  const { asked, shells, states } = scriptStates(
    storeless(),
    () => pause(shells.clock, 1).then(() => done({ keys: [] })),
    (shard) => (owners.push(shard) > 0 ? pidOf("a") : undefined),
  );
  expect(await shells.until(states.list())).toStrictEqual({ keys: [] });
  const widths = Array.from({ length: 8 }, (_, ms) => asked.filter(({ atMs }) => atMs === ms).length);
  expect(widths).toEqual([1, 2, 4, 8, 16, 32, 64, 64]);
  expect(owners).toEqual(Array.from({ length: 1_024 }, (_, shard) => shard));
});

test("a page of stored keys is returned after a second even if it is not full", async () => {
  const { asked, shells, states } = scriptStates(stored(), async (_request, _host, index) => {
    await pause(shells.clock, 500);
    return done({
      keys: [`k${index}`],
      next: `after,\n${index}`,
      unreadable: index === 0 ? ["damaged"] : [],
    });
  });
  const page = await shells.until(states.list({ prefix: "k" }));
  expect(page).toStrictEqual({ keys: ["k0", "k1"], next: expect.any(String), unreadable: ["damaged"] });
  await shells.until(states.list({ after: page.next, limit: 1 }));
  expect(asked.map(({ request }) => (request as ListRequest).query)).toEqual([
    { prefix: "k", limit: 100 },
    { prefix: "k", limit: 99, after: "after,\n0" },
    { prefix: "", limit: 1, after: "after,\n1" },
  ]);
});

test.each<[string, (states: States) => Promise<unknown>]>([
  ["limit", (states) => states.list({ limit: 0 })],
  ["limit", (states) => states.list({ limit: 1_001 })],
  ["prefix", (states) => states.list({ prefix: 1 as never })],
  ["prefix", (states) => states.list({ prefix: "\ud800" })],
  ["after", (states) => states.list({ after: 1 as never })],
  ["after", (states) => states.list({ after: formatCursor({ shard: 1 }) })],
  ["key", (states) => states.get("")],
  ["key", (states) => states.delete([])],
  ["key", (states) => collect(states.export({ key: "" }))],
  ["prefix", (states) => collect(states.export({ key: "k", prefix: "k" }))],
  ["prefix", (states) => collect(states.export({ prefix: 1 as never }))],
  ["overwrite", (states) => states.import("", { overwrite: "yes" as never })],
  ["anyType", (states) => states.import("", { anyType: 1 as never })],
  ["inputBytes", (states) => states.import("", { inputBytes: 0.5 })],
  ["onProgress", (states) => states.import("", { onProgress: 1 as never })],
  ["lines", (states) => states.import({} as never)],
  ["lines", (states) => states.import([{ key: "k" }] as never)],
  ["lines", (states) => states.import([new DataView(new ArrayBuffer(1))] as never)],
  ["line 1", (states) => states.import('{"key":"k","state":1,"type":"other"}')],
])(
  "the API for object states rejects invalid input for '%s' before contacting any node (example %#)",
  async (path, run) => {
    const { asked, outcomeOf, states } = scriptStates(stored());
    expect(await outcomeOf(run(states))).toMatchObject({
      code: "INVALID_ARGUMENT",
      path: expect.stringContaining(path),
    });
    expect(asked).toEqual([]);
  },
);

test("deleting a state fails at once if no node hosts the type", async () => {
  const { outcomeOf, states } = scriptStates([]);
  expect(await outcomeOf(states.delete("k"))).toMatchObject({ code: "NOT_HOSTED" });
});

test("a state is shown and exported with its key, version and alarm", async () => {
  const shards: number[] = [];
  const { states } = scriptStates(
    storeless(),
    (request) => done("key" in request && request.key !== "missing" ? RECORD : undefined),
    (shard) => (shards.push(shard) > 0 ? pidOf("a") : undefined),
  );
  expect(await states.get("k")).toStrictEqual({ key: "k", version: 2, alarmMs: 0, state: 7 });
  expect(await collect(states.export({ key: ["a", "b"] }))).toEqual([
    '{"key":["a","b"],"version":2,"alarmMs":0,"state":7,"type":"cart"}\n',
  ]);
  expect(await collect(states.export({ key: "missing" }))).toEqual([]);
  expect(shards).toEqual(["k", ["a", "b"], "missing"].map((key) => shardOf("cart", key)));
});

test("a state export requests keys in pages of 1,000, filtered by the given prefix", async () => {
  const { asked, states } = scriptStates(stored(), () => done({ keys: [] }));
  await collect(states.export({ prefix: "p" }));
  expect(asked).toMatchObject([{ timeoutMs: 30_000, request: { query: { prefix: "p", limit: 1_000 } } }]);
});

test.each([
  ["persistent", true],
  ["in-memory", false],
])("an export of %s objects reads an oversized state separately from the others", async (_kind, isStored) => {
  const { asked, shells, states } = scriptStates([hostOf("a", { isStored })], (request, _host, index) => {
    if (request.kind !== "read") return done({ keys: index === 0 ? ["a", "b", "c"] : [] });
    return request.key === "b" && request.maxBytes !== undefined ? { kind: "large" } : done(RECORD);
  });
  const lines = await shells.until(collect(states.export()));
  expect(lines.map((line) => JSON.parse(line).key)).toEqual(["a", "b", "c"]);
  expect(asked.map(({ request }) => request).filter(({ kind }) => kind === "read")).toEqual([
    { kind: "read", key: "a" },
    { kind: "read", key: "b", maxBytes: 16 * MIB },
    { kind: "read", key: "c", maxBytes: 16 * MIB },
    { kind: "read", key: "b" },
  ]);
});

test.each([
  ["warns if its input is empty", "", "changed", 1],
  ...["changed", "unchanged", "skipped"].map(
    (result) =>
      [
        `does not warn of empty input if its only state is reported as ${result}`,
        '{"key":"k","state":1}',
        result,
        0,
      ] as const,
  ),
] as const)("a state import %s", async (_claim, input, result, times) => {
  const { shells, states, warnings } = scriptStates(stored(), () => done(result));
  await shells.until(states.import(input));
  expect(warnings).toEqual(
    Array(times).fill([{ type: "cart" }, expect.stringContaining("The input is empty.")]),
  );
});

test("a state import honors its inputBytes and anyType options", async () => {
  const { outcomeOf, states } = scriptStates(stored(), () => ({ kind: "failed", reason: "Full." }));
  const line = '{"key":"k","state":1,"type":"other"}';
  expect(await outcomeOf(states.import(line, { inputBytes: line.length - 1 }))).toMatchObject({
    limit: "inputBytes",
  });
  expect(await outcomeOf(states.import(line, { anyType: true, inputBytes: line.length }))).toMatchObject({
    message: expect.stringContaining('Saving the state of cart("k") failed: Full.'),
  });
});

test("a pagination cursor keeps all its fields when it is encoded and parsed again", () => {
  const hosts = new Map([
    [pidOf("a"), 0],
    [pidOf("b"), undefined],
    [pidOf("c"), 12],
  ]);
  const position = { shard: 1_023, cursor: "a,=\né", mark: { node: nodeOf("a"), losses: 10, hosts } };
  expect(parseCursor(formatCursor(position), 1_024)).toStrictEqual(position);
  expect(parseCursor(formatCursor({ shard: 0 }), 1)).toStrictEqual({ shard: 0, cursor: undefined });
});

test.each([
  ["x0,", ""],
  ["0", ""],
  ["0,", "node,0"],
  ...["", ",", ",1x", ",0,pid,0", `,0,${pidOf("a")}`, `,0,${pidOf("a")},1x`].map((rest) => [
    "0,",
    nodeOf("a") + rest,
  ]),
])("a malformed pagination cursor is refused (example %#)", (...parts) => {
  const cursor = parts.map((part) => Buffer.from(part).toString("base64url")).join("=");
  expect(() => parseCursor(cursor, 1)).toThrow("`next` of the previous page");
});
