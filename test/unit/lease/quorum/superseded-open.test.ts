import { expect, test } from "vitest";
import { MemoryLeaseServer } from "../../../../src/lease/memory/server.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../../src/lease/settings.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";

/** Sets up one node and one new server. Requests and replies are delivered only when the test says so. */
function setUp() {
  const script = new ScriptedQuorum(1, false);
  const now = () => script.nowMs;
  const server = new MemoryLeaseServer({ settings: DEFAULT_LEASE_SETTINGS, now, startedMs: -60_000 });
  const sessions = new Set<string>();
  let executed = 0;
  /** Executes the requests sent so far, and returns a function that delivers their replies. */
  const execute = () => {
    const sent = script.effectsOf("send").slice(executed);
    executed += sent.length;
    const replies = sent.map(({ id, request }) => {
      const reply = server.execute(request, "configuration");
      if (request.kind === "open" && reply.kind === "kept") sessions.add(request.session);
      if (request.kind === "close" && reply.kind === "closed") sessions.delete(request.session);
      return { id, reply };
    });
    return () => {
      for (const each of replies) {
        script.step({ kind: "reply", server: 0, ...each });
        script.advance(1);
      }
    };
  };
  const roundTrips = (count: number) => {
    for (let trip = 0; trip < count; trip += 1) execute()();
  };
  return { execute, roundTrips, script, sessions };
}

test("a client that initializes a new lease server twice ends up with only one session", () => {
  const { roundTrips, script, sessions } = setUp();
  // Both `open` requests are refused. Each refusal causes a `recover`, and each of those causes an `open`.
  script.advance(1_700);
  roundTrips(5);
  expect(script.effectsOf("send").filter(({ request }) => request.kind === "recover").length).toBeGreaterThan(
    1,
  );
  expect(sessions.size).toBe(1);
});

test.each(["late", "lost with its connection"])(
  "a client does not open a duplicate lease session when the server's reply is %s",
  (fate) => {
    const { execute, roundTrips, script, sessions } = setUp();
    roundTrips(2);
    const deliver = execute();
    expect(sessions.size).toBe(1);
    if (fate === "late") {
      script.advance(1_700);
      deliver();
    } else {
      script.step({ kind: "disconnected", server: 0 });
      script.step({ kind: "connected", server: 0 });
    }
    roundTrips(2);
    expect(sessions.size).toBe(1);
    expect(script.machine.quorum({ monotonicMs: script.nowMs, wallMs: script.nowMs }).reached).toBe(1);
  },
);

test("a node sends no close request for a lease session that the server refused to open", () => {
  const { roundTrips, script } = setUp();
  roundTrips(3);
  expect(script.effectsOf("send").map(({ request }) => request.kind)).toEqual(["open", "recover", "open"]);
});
