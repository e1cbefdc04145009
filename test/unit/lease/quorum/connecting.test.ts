import { expect, test } from "vitest";
import type { LeaseInput } from "../../../../src/lease/quorum/types.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../../src/lease/settings.ts";
import { ScriptedQuorum } from "./scripted-quorum.ts";

/** How long a command waits for servers that cannot be reached. */
const WAIT_MS = DEFAULT_LEASE_SETTINGS.ttlMs / 3;
const STEP_MS = 10;

function report(
  script: ScriptedQuorum,
  kind: Extract<LeaseInput["kind"], `${string}onnect${string}`>,
  servers: number[],
) {
  for (const server of servers) script.step({ kind, server });
}

function run(script: ScriptedQuorum, ms: number): void {
  for (let passedMs = 0; passedMs <= ms; passedMs += STEP_MS) script.advance(STEP_MS);
}

/** Starts a registration while the node has no connections and is connecting to `servers`. */
function registerWhileConnecting(servers: number[]): ScriptedQuorum {
  const script = new ScriptedQuorum(3, false);
  report(script, "disconnected", [0, 1, 2]);
  run(script, WAIT_MS);
  report(script, "connecting", servers);
  script.acquire("x");
  return script;
}

test.each([0.9, 2])(
  "a name registration succeeds even if connecting to lease servers takes %d times the quorum timeout",
  (factor) => {
    const script = registerWhileConnecting([0, 1, 2]);
    // Clear the requests of the lost connections, so that later replies go to the new ones.
    for (const server of [0, 1]) script.keep(server);
    run(script, factor * WAIT_MS);
    report(script, "connected", [0, 1]);
    run(script, WAIT_MS / 3);
    for (const server of [0, 1]) script.keep(server);
    for (const server of [0, 1]) script.grant(server, 7);
    expect(script.effectsOf("granted")).toMatchObject([{ token: 7 }]);
  },
);

test("a name registration fails as soon as connecting to a majority of lease servers becomes impossible", () => {
  const script = registerWhileConnecting([0, 1, 2]);
  run(script, 2 * WAIT_MS);
  report(script, "connectFailed", [0]);
  expect(script.effectsOf("refused")).toEqual([]);
  report(script, "connectFailed", [1]);
  expect(script.effectsOf("refused")).toMatchObject([{ refusal: { kind: "noQuorum", connecting: 1 } }]);
});

test("a name registration does not wait for connections to a minority of lease servers", () => {
  const script = registerWhileConnecting([0]);
  run(script, WAIT_MS);
  expect(script.effectsOf("refused")).toMatchObject([{ refusal: { kind: "noQuorum", connecting: 1 } }]);
});

test("a name registration fails if newly connected lease servers never answer", () => {
  const script = registerWhileConnecting([0, 1, 2]);
  run(script, 2 * WAIT_MS);
  report(script, "connected", [0, 1, 2]);
  expect(script.effectsOf("refused")).toEqual([]);
  run(script, WAIT_MS);
  expect(script.effectsOf("refused")).toMatchObject([
    { refusal: { kind: "noQuorum", connecting: undefined } },
  ]);
});

test("a name registration fails instead of hanging if lease servers drop every new connection", () => {
  const script = registerWhileConnecting([0, 1, 2]);
  for (let round = 0; round < 5; round += 1) {
    run(script, 0.45 * WAIT_MS);
    for (const kind of ["connected", "disconnected", "connecting"] as const) report(script, kind, [0, 1, 2]);
  }
  expect(script.effectsOf("refused")).toMatchObject([{ refusal: { kind: "noQuorum" } }]);
});
