import { expect, test, vi } from "vitest";
import { Owner } from "../../../../src/global/commands/owner.ts";
import type { Command, Outcome } from "../../../../src/global/messages.ts";
import type { NameOperation, Superseded, SupersededHow } from "../../../../src/global/table/name-ops.ts";
import { makePid } from "../../../../src/kernel/ids.ts";
import { retainedBy } from "../../retained.ts";
import { drop, metaOf, nodeNamed, put } from "../entries.ts";
import { FakeNameContext } from "../fake-name-context.ts";

const [self, a, b] = [nodeNamed("s"), nodeNamed("a"), nodeNamed("b")];
const [pid, other, remote] = [makePid(self, 1), makePid(self, 2), makePid(a, 7)];
const TAKEN: Superseded = { owner: b, id: 3, how: "takenOver" };
const SETTLED = { contenders: [], winner: undefined, losers: "none" } as const;
const REGISTER = {
  kind: "register",
  name: "x",
  pid,
  meta: metaOf(1),
  takeover: false,
  keepsMeta: false,
  call: undefined,
} as const;
const ADOPT = {
  kind: "adopt",
  name: "x",
  pid: other,
  meta: metaOf(2),
  from: { owner: a, id: 4 },
  definition: undefined,
  takeover: undefined,
  needsResolver: false,
} as const;

/** Returns an owner whose claims stay open until the test ends them. */
function setUp() {
  const context = new FakeNameContext(self);
  const [writes, outcomes]: [NameOperation[], Outcome[]] = [[], []];
  Object.assign(context.log, {
    write: (operation: NameOperation) => {
      context.recorded.apply(self, writes.push(operation), operation);
      return writes.length;
    },
  });
  const claimer = { begin: vi.fn(() => "claim"), withdraw: vi.fn() };
  const cancelAdopt = vi.fn();
  const adopt = vi.fn<ConstructorParameters<typeof Owner>[2]>(() => cancelAdopt);
  const owner = new Owner(context, claimer as never, adopt, () => 0);
  const run = (command: Command, resolver = 0) =>
    owner.execute(command, resolver, (outcome) => outcomes.push(outcome));
  const hold = (current: readonly Superseded[] = [], command: Command = REGISTER, resolver = 0) =>
    owner.claimEnded(run(command, resolver), { kind: "granted", claim: 9, current });
  const release = () => run({ kind: "unregister", name: "x", pid: undefined });
  const retained = () => retainedBy(owner, ["FakeNameContext", "Owner.#claimer"]);
  const mocks = { adopt, cancelAdopt, claimer };
  return { ...mocks, context, hold, outcomes, owner, release, retained, run, writes };
}

const winner = makePid(a, 7);
const CLASH = { kind: "nameClash", name: "x", winner } as const;
const NO_WINNER = { ...CLASH, winner: undefined };
const TAKEOVER_NOTICE = { kind: "notify", notice: { kind: "nameTakenOver", by: winner } };

test.each<[string, SupersededHow, { serial: number; was: number }, object, object[]]>([
  [
    "in a takeover is notified",
    "takenOver",
    { serial: 7, was: 0 },
    { kind: "takenOver", by: winner },
    [TAKEOVER_NOTICE],
  ],
  [
    "in a takeover is notified even if the new holder has released the name",
    "takenOver",
    { serial: 0, was: 7 },
    { kind: "released" },
    [TAKEOVER_NOTICE],
  ],
  [
    "in a takeover is not notified if no record says who took the name",
    "takenOver",
    { serial: 0, was: 0 },
    { kind: "released" },
    [],
  ],
  [
    "in a clash exits, with the winner in its exit reason",
    "clashExit",
    { serial: 7, was: 0 },
    { reason: CLASH },
    [{ kind: "exit", reason: CLASH }],
  ],
  [
    "in a clash exits even if the winner has released the name",
    "clashExit",
    { serial: 0, was: 7 },
    { reason: NO_WINNER },
    [{ kind: "exit", reason: NO_WINNER }],
  ],
  [
    "in a clash gets a notification instead of exiting, if the resolver chooses that",
    "clashNotify",
    { serial: 7, was: 0 },
    { reason: CLASH },
    [{ kind: "notify", notice: CLASH }],
  ],
  [
    "in a clash that nobody wins is notified, if the resolver chooses that",
    "clashFreed",
    { serial: 0, was: 7 },
    { reason: NO_WINNER },
    [{ notice: { kind: "nameClash" } }],
  ],
  [
    "in a clash that nobody wins is not notified, if the resolver chooses silence",
    "clashDropped",
    { serial: 0, was: 7 },
    { reason: NO_WINNER },
    [],
  ],
])("a process that loses its name %s", (_label, how, by, reason, effects) => {
  const { context, hold, owner, retained, writes } = setUp();
  hold([], REGISTER, 5);
  context.recorded.apply(a, 4, { ...put("x", { supersedes: [{ owner: self, id: 1, how }] }), ...by });
  owner.nameTouched("x");
  const successor = by.serial === 0 ? undefined : { owner: a, id: 4, serial: 7 };
  expect(writes.slice(1)).toMatchObject([{ kind: "nameDrop", reason, successor }]);
  expect(context.effects).toMatchObject([
    { kind: "forgetResolver", resolver: 5 },
    ...effects.map((effect) => ({ ...effect, pid })),
  ]);
  expect(retained()).toEqual([]);
});

