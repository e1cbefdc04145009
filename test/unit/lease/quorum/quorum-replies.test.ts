import { describe, expect, test } from "vitest";
import { MAX_CONCURRENT_BALLOTS, MAX_TOKEN, POLL_MS } from "../../../../src/lease/limits.ts";
import { tallyOf } from "../../../../src/lease/quorum/tally.ts";
import type { LeaseInput } from "../../../../src/lease/quorum/types.ts";
import {
  type AcquireResult,
  makeSessionId,
  type SessionId,
  type Vote,
} from "../../../../src/lease/requests.ts";
import { DEFAULT_LEASE_SETTINGS, leaseTimes } from "../../../../src/lease/settings.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";

const { lifeMs, renewEveryMs, requestMs } = leaseTimes(DEFAULT_LEASE_SETTINGS);
const SERVERS = [0, 1, 2];
const RIVAL: Vote = { session: makeSessionId("rival", 1), claim: 1, token: 9, value: new Uint8Array() };
/** Longer than any backoff, and shorter than any polling interval. */
const SOON_MS = 100;

function held(
  vote: Vote,
  position: { ticket?: number; ahead?: number; leftMs?: number } = {},
): AcquireResult {
  return { kind: "held", vote, leftMs: 9_000, ticket: undefined, ahead: 0, ...position };
}

function acquire(command: number, name: string, wait = false, timeoutMs = 60_000): LeaseInput {
  return { kind: "acquire", command, name, value: new Uint8Array(), wait, timeoutMs };
}

/** Returns a scripted node that holds "x" with the votes of all servers. */
function holding() {
  const script = new ScriptedQuorum();
  script.acquire("x");
  for (const server of SERVERS) script.grant(server, 50);
  return { script, claim: script.effectsOf("granted")[0]?.claim ?? 0 };
}

function now({ nowMs }: ScriptedQuorum) {
  return { monotonicMs: nowMs, wallMs: nowMs };
}

function read(script: ScriptedQuorum, server: number, vote?: Vote): void {
  const item =
    vote === undefined ? ({ kind: "none" } as const) : ({ kind: "vote", vote, leftMs: 1 } as const);
  script.reply(server, "read", { kind: "read", items: [item] });
}

function refusals(script: ScriptedQuorum) {
  return script.effectsOf("refused").map(({ refusal }) => refusal);
}

describe("a held lease", () => {
  test("a lease counts as held only until its server sessions expire", () => {
    const { script, claim } = holding();
    const holds = (query: object) =>
      script.machine.holds({ name: "x", claim, token: 50, ...query }, now(script));
    expect([{}, { claim: claim + 1 }, { token: 49 }, { name: "y" }].map(holds)).toEqual([
      true,
      false,
      false,
      false,
    ]);
    expect([script.machine.allHeldForMs, script.machine.size]).toEqual([lifeMs, 1]);
    script.nowMs += lifeMs - 1;
    expect(holds({})).toBe(true);
    script.nowMs += 1;
    expect(holds({})).toBe(false);
    script.advance(0);
    expect(script.effectsOf("lost")).toEqual([{ kind: "lost", name: "x", claim, token: 50 }]);
    expect(script.machine.allHeldForMs).toBe(Number.POSITIVE_INFINITY);
  });

  test("releasing a lease completes once a majority of servers has confirmed it", () => {
    const { script, claim } = holding();
    script.step({ kind: "releaseAll", command: 2, claims: [{ name: "x", claim }] });
    const answers = SERVERS.map((server) => {
      script.reply(server, "release", { kind: "released", items: [{ next: undefined }] });
      return script.effectsOf("released").length;
    });
    script.advance(requestMs);
    expect(answers).toEqual([0, 1, 1]);
    expect(script.effectsOf("released")).toEqual([{ kind: "released", command: 2, confirmed: true }]);
  });

  test("releasing a lease completes without confirmation if the servers answer too late", () => {
    const { script, claim } = holding();
    script.step({ kind: "releaseAll", command: 2, claims: [{ name: "x", claim: claim + 1 }] });
    expect(script.machine.size).toBe(1);
    script.step({ kind: "releaseAll", command: 3, claims: [{ name: "x", claim }] });
    expect(script.machine.size).toBe(0);
    script.advance(requestMs);
    for (const server of SERVERS)
      script.reply(server, "release", { kind: "released", items: [{ next: undefined }] });
    expect(script.effectsOf("released")).toMatchObject([
      { command: 2, confirmed: false },
      { command: 3, confirmed: false },
    ]);
  });

  test.each([
    [
      "the next waiter as soon as a majority of servers names the same one",
      { next: ["p", "p", "p"], notified: [[], ["p"], ["p"]] },
    ],
    [
      "waiters after a majority of replies and after the last, if servers disagree on who is next",
      { next: ["p", "q", "p"], notified: [[], ["p", "q"], ["p", "q", "p", "q"]] },
    ],
  ])("releasing a lease notifies %s", (_label, { next, notified }) => {
    const { script, claim } = holding();
    script.step({ kind: "releaseAll", command: 2, claims: [{ name: "x", claim }] });
    const seen = next.map((owner, server) => {
      script.reply(server, "release", {
        kind: "released",
        items: [{ next: makeSessionId(owner, server) }],
      });
      return script.effectsOf("passOn").map((effect) => effect.owner);
    });
    expect(seen).toEqual(notified);
  });
});

