import { describe, expect, test } from "vitest";
import { ITEMS_PER_REQUEST, POLL_MS } from "../../../../src/lease/limits.ts";
import { type LeaseReply, makeSessionId, ownerOf } from "../../../../src/lease/requests.ts";
import { DEFAULT_LEASE_SETTINGS, leaseTimes } from "../../../../src/lease/settings.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";
import {
  acquire,
  FAILED,
  held,
  lookup,
  OTHER_RIVAL,
  RIVAL,
  read,
  refusals,
  SERVERS,
  SOON_MS,
  unanswered,
} from "./scripted-replies.ts";

const { lifeMs, renewEveryMs, requestMs } = leaseTimes(DEFAULT_LEASE_SETTINGS);
const STORED: LeaseReply = { kind: "confirmed", items: [{ kind: "stored" }] };
const RELEASED: LeaseReply = { kind: "released", items: [{ next: undefined }] };

function acquiring(options?: Parameters<typeof acquire>[0], servers = 3): ScriptedQuorum {
  const script = new ScriptedQuorum(servers);
  script.step(acquire(options));
  return script;
}

function claimsOf(script: ScriptedQuorum) {
  return script.effectsOf("granted").map(({ claim, name }) => ({ claim, name }));
}

describe("differing fencing tokens", () => {
  function confirming(): ScriptedQuorum {
    const script = acquiring();
    script.grant(0, 6);
    script.grant(1, 5);
    return script;
  }

  test("a lease is granted only after a majority has stored the highest token", () => {
    const script = confirming();
    expect(unanswered(script, "confirm")).toEqual([1, 1, 0]);
    expect(script.open(1, "confirm")).toMatchObject([{ request: { items: [{ name: "x", token: 6 }] } }]);
    script.reply(0, "confirm", STORED);
    script.grant(2, 6);
    expect(script.effectsOf("granted")).toEqual([]);
    script.reply(1, "confirm", STORED);
    expect(script.effectsOf("granted")).toMatchObject([{ command: 1, name: "x", token: 6 }]);
  });

  test.each<[string, LeaseReply]>([
    ["has lost its grant", { kind: "confirmed", items: [{ kind: "lost" }] }],
    ["fails", FAILED],
  ])(
    "a client abandons its lease attempt if a server asked to store the highest token %s",
    (_label, reply) => {
      const script = confirming();
      script.reply(0, "confirm", reply);
      expect(unanswered(script, "release")).toEqual([1, 1, 1]);
      script.reply(1, "confirm", STORED);
      expect(script.effectsOf("granted")).toEqual([]);
    },
  );

  test("a cancelled lease request is not granted by late confirmations", () => {
    const script = confirming();
    script.step({ kind: "cancel", command: 1 });
    for (const server of [0, 1]) script.reply(server, "confirm", STORED);
    expect([script.effectsOf("granted"), refusals(script), script.machine.size]).toEqual([[], [], 0]);
  });
});

describe("a lease granted by a majority", () => {
  test.each<[string, LeaseReply, number]>([
    [
      "does not resend the lease to a slow server that also grants it",
      { kind: "acquired", items: [{ kind: "granted", token: 5 }] },
      0,
    ],
    [
      "asks a slow server that refused the lease to store it anyway",
      { kind: "acquired", items: [held(RIVAL)] },
      1,
    ],
    ["asks a slow server that returned an error to store the lease", FAILED, 1],
  ])("the new holder %s", (_label, reply, copies) => {
    const script = acquiring();
    for (const server of [0, 1]) script.grant(server, 5);
    expect(unanswered(script, "attach")).toEqual([0, 0, 0]);
    script.reply(2, "acquire", reply);
    expect(unanswered(script, "attach")).toEqual([0, 0, copies]);
  });

  test("if a remaining server fails to store the lease, the holder retries at the next renewal", () => {
    const value = Uint8Array.of(7);
    const script = acquiring({ value });
    script.vote(0, held(RIVAL));
    for (const server of [1, 2]) script.grant(server, 5);
    script.reply(0, "attach", FAILED);
    expect(unanswered(script, "attach")).toEqual([0, 0, 0]);
    script.advance(Math.ceil(renewEveryMs));
    script.keep(0);
    expect(script.open(0, "attach")).toMatchObject([
      { request: { items: [{ name: "x", token: 5, value }] } },
    ]);
  });

  test("cancelling a lease request after its grant keeps the lease", () => {
    const script = acquiring({ wait: true });
    for (const server of SERVERS) script.grant(server, 5);
    script.step({ kind: "cancel", command: 1 });
    expect([script.machine.size, unanswered(script, "release")]).toEqual([1, [0, 0, 0]]);
  });
});

