import { expect, test } from "vitest";
import { LeaseScenario } from "../scenario.ts";

const NAMES = Array.from({ length: 10 }, (_, index) => `job:${index}`);

test.each([
  ["polls", 90],
  ["waits", 400],
  ["polls", 400],
])("a rolling restart loses no name while a rival %s, at a round trip of %i ms", (how, roundTripMs) => {
  const scenario = new LeaseScenario();
  const [holder, rival] = [scenario.node(0), scenario.node(1)];
  const { ttlMs } = scenario.settings;
  for (const name of NAMES) scenario.take(holder, name);
  const compete = (name: string) =>
    scenario.acquire(rival, name, { wait: how === "waits", timeoutMs: 600_000 });
  const names = new Map(NAMES.map((name) => [compete(name).command, name]));
  const record = scenario.onSideEffect;
  scenario.onSideEffect = (node, effect) => {
    record?.(node, effect);
    const name = effect.kind === "refused" ? names.get(effect.command) : undefined;
    if (name !== undefined) scenario.clock.after(0, () => void names.set(compete(name).command, name));
  };
  for (const restarted of scenario.servers.keys()) {
    // The rival is next to the restarted server, and reaches it first.
    for (const server of scenario.servers.keys()) {
      scenario.linkBetween(holder, server).extraDelayMs = roundTripMs / 2;
      scenario.linkBetween(rival, server).extraDelayMs = server === restarted ? 0 : roundTripMs / 2;
    }
    scenario.cutLink(holder, restarted);
    scenario.restartServer(restarted, "lost");
    scenario.advanceTimeBy(1.5 * ttlMs);
    scenario.healLink(holder, restarted);
    scenario.advanceTimeBy(ttlMs, () => holder.stateMachine.quorum(holder.now()).reached === 3);
  }
  scenario.advanceTimeBy(ttlMs);
  expect(scenario.lost(holder)).toEqual([]);
});

/** Node 0 holds `x`, but has never reached server 0. */
function withSpareVote(): LeaseScenario {
  const scenario = new LeaseScenario();
  for (const node of scenario.nodes)
    for (const server of [1, 2]) scenario.linkBetween(node, server).extraDelayMs = 20;
  scenario.cutLink(scenario.node(0), 0);
  scenario.take(scenario.node(0), "x");
  return scenario;
}

test("a waiter does not keep taking a vote that the holder lacks", () => {
  const scenario = withSpareVote();
  scenario.acquire(scenario.node(1), "x", { wait: true });
  scenario.advanceTimeBy(2_000);
  expect(scenario.sent(scenario.node(1), "acquire")).toBeLessThan(20);
});

test("a reservation for the holder does not keep waking a waiter on its node", () => {
  const scenario = withSpareVote();
  const holder = scenario.node(0);
  scenario.acquire(scenario.node(1), "x");
  scenario.healLink(holder, 0);
  scenario.advanceTimeBy(100);
  scenario.acquire(holder, "x", { wait: true });
  scenario.advanceTimeBy(2_000);
  expect(scenario.sent(holder, "acquire")).toBeLessThan(25);
});