describe("no clear majority of lease servers", () => {
  /** One server reports the vote, one has none, and one is silent. */
  function lookUp(script: ScriptedQuorum, vote: Vote): void {
    script.step({ kind: "lookup", command: 2, name: "x", timeoutMs: 60_000 });
    read(script, 0, vote);
    read(script, 1);
    script.advance(requestMs);
  }

  test.each([
    ["finds itself without asking other nodes", {}, 1],
    ["ignores a server record with an old fencing token", { token: 49 }, 0],
    ["ignores a server record from another acquisition", { claim: 999 }, 0],
  ])("a node looking up a lease that it holds %s", (_label, difference, found) => {
    const { script, claim } = holding();
    lookUp(script, { ...RIVAL, session: makeSessionId("n1", 1), claim, token: 50, ...difference });
    expect([script.effectsOf("ask").length, script.effectsOf("found").length]).toEqual([0, found]);
  });

  test("a lease holder's confirmation is ignored after the lookup is cancelled", () => {
    const script = new ScriptedQuorum();
    lookUp(script, RIVAL);
    const question = script.effectsOf("ask")[0]?.question ?? 0;
    expect(script.effectsOf("ask")).toMatchObject([{ owner: "rival", name: "x", claim: 1, token: 9 }]);
    script.step({ kind: "cancel", command: 2 });
    for (let copy = 0; copy < 2; copy += 1) script.step({ kind: "answer", question, holds: true });
    expect(script.effectsOf("found")).toEqual([]);
  });

  test.each([
    ["is refused if the reported holder confirms that it has the lease", true, "taken"],
    ["times out if the reported holder denies having the lease", false, "timeout"],
    ["ends with an unknown outcome if the reported holder does not answer", undefined, "indeterminate"],
  ])("a lease request %s", (_label, holds, kind) => {
    const script = new ScriptedQuorum();
    script.step(acquire(1, "x", false, 1));
    script.vote(0, held(RIVAL));
    script.vote(1, { kind: "reserved", next: RIVAL.session, leftMs: 1, ticket: undefined, ahead: 0 });
    const question = script.effectsOf("ask")[0]?.question ?? 0;
    if (holds !== undefined) script.step({ kind: "answer", question, holds });
    script.grant(2, 10);
    script.advance(1);
    expect(refusals(script)).toMatchObject([{ kind }]);
  });

  test("a name counts as free only if two consecutive reads of the lease servers agree", () => {
    const script = new ScriptedQuorum();
    script.step({ kind: "lookup", command: 2, name: "x", timeoutMs: 60_000 });
    const found = [0, 1].map(() => {
      for (const server of [0, 1]) read(script, server);
      return script.effectsOf("found").length;
    });
    expect(found).toEqual([0, 1]);
  });

  test("lease grants form a majority only if owner, request and fencing token match", () => {
    const votesWith = (other: Partial<Vote>) => tallyOf([RIVAL, { ...RIVAL, ...other }]).votes;
    const sessions: SessionId[] = [makeSessionId("rival", 2), makeSessionId("other", 1)];
    expect([...sessions.map((session) => ({ session })), { claim: 2 }, { token: 10 }].map(votesWith)).toEqual(
      [2, 1, 1, 1],
    );
  });
});

