import { expect, test } from "vitest";
import { Arbiter } from "../../../../src/global/arbiter/arbiter.ts";
import type { ArbiterMembership } from "../../../../src/global/arbiter/arbiter-membership.ts";
import { Claimer } from "../../../../src/global/arbiter/claimer.ts";
import { nodeNamed } from "../entries.ts";
import { FakeNameContext, OPEN_CLAIMS } from "../fake-name-context.ts";

function claiming() {
  const context = new FakeNameContext(nodeNamed("s"));
  const membership = { view: 1, arbitersOf: () => [nodeNamed("a")] };
  const claimer = new Claimer(
    context,
    membership as unknown as ArbiterMembership,
    new Arbiter(context, OPEN_CLAIMS),
    () => true,
  );
  return {
    membership,
    claimer,
    begin: (name: string) => claimer.begin({ sinceMs: 0 }, name, false, undefined, 0),
  };
}

test("finding the oldest membership version in use does not scan all pending name requests", () => {
  const { claimer, begin } = claiming();
  let looks = 0;
  const get = () => {
    looks += 1;
    return 1;
  };
  for (let index = 0; index < 100; index += 1) Object.defineProperty(begin(`n${index}`), "view", { get });
  expect(claimer.oldestView()).toBe(1);
  expect(looks).toBe(1);
});

test("a node tracks the oldest membership version that its pending name requests still depend on", () => {
  const { membership, claimer, begin } = claiming();
  claimer.noteUnknownHolder("waits", { owner: nodeNamed("unmet"), id: 5 }, nodeNamed("loser"), 0);
  const [waits, asks] = [begin("waits"), begin("asks")];
  membership.view = 2;
  claimer.tick(1);
  expect(claimer.oldestView()).toBe(1);
  claimer.withdraw(asks, 1);
  expect(claimer.oldestView()).toBe(2);
  claimer.withdraw(waits, 1);
  expect(claimer.oldestView()).toBe(Number.POSITIVE_INFINITY);
});
