import { expect, test } from "vitest";
import type { Outcome } from "../../../../src/global/messages.ts";
import { metaOf, put } from "../entries.ts";
import { ADOPT, a, b, other, pid, REGISTER, remote, self, setUp, TAKEN } from "../owner-setup.ts";

test.each([
  ["registering a name without a takeover does not mark", false],
  ["taking over a name marks", true],
])("%s another node's registration as replaced", (_label, takeover) => {
  const { context, hold, writes } = setUp();
  context.recorded.apply(b, 3, put("x"));
  hold([], { ...REGISTER, takeover });
  expect(writes).toMatchObject([{ claim: 9, supersedes: takeover ? [TAKEN] : [] }]);
});

test("a name's metadata update stops listing a replaced registration that has since ended", () => {
  const { context, hold, outcomes, run, writes } = setUp();
  hold([TAKEN]);
  context.recorded.positions.set(b, 4);
  run({ kind: "update", name: "x", id: 1, sequence: 1, meta: metaOf(2) });
  expect(writes[1]).toMatchObject({ id: 1, supersedes: [], ended: [{ owner: b, id: 3 }] });
  expect(outcomes[1]).toEqual({ kind: "registered", id: 1, position: 2 });
});

test.each([
  ["an earlier revision", { id: 1, sequence: 1 }],
  ["another registration", { id: 2, sequence: 2 }],
])("updating a name's metadata fails with a conflict if the update is based on %s", (_label, based) => {
  const { hold, outcomes, run } = setUp();
  hold();
  run({ ...REGISTER, meta: metaOf(2) });
  run({ kind: "update", name: "x", ...based, meta: metaOf(3) });
  run({ kind: "transfer", name: "x", to: pid, definition: undefined, knowsRefusal: true });
  expect(outcomes.slice(2)).toEqual([
    { kind: "conflict", position: 2 },
    { kind: "registered", id: 1, position: 2 },
  ]);
});

test("a name registered several times is released only when every registration request is cancelled", () => {
  const { entries, hold, owner, run } = setUp();
  hold();
  for (const _repeat of [1, 2]) run(REGISTER);
  const isHeld = [0, 1, 1, 1].map((id) => {
    owner.undoRegistration("x", id);
    return entries.get("x") !== undefined;
  });
  expect(isHeld).toEqual([true, true, true, false]);
});

test("a holder's reregister is undone only together with its first registration", () => {
  const { entries, hold, owner } = setUp();
  hold();
  hold([], { ...REGISTER, takeover: true });
  const isHeld = [2, 1].map((id) => {
    owner.undoRegistration("x", id);
    return entries.get("x") !== undefined;
  });
  expect(isHeld).toEqual([true, false]);
});

test("cancelling a takeover frees the name even if the former holder had registered it twice", () => {
  const { entries, hold, owner, run } = setUp();
  hold();
  run(REGISTER);
  hold([], { ...REGISTER, pid: other, takeover: true }, 5);
  owner.undoRegistration("x", 2);
  expect(entries.get("x")).toBeUndefined();
});

test("registering a name again without a resolver keeps its resolver", () => {
  const { context, entries, hold, run } = setUp();
  hold([], REGISTER, 5);
  run(REGISTER);
  expect([entries.resolverOf("x"), context.effects]).toEqual([5, []]);
});

test("an incoming transfer does not wait behind an outgoing transfer of the same name", () => {
  const { claimer, handleClaim, hold, owner, run } = setUp();
  hold();
  run({ kind: "transfer", name: "x", to: remote, definition: undefined, knowsRefusal: true });
  const incoming = run(ADOPT);
  expect(handleClaim.mock.lastCall?.[0]).toMatchObject({ name: "x", takeover: true, expect: ADOPT.from });
  const claim = incoming.claim?.claim ?? 0;
  expect(claimer.isOpen(claim)).toBe(true);
  owner.cancel(incoming);
  expect([claimer.isOpen(claim), owner.size]).toEqual([false, 1]);
});

test.each<[Outcome, Outcome]>([
  [
    { kind: "registered", id: 4, position: 6 },
    { kind: "elsewhere", owner: a, id: 4, position: 6 },
  ],
  [{ kind: "noSuchProcess" }, { kind: "noSuchProcess" }],
])("a name transfer returns the target node's result to the caller (result: $kind)", (reply, expected) => {
  const { adopt, cancelAdopt, hold, outcomes, owner, run } = setUp();
  hold();
  const task = run({ kind: "transfer", name: "x", to: remote, definition: undefined, knowsRefusal: true });
  adopt.mock.lastCall?.[1](reply);
  owner.cancel(task);
  expect([outcomes.at(-1), owner.size, cancelAdopt.mock.calls]).toEqual([expected, 0, []]);
});

test.each([
  ["the new entry arrives", "noSuchName"],
  ["the new holder's node is down", "registered"],
])("an update behind a transfer waits until %s", (_until, kind) => {
  const { adopt, context, entries, hold, outcomes, owner, run } = setUp();
  hold();
  run({ kind: "transfer", name: "x", to: remote, definition: undefined, knowsRefusal: true });
  run({ kind: "update", name: "x", id: 1, sequence: 1, meta: metaOf(2) });
  adopt.mock.lastCall?.[1]({ kind: "registered", id: 1, position: 1 });
  owner.resumeQueues();
  expect(outcomes.at(-1)?.kind).toBe("elsewhere");
  if (kind === "noSuchName") {
    context.recorded.apply(a, 1, put("x", { supersedes: [{ owner: self, id: 1, how: "takenOver" }] }));
    entries.nameTouched("x");
    owner.nameTouched("x");
  } else {
    Object.assign(context.log, { follows: () => false });
    owner.resumeQueues();
  }
  expect([outcomes.at(-1)?.kind, owner.size]).toEqual([kind, 0]);
});

test("a refused name transfer is not retried, even if the refusal does not say who holds the name", () => {
  const { outcomes, owner, run } = setUp();
  expect(owner.claimEnded(run(ADOPT), { kind: "refused", holder: undefined })).toBe(false);
  expect(outcomes).toEqual([{ kind: "taken", holder: undefined }]);
});
