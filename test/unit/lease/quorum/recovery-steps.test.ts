import { describe, expect, test } from "vitest";
import type { Guarded, LeaseReply } from "../../../../src/lease/requests.ts";
import { DEFAULT_LEASE_SETTINGS, leaseTimes } from "../../../../src/lease/settings.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";
import {
  acquire,
  FAILED,
  guarded,
  lookup,
  quorum,
  refusals,
  SERVERS,
  SOON_MS,
  unanswered,
} from "./scripted-replies.ts";

const { ttlMs } = DEFAULT_LEASE_SETTINGS;
const { guardMs, requestMs } = leaseTimes(DEFAULT_LEASE_SETTINGS);
const UNUSED = guarded({ waitMs: 5_000, upMs: ttlMs + 1 });
/** The reply of a server that lost its data so long ago that no node relies on it. */
const OVERDUE = guarded({ ageMs: 3 * guardMs });

/** Returns a node whose first servers give these replies to `open`. The others open a session. */
function opening(servers: number, ...replies: Guarded[]): ScriptedQuorum {
  const script = new ScriptedQuorum(servers, false);
  for (let server = replies.length; server < servers; server += 1) script.keep(server);
  for (const [server, reply] of replies.entries()) script.reply(server, "open", reply);
  return script;
}

describe("lease servers that were never used", () => {
  test("a client initializes all servers with the same minimum fencing token", () => {
    const script = opening(3, ...SERVERS.map((server) => ({ ...UNUSED, guard: `g${server}` })));
    expect(SERVERS.flatMap((server) => script.open(server, "recover")).map(({ request }) => request)).toEqual(
      SERVERS.map((server) => ({
        kind: "recover",
        guard: `g${server}`,
        floor: 1_000 * script.nowMs,
        first: true,
      })),
    );
  });

  test.each<[string, Partial<Guarded>]>([
    ["has been up for only one TTL", { upMs: ttlMs }],
    ["has data", { empty: false }],
    ["does not ask for a minimum fencing token", { needsFloor: false }],
    ["has zero uptime but reports its startup delay as over", { upMs: 0, waitMs: 0 }],
  ])("a client initializes none of the servers if one of them %s", (_label, difference) => {
    expect(unanswered(opening(3, { ...UNUSED, ...difference }, UNUSED, UNUSED), "recover")).toEqual([
      0, 0, 0,
    ]);
  });

  test("a client does not initialize a seemingly new server that it has used before", () => {
    const script = new ScriptedQuorum(1);
    script.step(lookup());
    script.reply(0, "read", UNUSED);
    expect(script.open(0, "recover")).toEqual([]);
  });

  test.each([
    ["is repeated if the server has not restarted", "g", 1],
    ["is not repeated after the server has restarted", "another", 0],
  ])("a failed initialization of a lease server %s", (_label, guard, repeats) => {
    const script = opening(3, UNUSED, UNUSED, UNUSED);
    script.reply(0, "recover", FAILED);
    script.advance(Math.ceil(requestMs));
    for (const server of [1, 2]) script.keep(server);
    script.reply(0, "open", { ...UNUSED, guard });
    expect(script.open(0, "recover")).toMatchObject(new Array(repeats).fill({ request: { first: true } }));
    expect(script.effectsOf("warning")).toEqual([]);
  });
});