test.each(["sweep", "nameTouched"] as const)(
  "%s() keeps the record of a name takeover until the former holder's node drops the name",
  (method) => {
    const { context, hold, owner, release, retained, writes } = setUp();
    context.recorded.apply(b, 3, put("x"));
    hold([TAKEN]);
    release();
    owner[method]("x");
    expect(writes.slice(1)).toMatchObject([{ serial: 0, was: 1, supersedes: [TAKEN] }]);
    expect([owner.entry("x"), context.table.entryOf(self, "x")?.meta.get()]).toEqual([undefined, undefined]);
    context.recorded.apply(b, 4, drop("x"));
    owner[method]("x");
    expect(writes.slice(2)).toMatchObject([{ kind: "nameDrop", ended: [{ owner: b, id: 3 }] }]);
    expect(retained()).toEqual([]);
  },
);

test("a name that is taken over, released and registered again does not return to its former holder", () => {
  const { context, hold, owner, release, retained } = setUp();
  hold([TAKEN]);
  release();
  hold();
  expect(retained()).toEqual([]);
  context.recorded.apply(b, 3, put("x", { atMs: 0 }));
  owner.sweep();
  expect(context.recorded.holder("x")).toBe(pid);
});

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
  const { hold, owner, run } = setUp();
  hold();
  for (const _repeat of [1, 2]) run(REGISTER);
  const isHeld = [0, 1, 1, 1].map((id) => {
    owner.undoRegistration("x", id);
    return owner.entry("x") !== undefined;
  });
  expect(isHeld).toEqual([true, true, true, false]);
});

test("a holder's reregister is undone only together with its first registration", () => {
  const { hold, owner } = setUp();
  hold();
  hold([], { ...REGISTER, takeover: true });
  const isHeld = [2, 1].map((id) => {
    owner.undoRegistration("x", id);
    return owner.entry("x") !== undefined;
  });
  expect(isHeld).toEqual([true, false]);
});

test("cancelling a takeover frees the name even if the former holder had registered it twice", () => {
  const { hold, owner, run } = setUp();
  hold();
  run(REGISTER);
  hold([], { ...REGISTER, pid: other, takeover: true }, 5);
  owner.undoRegistration("x", 2);
  expect(owner.entry("x")).toBeUndefined();
});

test("registering a name again without a resolver keeps its resolver", () => {
  const { context, hold, owner, run } = setUp();
  hold([], REGISTER, 5);
  run(REGISTER);
  expect([owner.resolverOf("x"), context.effects]).toEqual([5, []]);
});

test("an incoming transfer does not wait behind an outgoing transfer of the same name", () => {
  const { claimer, hold, owner, run } = setUp();
  hold();
  run({ kind: "transfer", name: "x", to: remote, definition: undefined, knowsRefusal: true });
  const incoming = run(ADOPT);
  expect(claimer.begin.mock.lastCall).toEqual([incoming, "x", true, ADOPT.from, 0]);
  owner.cancel(incoming);
  expect([claimer.withdraw.mock.calls, owner.size]).toEqual([[["claim", 0]], 1]);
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
  const { adopt, context, hold, outcomes, owner, run } = setUp();
  hold();
  run({ kind: "transfer", name: "x", to: remote, definition: undefined, knowsRefusal: true });
  run({ kind: "update", name: "x", id: 1, sequence: 1, meta: metaOf(2) });
  adopt.mock.lastCall?.[1]({ kind: "registered", id: 1, position: 1 });
  owner.sweep();
  expect(outcomes.at(-1)?.kind).toBe("elsewhere");
  if (kind === "noSuchName") {
    context.recorded.apply(a, 1, put("x", { supersedes: [{ owner: self, id: 1, how: "takenOver" }] }));
    owner.nameTouched("x");
  } else {
    Object.assign(context.log, { follows: () => false });
    owner.sweep();
  }
  expect([outcomes.at(-1)?.kind, owner.size]).toEqual([kind, 0]);
});

test("a refused name transfer is not retried, even if the refusal does not say who holds the name", () => {
  const { outcomes, owner, run } = setUp();
  expect(owner.claimEnded(run(ADOPT), { kind: "refused", holder: undefined })).toBe(false);
  expect(outcomes).toEqual([{ kind: "taken", holder: undefined }]);
});

test("an exiting process leaves a release record (tombstone) only for the names that it took over", () => {
  const { hold, owner, writes } = setUp();
  const reason = { kind: "killed" } as const;
  hold([TAKEN]);
  expect(owner.prepareExit(pid, reason)).toBe(false);
  hold([], { ...REGISTER, name: "y" });
  expect(owner.prepareExit(pid, reason)).toBe(true);
  expect(writes.slice(1)).toMatchObject([{ serial: 0, reason: { kind: "ended", reason } }, { name: "y" }]);
});

test.each(["clashExit", "clashDropped"] as const)(
  "resolving a name clash does not revive a registration that the loser had replaced (%s)",
  (how) => {
    const { context, hold, owner, writes } = setUp();
    hold();
    context.recorded.apply(a, 4, put("x", { atMs: 2, supersedes: [TAKEN] }));
    const [own, ...losers] = context.table.visible("x");
    if (own === undefined) throw new Error("the name has no holder");
    if (how === "clashExit") owner.commitWinner(own, [{ owner: a, id: 4, how }], undefined, SETTLED, [TAKEN]);
    else owner.commitKeepNone(own, losers, false, SETTLED);
    expect(writes[1]).toMatchObject({ supersedes: [TAKEN, { owner: a, id: 4, how }], settled: SETTLED });
  },
);