describe("a client waiting for a lease", () => {
  function waiting(...results: AcquireResult[]): ScriptedQuorum {
    const script = new ScriptedQuorum(results.length);
    script.acquire("x", true);
    for (const [server, result] of results.entries()) script.vote(server, result);
    return script;
  }

  test.each([
    ["after the shortest polling delay if it is first in the queue", { ahead: 0 }, POLL_MS.next],
    [
      "after a longer delay if others are ahead of it in the queue",
      { ahead: 2 },
      POLL_MS.next + 2 * POLL_MS.perPlace,
    ],
    [
      "at least once per renewal interval, however long the queue is",
      { ahead: 100 },
      Math.ceil(renewEveryMs),
    ],
    ["as soon as the holder's lease expires", { leftMs: 200 }, 201],
  ])("the client retries %s", (_label, position, afterMs) => {
    const script = waiting(held(RIVAL, { ticket: 4, ...position }));
    script.advance(afterMs - 1);
    expect(script.open(0, "acquire")).toEqual([]);
    script.advance(1);
    expect(script.open(0, "acquire")).toMatchObject([{ request: { items: [{ ticket: 4 }] } }]);
  });

  test("the client synchronizes its queue position across all servers", () => {
    const script = waiting(
      held(RIVAL, { ticket: 7 }),
      held(RIVAL, { ticket: 2 }),
      held(RIVAL, { ticket: 2 }),
    );
    script.advance(SOON_MS);
    expect(script.open(1, "acquire")).toMatchObject([{ request: { items: [{ ticket: 7 }] } }]);
  });

  test("a client that finds the lease reserved for another waiter wakes that waiter", () => {
    const script = waiting({ kind: "reserved", next: RIVAL.session, leftMs: 250, ticket: 2, ahead: 1 });
    expect(script.effectsOf("passOn")).toEqual([{ kind: "passOn", owner: "rival", name: "x" }]);
  });

  test("a lease waiter does not miss a wake-up that arrives while its request is in flight", () => {
    const script = waiting(held(RIVAL, { ticket: 1 }));
    for (let turn = 0; turn < 2; turn += 1) script.step({ kind: "yourTurn", name: "x" });
    script.vote(0, held(RIVAL, { ticket: 1 }));
    script.advance(SOON_MS);
    script.vote(0, held(RIVAL, { ticket: 1 }));
    script.advance(SOON_MS);
    expect(script.open(0, "acquire")).toEqual([]);
  });

  test("cancelled lease requests do not slow down a client's polling for another lease", () => {
    const script = new ScriptedQuorum(1);
    for (let command = 2; command < 2 * POLL_MS.next; command += 1)
      script.step({ kind: "together", inputs: [acquire(command, "y", true), { kind: "cancel", command }] });
    while (script.open(0, "release").length > 0) script.reply(0, "release", { kind: "released", items: [] });
    script.acquire("x", true);
    script.vote(0, held(RIVAL, { ticket: 1 }));
    script.advance(POLL_MS.next);
    expect(script.open(0, "acquire")).toHaveLength(1);
  });
});

test("a name registration fails when no higher fencing token is available", () => {
  const script = new ScriptedQuorum();
  script.acquire("x");
  script.grant(0, 50);
  for (const server of [1, 2]) script.vote(server, { kind: "exhausted" });
  expect(refusals(script)).toEqual([{ kind: "exhausted" }]);
  expect(SERVERS.map((server) => script.open(server, "release").length)).toEqual([1, 0, 0]);
});

test("a proposed fencing token exceeds every token seen, but never the maximum", () => {
  const script = new ScriptedQuorum(1);
  const proposalAfter = (token: number) => {
    script.acquire("x");
    script.vote(0, held({ ...RIVAL, token }));
    script.acquire("y");
    const request = script.open(0, "acquire")[0]?.request;
    script.vote(0, held(RIVAL));
    return request?.kind === "acquire" ? request.items[0]?.proposal : undefined;
  };
  expect([2 ** 50, MAX_TOKEN + 1, MAX_TOKEN].map(proposalAfter)).toEqual([
    2 ** 50 + 1,
    2 ** 50 + 1,
    MAX_TOKEN,
  ]);
});

test("a lease server with mismatched settings causes one warning and a descriptive error", () => {
  const script = new ScriptedQuorum(1);
  script.step(acquire(1, "x", false, 2 * SOON_MS));
  for (let attempt = 0; attempt < 2; attempt += 1) {
    script.reply(0, "acquire", { kind: "misconfigured", theirs: "ttl 5" });
    script.advance(SOON_MS);
  }
  expect(script.effectsOf("warning")).toMatchObject([
    { server: 0, message: expect.stringContaining("ttl 5") },
  ]);
  expect(refusals(script)).toMatchObject([
    { kind: "noQuorum", refusing: { servers: 1, reason: expect.stringContaining("different settings") } },
  ]);
});

