import { expect, test, vi } from "vitest";
import { ConnectAttempt } from "../../../../src/lease/quorum/connect-attempt.ts";
import type { QuorumCore } from "../../../../src/lease/quorum/core.ts";
import type { HeldNames } from "../../../../src/lease/quorum/held-names.ts";
import { HolderQueries } from "../../../../src/lease/quorum/holder-queries.ts";
import { quorumExpectedAtMs, quorumOf } from "../../../../src/lease/quorum/quorum-status.ts";
import type { ServerLink } from "../../../../src/lease/quorum/server-link.ts";
import { makeSessionId } from "../../../../src/lease/requests.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

const coreAt = (monotonicMs: number) => ({ majority: 3, now: { monotonicMs } }) as QuorumCore;
const links = [
  { guardedUntilMs: 1_000 },
  { guardedUntilMs: 300 },
  { failure: "full" },
  { failure: "old" },
  {},
].map((link) => ({ ...link, connectAttempt: new ConnectAttempt() })) as unknown as ServerLink[];

test("the quorum status counts each lease server once", () => {
  const refusing = { servers: 2, reason: "full; old" };
  expect(quorumOf(coreAt(100), links, 0)).toEqual({
    reached: 0,
    needed: 3,
    keptOut: 2,
    keptOutMs: 900,
    refusing,
  });
  expect(quorumOf(coreAt(2_000), links, 2)).toMatchObject({ keptOutMs: 0, refusing: { servers: 1 } });
  expect(quorumOf(coreAt(100), links, 3).refusing).toBeUndefined();
});

test("a guard period does not hide a server's error", () => {
  const link = { ...links[0], failure: "copied" } as ServerLink;
  expect(quorumOf(coreAt(100), [link], 0)).toMatchObject({ keptOut: 0, refusing: { reason: "copied" } });
});

test("a client predicts when a lease quorum will be available from the servers' remaining recovery times", () => {
  expect([1, 2, 3].map((missing) => quorumExpectedAtMs(links, missing))).toEqual([
    300,
    1_000,
    Number.POSITIVE_INFINITY,
  ]);
});

test("a query to a lease's holder completes only once, despite duplicate or late answers", () => {
  const clock = new VirtualClock();
  let lastId = 0;
  const core = {
    owner: "a",
    nextId: () => ++lastId,
    afterRequestTimeout: (run: () => void) => clock.after(50, run),
    emit: vi.fn(),
  };
  const held = { get: () => ({ token: 7 }), leftMsOf: (_name: string, claim: number) => claim };
  const queries = new HolderQueries(core as unknown as QuorumCore, held as unknown as HeldNames);
  const answers: unknown[] = [];
  const ask = (owner: string, claim: number, token: number) =>
    queries.ask({ session: makeSessionId(owner, 1), claim, token, value: new Uint8Array() }, "x", (holds) =>
      answers.push(holds),
    );
  ask("a", 1, 7);
  ask("a", 0, 7);
  ask("a", 1, 6);
  expect(answers.splice(0)).toEqual([true, false, false]);
  ask("b", 1, 7);
  ask("b", 2, 7);
  queries.answer(1, true);
  queries.answer(1, false);
  expect(clock.pending).toBe(1);
  clock.advanceBy(50);
  queries.answer(2, true);
  expect(answers).toEqual([true, undefined]);
});