describe("a wiped lease server", () => {
  test.each<[string, Partial<Guarded>, number]>([
    ["fetches the other servers' highest fencing token once the wipe is old enough", {}, 1],
    [
      "does not fetch the other servers' fencing tokens while the wipe is recent",
      { ageMs: 3 * guardMs - 1 },
      0,
    ],
    [
      "does not fetch the other servers' fencing tokens during the wiped server's recovery delay",
      { waitMs: 1 },
      0,
    ],
    [
      "does not fetch the other servers' fencing tokens unless the wiped server asks for one",
      { needsFloor: false },
      0,
    ],
  ])("a client %s", (_label, difference, queries) => {
    expect(unanswered(opening(3, { ...OVERDUE, ...difference }), "status")).toEqual([0, queries, queries]);
  });

  test("the server is sent the highest fencing token as soon as enough other servers report theirs", () => {
    const script = opening(5, OVERDUE);
    const recoveries = [70, 90, 80, 99].map((maxToken, index) => {
      script.reply(index + 1, "status", { kind: "ready", maxToken });
      return script.open(0, "recover").length;
    });
    expect(recoveries).toEqual([0, 0, 1, 1]);
    expect(script.open(0, "recover")).toMatchObject([{ request: { guard: "g", floor: 90, first: false } }]);
  });

  test("the server is sent no fencing token if only one of two other servers reports its own", () => {
    const script = opening(3, OVERDUE);
    script.reply(1, "status", FAILED);
    script.reply(2, "status", { kind: "ready", maxToken: 70 });
    expect(script.open(0, "recover")).toEqual([]);
  });

  test("a node limits how often it asks the other servers for their highest fencing token", () => {
    const script = new ScriptedQuorum();
    for (const command of [1, 2, 3]) script.step(lookup(60_000, command));
    const queries = [0, Math.floor(requestMs / 2), 1].map((ms) => {
      script.advance(ms);
      script.reply(0, "read", OVERDUE);
      return script.open(1, "status").length;
    });
    expect(queries).toEqual([1, 1, 2]);
  });

  test.each([
    ["opens a session as soon as a server has recovered", { kind: "ready", maxToken: 1 }, 1],
    ["does not open a session right after its request to recover the server fails", FAILED, 0],
  ] as const)("a lease client %s", (_label, reply, opens) => {
    const script = opening(1, { ...OVERDUE, empty: false });
    expect(script.open(0, "recover")).toMatchObject([
      { request: { floor: 1_000 * script.nowMs, first: false } },
    ]);
    script.reply(0, "recover", reply);
    script.advance(1);
    expect(script.open(0, "open")).toHaveLength(opens);
  });

  test.each([
    ["is not reset by a repeated status reply", "g", guardMs - 2_000],
    ["starts over when the server begins another recovery", "another", guardMs],
  ])("a client's countdown of the server's recovery delay %s", (_label, guard, keptOutMs) => {
    const script = opening(3, guarded());
    script.advance(2_000);
    script.reply(0, "open", guarded({ guard }));
    expect(quorum(script)).toMatchObject({ keptOut: 1, keptOutMs });
  });
});

describe("a majority of lease servers that needs a token floor", () => {
  function queried(...replies: LeaseReply[]): ScriptedQuorum {
    const script = new ScriptedQuorum(5, false);
    for (const server of [1, 2]) script.reply(server, "open", guarded());
    script.reply(0, "open", OVERDUE);
    for (const [index, reply] of replies.entries()) script.reply(index + 1, "status", reply);
    return script;
  }
  const ready = { kind: "ready", maxToken: 1 } as const;

  test.each([1, 2 ** 52])("the floor is the higher of the clock and token %i", (maxToken) => {
    const script = queried(guarded(), guarded(), { ...ready, maxToken }, ready);
    const floor = Math.max(maxToken, 1_000 * script.nowMs);
    expect(script.open(0, "recover")).toMatchObject([{ request: { floor, first: false } }]);
    expect(unanswered(script, "recover").slice(1, 3)).toEqual([0, 0]);
  });

  test.each<[string, LeaseReply]>([
    ["fails", FAILED],
    ["has other settings", { kind: "misconfigured", theirs: "other" }],
    ["has restarted again", guarded({ guard: "another" })],
    ["has only stalled", guarded({ needsFloor: false, waitMs: 1 })],
  ])("no floor is sent if a server %s", (_label, reply) => {
    expect(queried(reply, guarded(), ready, ready).open(0, "recover")).toEqual([]);
  });
});

test("a client opens a session as soon as a lease server's announced pause in granting ends", () => {
  const script = opening(1, guarded({ needsFloor: false, empty: false, waitMs: 300 }));
  expect(quorum(script)).toMatchObject({ keptOut: 1, keptOutMs: 300 });
  script.advance(300);
  expect(script.open(0)).toEqual([]);
  script.advance(1);
  expect(script.open(0, "open")).toHaveLength(1);
});

