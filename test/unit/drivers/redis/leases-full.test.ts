import { expect, test } from "vitest";
import { NoQuorumError } from "../../../../src/kernel/errors/errors.ts";
import { ScriptedQuorum } from "../../lease/quorum/scripted-quorum.ts";

const FULL = { kind: "full", reason: "OOM used memory > 'maxmemory'" } as const;

test("a name registration times out with the Redis error when most Redis servers are out of memory", () => {
  const script = new ScriptedQuorum();
  script.step({
    kind: "acquire",
    command: 1,
    name: "x",
    value: new Uint8Array(),
    wait: false,
    timeoutMs: 500,
  });
  for (const server of [0, 1]) script.vote(server, FULL);
  expect(script.effectsOf("refused")).toEqual([]);
  script.advance(501);
  const [refused] = script.effectsOf("refused");
  if (refused?.refusal.kind !== "noQuorum") throw new Error("it is refused for want of a majority");
  expect(new NoQuorumError("register()", 3, refused.refusal).message).toBe(
    "register() failed. Not enough lease servers are available: 1 of 3 (2 needed). 2 answered with an error: OOM used memory > 'maxmemory'.",
  );
});

test("a registration error quotes the Redis servers' own error message", () => {
  const script = new ScriptedQuorum();
  script.advance(20_000);
  for (const server of [0, 1, 2])
    script.reply(server, "renew", { kind: "failed", message: "MISCONF cannot save" });
  const quorum = script.machine.quorum({ monotonicMs: script.nowMs, wallMs: script.nowMs });
  expect(new NoQuorumError("lookup()", 3, quorum).message).toBe(
    "lookup() failed. Not enough lease servers are available: 0 of 3 (2 needed). 3 answered with an error: MISCONF cannot save.",
  );
});

test("a name is granted by the other Redis servers when one is out of memory", () => {
  const script = new ScriptedQuorum();
  script.acquire("x");
  script.vote(0, FULL);
  for (const server of [1, 2]) script.grant(server, 50);
  expect(script.effectsOf("granted")).toHaveLength(1);
});