describe("a lease request without a majority", () => {
  test("the request is refused at once if most servers report the same other holder", () => {
    const script = acquiring();
    for (const server of [0, 1]) script.vote(server, held(RIVAL));
    expect([refusals(script), script.effectsOf("ask")]).toEqual([[{ kind: "taken", vote: RIVAL }], []]);
    expect(unanswered(script, "release")).toEqual([0, 0, 1]);
  });

  test("the client releases its attempt even on a server that replied with an error", () => {
    const script = acquiring();
    script.reply(0, "acquire", FAILED);
    script.grant(1, 5);
    script.vote(2, held(RIVAL));
    expect(unanswered(script, "release")).toEqual([1, 1, 0]);
  });

  test("after a split vote, the client retries without asking its competitors whether they won", () => {
    const script = acquiring({ timeoutMs: 2 * SOON_MS });
    script.grant(0, 5);
    script.vote(1, held(RIVAL));
    script.vote(2, held(OTHER_RIVAL));
    script.advance(SOON_MS);
    expect([script.effectsOf("ask"), unanswered(script, "acquire").toSorted()]).toEqual([[], [0, 0, 1]]);
    script.advance(SOON_MS);
    expect(refusals(script)).toEqual([{ kind: "timeout" }]);
  });

  test("the request reports a timeout, not an unknown outcome, if a retry finds no holder", () => {
    const script = acquiring({ timeoutMs: 2_000 });
    script.vote(0, held(RIVAL));
    script.vote(1, held(OTHER_RIVAL));
    script.grant(2, 5);
    script.reply(2, "release", RELEASED);
    script.advance(Math.ceil(requestMs));
    script.advance(SOON_MS);
    for (const server of [0, 1, 2])
      script.vote(server, { kind: "reserved", next: RIVAL.session, leftMs: 1, ticket: undefined, ahead: 1 });
    script.advance(2_000);
    expect(refusals(script)).toEqual([{ kind: "timeout" }]);
  });

  test("if the possible holder is silent, a late vote can still show another holder's majority", () => {
    const script = acquiring();
    script.vote(0, held(RIVAL));
    for (const server of [1, 2]) script.vote(server, held(OTHER_RIVAL));
    script.advance(Math.ceil(requestMs));
    expect(refusals(script)).toEqual([{ kind: "taken", vote: OTHER_RIVAL }]);
  });

  test("if the possible holder is silent, the client asks the other possible holder", () => {
    const script = acquiring();
    script.vote(0, held(RIVAL));
    script.vote(1, held(OTHER_RIVAL));
    script.advance(Math.ceil(requestMs));
    expect(script.effectsOf("ask")).toMatchObject(
      [RIVAL, OTHER_RIVAL].map(({ session }) => ({ owner: ownerOf(session) })),
    );
  });

  test("retries for different names are spread over the lease servers", () => {
    const firstServers = Array.from({ length: 20 }, (_, index) => {
      const script = acquiring({ name: `name${index}` });
      script.grant(0, 5);
      script.vote(1, held(RIVAL));
      script.vote(2, held(OTHER_RIVAL));
      script.advance(SOON_MS);
      return unanswered(script, "acquire").indexOf(1);
    });
    expect(new Set(firstServers)).toEqual(new Set(SERVERS));
  });
});

