import { describe, expect, test } from "vitest";
import { NameHistory } from "../support/clusters/name-history.ts";
import type { Note } from "../support/worker/fenced-resource-client.ts";

type ClientNote = readonly [client: number, note: Note];

function violations(notes: readonly ClientNote[]): readonly string[] {
  const record = new NameHistory();
  for (const [client, note] of notes) record.add("x", client, note);
  return [...record.violations()];
}

function asks(id: number, atMs: number): Note {
  return { kind: "asks", id, pid: `pid ${id}`, atMs };
}

function granted(id: number, token: number, atMs: number): Note {
  return { kind: "granted", id, token, atMs };
}

function held(token: number, fromMs: number, by: "isHeld" | "signal" = "isHeld"): Note {
  return { kind: "held", by, token, fromMs, toMs: fromMs + 0.1 };
}

/** A valid history: token 10 is held from 2 to 8 ms and released by 9. Token 11 is requested at 3 ms and granted at 10. */
const GOOD: readonly ClientNote[] = [
  [1, asks(1, 1)],
  [1, granted(1, 10, 2)],
  [1, held(10, 2)],
  [2, asks(2, 3)],
  [3, { kind: "found", pid: "pid 1", token: 10, fromMs: 4, toMs: 5 }],
  [1, held(10, 8)],
  [1, { kind: "releases", token: 10, atMs: 8.5 }],
  [1, { kind: "released", token: 10, atMs: 9 }],
  [2, granted(2, 11, 10)],
  [2, held(11, 10.1)],
];

describe("lease history checker", () => {
  test("lease history checker accepts one holder after another and counts the acquisitions", () => {
    expect(violations(GOOD)).toEqual([]);
    const record = new NameHistory();
    for (const [client, note] of GOOD) record.add("x", client, note);
    expect([record.acquisitions, record.takeovers]).toEqual([2, 0]);
  });

  test.each<[string, readonly ClientNote[], RegExp]>([
    [
      "a holder that overlaps with its successor",
      [[1, held(10, 10.5)]],
      /10 was held \(isHeld\) 0.3 ms after 11 was/,
    ],
    ["a lease signal that aborts too late", [[1, held(10, 10.5, "signal")]], /10 was held \(signal\)/],
    [
      "a decreasing fencing token",
      [
        [3, asks(3, 11)],
        [3, granted(3, 9, 12)],
        [3, held(9, 12)],
      ],
      /9 was held/,
    ],
    [
      "a fencing token granted twice",
      [
        [3, asks(3, 11)],
        [3, granted(3, 11, 12)],
      ],
      /11 was granted twice/,
    ],
    [
      "a lease signal that aborts while the lease is still held",
      [[2, { kind: "aborted", token: 11, isHeld: true, atMs: 11 }]],
      /11 was aborted while it was held/,
    ],
    [
      "a fencing token that is refused while its lease is still held",
      [[2, { kind: "refused", token: 11, isHeld: true, atMs: 11 }]],
      /11 was refused while it was held/,
    ],
    ["a lookup that misses the current holder", [[3, { kind: "free", fromMs: 6, toMs: 7 }]], /none of/],
    [
      "a lookup that returns a former holder",
      [[3, { kind: "found", pid: "pid 1", token: 10, fromMs: 9.5, toMs: 12 }]],
      /none of/,
    ],
    [
      "a lookup that returns a process that never registered",
      [[3, { kind: "found", pid: "nobody", token: 12, fromMs: 11, toMs: 12 }]],
      /none of/,
    ],
    [
      "a refused registration that reports a former holder as the current one",
      [
        [3, asks(3, 9.5)],
        [3, { kind: "taken", id: 3, by: "pid 1", atMs: 12 }],
      ],
      /none of/,
    ],
  ])("lease history checker detects a violation: %s", (_what, more, expected) => {
    const found = violations([...GOOD, ...more]);
    expect(found).toEqual(expect.arrayContaining([expect.stringMatching(expected)]));
  });

  test("lease history checker allows that a timed-out request may have acquired the lease", () => {
    const found: Note = { kind: "found", pid: "pid 3", token: 12, fromMs: 13, toMs: 14 };
    const before: readonly ClientNote[] = [
      ...GOOD,
      [2, { kind: "releases", token: 11, atMs: 11 }],
      [2, { kind: "released", token: 11, atMs: 12 }],
    ];
    expect(violations([...before, [1, found]])).toHaveLength(1);
    expect(violations([...before, [3, asks(3, 12)], [1, found]])).toEqual([]);
    const failed: Note = { kind: "failed", id: 3, code: "TIMEOUT", atMs: 12.5 };
    expect(violations([...before, [3, asks(3, 12)], [3, failed], [1, found]])).toEqual([]);
    const taken: Note = { kind: "taken", id: 4, by: "pid 3", atMs: 16 };
    expect(violations([...before, [3, asks(3, 12)], [3, failed], [4, asks(4, 15)], [4, taken]])).toEqual([]);
  });

  test("lease history checker lets a lookup see a new holder before that holder is told", () => {
    const before: readonly ClientNote[] = [
      ...GOOD,
      [2, { kind: "releases", token: 11, atMs: 11 }],
      [2, { kind: "released", token: 11, atMs: 12 }],
      [3, asks(3, 12)],
      [1, { kind: "found", pid: "pid 3", token: 12, fromMs: 13, toMs: 14 }],
      [4, asks(4, 15)],
      [4, { kind: "taken", id: 4, by: "pid 3", atMs: 16 }],
      [1, { kind: "found", pid: "pid 3", token: 12, fromMs: 17, toMs: 18 }],
    ];
    expect(violations([...before, [3, granted(3, 12, 19)]])).toEqual([]);
    // The history is also valid if the holder was killed before it learned of the grant.
    expect(violations(before)).toEqual([]);
    expect(violations([...before, [1, { kind: "free", fromMs: 15, toMs: 16 }]])).toHaveLength(1);
  });

  test("lease history checker counts a change of holder without a release as a takeover", () => {
    const record = new NameHistory();
    const lost = GOOD.filter(([, { kind }]) => kind !== "releases" && kind !== "released");
    for (const [client, note] of lost) record.add("x", client, note);
    expect([...record.violations()]).toEqual([]);
    expect([record.acquisitions, record.takeovers]).toEqual([2, 1]);
  });

  test("lease history checker lets a lookup name a client still acquiring the lease, even if it later fails", () => {
    const refused: readonly ClientNote[] = [
      [3, asks(3, 9.1)],
      [4, { kind: "found", pid: "pid 3", token: 10.5, fromMs: 9.2, toMs: 9.8 }],
      [3, { kind: "taken", id: 3, by: "pid 2", atMs: 11 }],
    ];
    expect(violations([...GOOD, ...refused])).toEqual([]);
    expect(violations([...GOOD, ...refused.slice(1, 2)])).toEqual([expect.stringContaining("none of")]);
  });
});