test("lease commands issued at the same moment are batched into one request", () => {
  const script = new ScriptedQuorum(1);
  script.step({ kind: "together", inputs: [acquire(1, "x"), acquire(2, "y")] });
  expect(script.open(0, "acquire")).toMatchObject([{ request: { items: [{ name: "x" }, { name: "y" }] } }]);
});

test("a lease server's reply from before a disconnect is ignored", () => {
  const script = new ScriptedQuorum(1);
  script.acquire("x");
  script.step({ kind: "disconnected", server: 0 });
  script.grant(0, 50);
  expect(script.effectsOf("granted")).toEqual([]);
});

test("a closed lease client ends its server sessions and does nothing more", () => {
  const { script } = holding();
  script.effects.length = 0;
  script.step({ kind: "close" });
  script.acquire("y");
  script.advance(2 * lifeMs);
  expect(script.effects).toMatchObject(SERVERS.map((server) => ({ server, request: { kind: "close" } })));
  expect(script.machine.deadlineMs).toBeUndefined();
});

test.each<[string, (script: ScriptedQuorum, token: number) => void]>([
  [
    "a grant",
    (script, token) => {
      script.acquire("x");
      script.grant(0, token);
    },
  ],
  [
    "a lookup",
    (script, token) => {
      script.step({ kind: "lookup", command: 1, name: "x", timeoutMs: 1 });
      read(script, 0, { ...RIVAL, token });
    },
  ],
  [
    "a renewal",
    (script, maxToken) => {
      script.advance(Math.ceil(renewEveryMs));
      script.reply(0, "renew", { kind: "kept", serverMs: script.nowMs, maxToken });
    },
  ],
])("a client proposes a fencing token higher than any it has seen (seen in %s)", (_where, show) => {
  const script = new ScriptedQuorum(1);
  show(script, 2 ** 50);
  script.step(acquire(2, "y"));
  expect(script.open(0, "acquire")).toMatchObject([{ request: { items: [{ proposal: 2 ** 50 + 1 }] } }]);
});

test.each(["waiting for its next poll", "waiting for a concurrency slot"])(
  "a request %s is sent first once its lease is released",
  (state) => {
    const script = new ScriptedQuorum(1);
    const others = Array.from({ length: MAX_CONCURRENT_BALLOTS + 1 }, (_, index) =>
      acquire(2 + index, `${index}`, true),
    );
    script.acquire("x", true);
    script.vote(0, held(RIVAL, { ticket: 1 }));
    script.step({ kind: "together", inputs: others });
    if (state !== "waiting for its next poll") script.advance(POLL_MS.next);
    script.step({ kind: "yourTurn", name: "x" });
    script.step({ kind: "cancel", command: 2 });
    expect(script.open(0, "acquire").at(-1)).toMatchObject({ request: { items: [{ name: "x" }] } });
  },
);

test("a server's late vote for a released lease does not count for the next acquisition", () => {
  const script = new ScriptedQuorum();
  script.acquire("x");
  for (const server of [0, 1]) script.grant(server, 50);
  script.step({
    kind: "releaseAll",
    command: 2,
    claims: [{ name: "x", claim: script.effectsOf("granted")[0]?.claim ?? 0 }],
  });
  script.step(acquire(3, "x"));
  for (const server of [0, 1]) script.grant(server, 51);
  script.grant(2, 50);
  script.advance(Math.ceil(renewEveryMs));
  script.reply(0, "renew", { kind: "noSession" });
  expect(script.effectsOf("lost")).toMatchObject([{ token: 51 }]);
});

test("after a disconnect, a client checks again whether a lease server has never been used", () => {
  const script = new ScriptedQuorum(3, false);
  const unused = {
    kind: "guarded",
    guard: "g",
    waitMs: 5_000,
    needsFloor: true,
    empty: true,
    upMs: 60_000,
    ageMs: 0,
  } as const;
  script.reply(0, "open", unused);
  script.step({ kind: "disconnected", server: 0 });
  for (const server of [1, 2]) script.reply(server, "open", unused);
  expect(script.open(1, "recover")).toEqual([]);
  script.step({ kind: "connected", server: 0 });
  script.reply(0, "open", unused);
  expect(script.open(1, "recover")).toHaveLength(1);
});