describe("a waiter for a lease", () => {
  test("a waiter releases a grant from a minority of servers but keeps its place in the queue", () => {
    const script = acquiring({ wait: true });
    script.grant(0, 5);
    for (const server of [1, 2]) script.vote(server, held(RIVAL, 3));
    expect(script.open(0, "release")).toMatchObject([{ request: { items: [{ name: "x", leave: false }] } }]);
    script.advance(SOON_MS);
    expect(unanswered(script, "acquire")).toEqual([1, 1, 1]);
    expect(script.open(0, "acquire")).toMatchObject([{ request: { items: [{ ticket: 3 }] } }]);
  });

  test("a waiter that times out leaves the queue of every server", () => {
    const script = acquiring({ wait: true, timeoutMs: SOON_MS });
    for (const server of SERVERS) script.vote(server, held(RIVAL, 1));
    for (const server of SERVERS.filter((each) => script.open(each, "release").length > 0))
      script.reply(server, "release", RELEASED);
    script.advance(SOON_MS);
    for (const server of SERVERS)
      expect(script.open(server, "release")).toMatchObject([{ request: { items: [{ leave: true }] } }]);
  });

  test("a waiter that finds the queue full keeps polling", () => {
    const script = acquiring({ wait: true }, 1);
    script.vote(0, held(RIVAL));
    script.advance(POLL_MS.next - 1);
    expect(script.open(0, "acquire")).toEqual([]);
    script.advance(1);
    expect(script.open(0, "acquire")).toMatchObject([{ request: { items: [{ ticket: 0 }] } }]);
  });

  test("a waiter retries with its old queue number even if a server reports a lower one", () => {
    const script = acquiring({ wait: true }, 1);
    script.vote(0, held(RIVAL, 7));
    script.advance(POLL_MS.next);
    script.vote(0, held(RIVAL, 2));
    script.advance(SOON_MS);
    expect(script.open(0, "acquire")).toMatchObject([{ request: { items: [{ ticket: 7 }] } }]);
  });

  test("a node with many waiters polls less often", () => {
    const script = acquiring({ wait: true }, 1);
    const commands = Array.from({ length: POLL_MS.next + 99 }, (_, index) => index + 2);
    script.step({
      kind: "together",
      inputs: commands.map((command) => acquire({ command, name: `y${command}`, wait: true })),
    });
    script.vote(0, held(RIVAL, 1));
    script.step({ kind: "together", inputs: commands.map((command) => ({ kind: "cancel", command })) });
    script.effects.length = 0;
    script.advance(commands.length);
    expect(script.open(0, "acquire")).toEqual([]);
    script.advance(1);
    expect(script.open(0, "acquire")).toHaveLength(1);
  });

  test("a waiter is woken only for its own name, and only while it waits", () => {
    const script = acquiring({ wait: true }, 1);
    script.vote(0, held(RIVAL, 1));
    script.step({ kind: "yourTurn", name: "y" });
    script.step({ kind: "cancel", command: 1 });
    script.step({ kind: "yourTurn", name: "x" });
    script.advance(POLL_MS.next);
    expect(script.open(0, "acquire")).toEqual([]);
  });

  test("a release wakes a waiter on the same node without a message or a timer", () => {
    const script = acquiring({}, 1);
    script.grant(0, 5);
    script.step(acquire({ command: 2, wait: true }));
    script.vote(0, held(RIVAL, 1));
    script.step({ kind: "releaseAll", command: 3, claims: claimsOf(script) });
    expect(script.open(0, "release")).toMatchObject([{ request: { items: [{ name: "x", leave: true }] } }]);
    script.reply(0, "release", { kind: "released", items: [{ next: makeSessionId("n1", 1) }] });
    expect([script.effectsOf("passOn"), script.open(0, "acquire").length]).toEqual([[], 1]);
  });

  test("a waiter wakes the first node in the queue once, however many servers report that node", () => {
    const script = acquiring({ wait: true });
    for (const server of SERVERS)
      script.vote(server, {
        kind: "reserved",
        next: makeSessionId("first", server),
        leftMs: 9,
        ticket: 2,
        ahead: 1,
      });
    expect(script.effectsOf("passOn")).toEqual([{ kind: "passOn", owner: "first", name: "x" }]);
  });
});

test("a request to a lease server carries a limited number of names", () => {
  const script = new ScriptedQuorum(1);
  const inputs = Array.from({ length: ITEMS_PER_REQUEST + 1 }, (_, command) =>
    acquire({ command, name: `${command}` }),
  );
  script.step({ kind: "together", inputs });
  const sizes = script.open(0).map(({ request }) => request.kind === "acquire" && request.items.length);
  expect(sizes).toEqual([ITEMS_PER_REQUEST, 1]);
});

