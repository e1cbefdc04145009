import { expect, test } from "vitest";
import { DEFAULT_LEASE_SETTINGS, leaseTimes } from "../../../../src/lease/settings.ts";
import { LeaseScenario } from "../scenario.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";

const { guardMs, requestMs } = leaseTimes(DEFAULT_LEASE_SETTINGS);

test("each round of requests to acquire a lease has its own timeout", () => {
  const script = new ScriptedQuorum();
  script.acquire("x");
  script.advance(0.9 * requestMs);
  script.grant(0, 5);
  script.grant(1, 6);
  script.advance(0.9 * requestMs);
  for (const server of [0, 1])
    script.reply(server, "confirm", { kind: "confirmed", items: [{ kind: "stored" }] });
  expect(script.effectsOf("granted")).toMatchObject([{ token: 6 }]);
});

test("a retried lease acquisition succeeds on high-latency servers", () => {
  const delayMs = 1_000;
  const world = new LeaseScenario({ settings: { ttlMs: 10_000 }, delayMs: [delayMs, delayMs + 10] });
  world.advanceTimeBy(3 * guardMs);
  const node = world.node(0);
  world.shouldDeliverRequest = (_node, _server, { request }) => request.kind !== "acquire";
  const asked = world.acquire(node, "x", { timeoutMs: 25_000 });
  world.advanceTimeBy(1.5 * delayMs);
  world.shouldDeliverRequest = () => true;
  world.granted(asked);
  expect(world.sent(node, "acquire")).toBeGreaterThan(3);
});

test("a slow reply from a lease server that has just recovered does not fail the lease request", () => {
  const roundTripMs = 1_000;
  const script = new ScriptedQuorum(1, false);
  const guardEndMs = script.nowMs + guardMs;
  script.acquire("x");
  while (script.open(0, "acquire").length === 0) {
    const sent = script.open(0);
    script.advance(roundTripMs);
    const waitMs = guardEndMs - script.nowMs;
    const kept = { kind: "kept", serverMs: script.nowMs, maxToken: 0 } as const;
    for (const { request } of sent) script.reply(0, request.kind, waitMs > 0 ? { ...kept, waitMs } : kept);
    expect(script.effectsOf("refused")).toEqual([]);
  }
  script.advance(2 * roundTripMs + 1);
  expect(script.effectsOf("refused")).toEqual([]);
});