test.each([
  ["fails early if the pause would last until the request's timeout", 5_000, 2 * requestMs],
  ["keeps waiting if the pause is announced to end before the request's timeout", 5_001, 5_001],
  ["fails soon after the pause outlasts its announced end", 60_000, 5_000 + requestMs],
])("a lease request to a paused server %s", (_label, timeoutMs, refusedAfterMs) => {
  const script = new ScriptedQuorum(1, false);
  script.step(acquire({ timeoutMs }));
  let passedMs = 0;
  for (; refusals(script).length === 0; passedMs += SOON_MS) {
    const reply = guarded({ needsFloor: false, waitMs: Math.max(0, 5_000 - passedMs) });
    if (script.open(0, "open").length > 0) script.reply(0, "open", reply);
    script.advance(SOON_MS);
  }
  expect(refusals(script)).toMatchObject([{ kind: "noQuorum", reached: 0, keptOut: 1 }]);
  expect(passedMs).toBe(Math.ceil(refusedAfterMs / SOON_MS) * SOON_MS);
});

describe("the data loss warning", () => {
  const withData = guarded({ empty: false });

  test.each<[string, number, Guarded[], number[]]>([
    ["two of three servers are wiped", 3, [guarded(), guarded()], SERVERS],
    ["all servers restart with old data", 3, [withData, withData, withData], SERVERS],
  ])("a node warns once per lease server if %s", (_label, servers, replies, warned) => {
    const message = expect.stringContaining("2 of 3 lease servers may have lost their data");
    expect(opening(servers, ...replies).effectsOf("warning")).toEqual(
      warned.map((server) => ({ kind: "warning", server, message })),
    );
  });

  test.each<[string, number, Guarded[]]>([
    ["a minority of servers is wiped", 5, [guarded(), guarded()]],
    ["all servers are new", 3, [guarded(), guarded(), guarded()]],
    ["the only server restarts", 1, [withData]],
    ["one of three servers is wiped and another only paused", 3, [guarded({ needsFloor: false }), guarded()]],
  ])("a node does not warn of lost lease data if %s", (_label, servers, replies) => {
    expect(opening(servers, ...replies).effectsOf("warning")).toEqual([]);
  });
});

describe.each([
  ["have run for long", UNUSED],
  ["have just ended their guard period", guarded({ ageMs: guardMs })],
])("while another node initializes servers that %s", (_label, unused) => {
  test.each(["first", "last"])("a node soon asks again if its session opens %s", (order) => {
    const script = new ScriptedQuorum(3, false);
    if (order === "first") script.keep(2);
    for (const server of [0, 1]) script.reply(server, "open", unused);
    if (order === "last") script.keep(2);
    script.advance(SOON_MS);
    expect(unanswered(script, "open")).toEqual([1, 1, 0]);
    expect(script.effectsOf("warning")).toEqual([]);
  });

  test("a node warns of lost data only if they stay empty", () => {
    const script = opening(3, unused, unused);
    script.advance(Math.ceil(requestMs));
    expect(script.effectsOf("warning")).toEqual([]);
    script.reply(0, "open", unused);
    expect(script.effectsOf("warning")).toHaveLength(3);
  });
});

describe("a lease server counts as reached only after a renewal", () => {
  test.each([1, 3])("if it has reconnected, as one of %i", (servers) => {
    const script = new ScriptedQuorum(servers);
    script.step({ kind: "disconnected", server: 0 });
    script.step({ kind: "connected", server: 0 });
    expect(quorum(script).reached).toBe(servers - 1);
    script.keep(0);
    expect(quorum(script).reached).toBe(servers);
  });

  test("if a request has failed during its guard period", () => {
    const script = new ScriptedQuorum();
    for (const command of [1, 2]) script.step(lookup(60_000, command));
    script.reply(0, "read", guarded());
    script.reply(0, "read", FAILED);
    expect(quorum(script).reached).toBe(2);
  });
});

test("a node waits out a longer guard period than its own, even if the server's clock jumps ahead", () => {
  const script = opening(3, guarded({ waitMs: 3 * guardMs }));
  script.advance(requestMs);
  script.reply(0, "open", guarded());
  expect(quorum(script).keptOutMs).toBeCloseTo(3 * guardMs - requestMs);
});