test("releasing several leases is confirmed only once a majority of servers has released each one", () => {
  const script = acquiring();
  for (const server of SERVERS) script.grant(server, 5);
  const inputs = Array.from({ length: ITEMS_PER_REQUEST }, (_, index) =>
    acquire({ command: index + 2, name: `${index}` }),
  );
  script.step({ kind: "together", inputs });
  for (const server of SERVERS)
    script.reply(server, "acquire", {
      kind: "acquired",
      items: inputs.map(() => ({ kind: "granted", token: 5 })),
    });
  script.step({
    kind: "releaseAll",
    command: 0,
    claims: [...claimsOf(script), { name: "unknown", claim: 1 }],
  });
  for (const server of [0, 1, 2, 0]) script.reply(server, "release", RELEASED);
  expect(script.effectsOf("released")).toEqual([]);
  script.reply(1, "release", RELEASED);
  expect(script.effectsOf("released")).toEqual([{ kind: "released", command: 0, confirmed: true }]);
});

test("releasing a lease that is not held completes at once, unconfirmed", () => {
  const script = new ScriptedQuorum();
  script.step({ kind: "releaseAll", command: 2, claims: [{ name: "x", claim: 1 }] });
  expect(script.effectsOf("released")).toEqual([{ kind: "released", command: 2, confirmed: false }]);
  expect(unanswered(script, "release")).toEqual([0, 0, 0]);
});

test.each<[string, (script: ScriptedQuorum) => void]>([
  [
    "a grant and its release",
    (script) => {
      script.step(acquire({ timeoutMs: 2_000 }));
      script.grant(0, 5);
      script.step({ kind: "releaseAll", command: 2, claims: claimsOf(script) });
      script.reply(0, "release", RELEASED);
    },
  ],
  [
    "a refusal",
    (script) => {
      script.step(acquire({ timeoutMs: 2_000 }));
      script.vote(0, held(RIVAL));
    },
  ],
  [
    "a lookup",
    (script) => {
      script.step(lookup(2_000));
      read(script, 0, RIVAL);
    },
  ],
  [
    "a cancelled wait for a quorum",
    (script) => {
      script.step({ kind: "disconnected", server: 0 });
      script.step(acquire());
      script.step({ kind: "cancel", command: 1 });
      script.advance(SOON_MS);
      script.step({ kind: "connected", server: 0 });
      script.keep(0);
    },
  ],
])("a lease client leaks no timer after %s", (_label, run) => {
  const script = new ScriptedQuorum(1);
  run(script);
  expect(script.machine.deadlineMs).toBe(script.nowMs + renewEveryMs);
});

test("a disconnected client reports its lease as lost when the lease expires", () => {
  const script = acquiring({}, 1);
  const expiresMs = script.nowMs + lifeMs;
  script.grant(0, 5);
  script.step({ kind: "disconnected", server: 0 });
  script.advance(4_000);
  expect(script.machine.deadlineMs).toBe(expiresMs);
  script.advance(expiresMs - script.nowMs);
  expect([script.effectsOf("lost").length, script.machine.deadlineMs]).toEqual([1, undefined]);
});

test.each([
  ["a lease request", acquire(), 2 * requestMs],
  ["a lease lookup", lookup(), 2 * requestMs],
  ["a lease waiter", acquire({ wait: true, timeoutMs: 4_000 }), 4_000],
])(
  "without a majority of servers, %s fails with a no-quorum error at its deadline",
  (_label, input, waitMs) => {
    const script = new ScriptedQuorum();
    for (const server of [1, 2]) script.step({ kind: "disconnected", server });
    script.step(input);
    script.advance(Math.ceil(waitMs) - 1);
    expect(refusals(script)).toEqual([]);
    script.advance(1);
    expect(refusals(script)).toEqual([{ kind: "noQuorum", reached: 1, needed: 2, keptOut: 0, keptOutMs: 0 }]);
    expect([script.open(0, "acquire"), script.open(0, "read")]).toEqual([[], []]);
  },
);
