import { expect, test, vi } from "vitest";
import type { Command, Outcome } from "../../../src/global/messages.ts";
import type { NameOperation, Superseded, SupersededHow } from "../../../src/global/name-ops.ts";
import { Owner } from "../../../src/global/owner.ts";
import { makePid } from "../../../src/kernel/ids.ts";
import { retainedBy } from "../retained.ts";
import { drop, metaOf, nodeNamed, put } from "./entries.ts";
import { FakeNameContext } from "./fake-name-context.ts";

const [self, a, b] = [nodeNamed("s"), nodeNamed("a"), nodeNamed("b")];
const [pid, other, remote] = [makePid(self, 1), makePid(self, 2), makePid(a, 7)];
const TAKEN: Superseded = { owner: b, id: 3, how: "takenOver" };
const SETTLED = { contenders: [], winner: undefined, losers: "none" } as const;
const REGISTER = { kind: "register", name: "x", pid, meta: metaOf(1), takeover: false } as const;
const ADOPT = { kind: "adopt", name: "x", pid: other, meta: metaOf(2), from: { owner: a, id: 4 } } as const;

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

test.each<[SupersededHow, { serial: number; was: number }, object, object[]]>([
  ["takenOver", { serial: 7, was: 0 }, { kind: "takenOver", by: winner }, [TAKEOVER_NOTICE]],
  ["takenOver", { serial: 0, was: 7 }, { kind: "released" }, [TAKEOVER_NOTICE]],
  ["takenOver", { serial: 0, was: 0 }, { kind: "released" }, []],
  ["clashExit", { serial: 7, was: 0 }, { reason: CLASH }, [{ kind: "exit", reason: CLASH }]],
  ["clashExit", { serial: 0, was: 7 }, { reason: NO_WINNER }, [{ kind: "exit", reason: NO_WINNER }]],
  ["clashNotify", { serial: 7, was: 0 }, { reason: CLASH }, [{ kind: "notify", notice: CLASH }]],
  ["clashFreed", { serial: 0, was: 7 }, { reason: NO_WINNER }, [{ notice: { kind: "nameClash" } }]],
  ["clashDropped", { serial: 0, was: 7 }, { reason: NO_WINNER }, []],
])("a process that loses its name to another is told why (%s, row %#)", (how, by, reason, effects) => {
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
  "a released takeover leaves a tombstone until the former holder has yielded (%s)",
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

test("a name that is registered again over its tombstone still hides the former holder", () => {
  const { context, hold, owner, release, retained } = setUp();
  hold([TAKEN]);
  release();
  hold();
  expect(retained()).toEqual([]);
  context.recorded.apply(b, 3, put("x", { atMs: 0 }));
  owner.sweep();
  expect(context.recorded.holder("x")).toBe(pid);
});

test.each([false, true])("a registration replaces a visible holder only as a takeover (%s)", (takeover) => {
  const { context, hold, writes } = setUp();
  context.recorded.apply(b, 3, put("x"));
  hold([], { ...REGISTER, takeover });
  expect(writes).toMatchObject([{ claim: 9, supersedes: takeover ? [TAKEN] : [] }]);
});

test("a metadata update stops replacing a former holder that has yielded", () => {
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
])("a metadata update that is based on %s is a conflict", (_label, based) => {
  const { hold, outcomes, run } = setUp();
  hold();
  run({ ...REGISTER, meta: metaOf(2) });
  run({ kind: "update", name: "x", ...based, meta: metaOf(3) });
  run({ kind: "transfer", name: "x", to: pid });
  expect(outcomes.slice(2)).toEqual([
    { kind: "conflict", position: 2 },
    { kind: "registered", id: 1, position: 2 },
  ]);
});

test("a name is released once every caller that registered it has given up", () => {
  const { hold, owner, run } = setUp();
  hold();
  for (const _repeat of [1, 2]) run(REGISTER);
  const isHeld = [2, 1, 1, 1].map((id) => {
    owner.undoRegistration("x", id);
    return owner.entry("x") !== undefined;
  });
  expect(isHeld).toEqual([true, true, true, false]);
});

test("repeated requests for a former holder do not protect the name's new registration", () => {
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
  run({ kind: "transfer", name: "x", to: remote });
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
])("a transfer to another node passes on that node's result ($kind)", (reply, expected) => {
  const { adopt, cancelAdopt, hold, outcomes, owner, run } = setUp();
  hold();
  const task = run({ kind: "transfer", name: "x", to: remote });
  adopt.mock.lastCall?.[2](reply);
  owner.cancel(task);
  expect([outcomes.at(-1), owner.size, cancelAdopt.mock.calls]).toEqual([expected, 0, []]);
});

test("a refused transfer is not retried, even if the refusal names no holder", () => {
  const { outcomes, owner, run } = setUp();
  expect(owner.claimEnded(run(ADOPT), { kind: "refused", holder: undefined })).toBe(false);
  expect(outcomes).toEqual([{ kind: "taken", holder: undefined }]);
});

test("an exiting process leaves a tombstone only for the names that it took over", () => {
  const { hold, owner, writes } = setUp();
  const reason = { kind: "killed" } as const;
  hold([TAKEN]);
  expect(owner.prepareExit(pid, reason)).toBe(false);
  hold([], { ...REGISTER, name: "y" });
  expect(owner.prepareExit(pid, reason)).toBe(true);
  expect(writes.slice(1)).toMatchObject([{ serial: 0, reason: { kind: "ended", reason } }, { name: "y" }]);
});

test.each(["clashExit", "clashDropped"] as const)(
  "a name conflict's verdict (%s) also replaces what the loser had replaced",
  (how) => {
    const { context, hold, owner, writes } = setUp();
    hold();
    context.recorded.apply(a, 4, put("x", { atMs: 2, supersedes: [TAKEN] }));
    const [own, ...losers] = context.table.visible("x");
    if (own === undefined) throw new Error("the name has no holder");
    if (how === "clashExit") owner.pin(own, losers, how, undefined, SETTLED, [TAKEN]);
    else owner.commitKeepNone(own, losers, false, SETTLED);
    expect(writes[1]).toMatchObject({ supersedes: [TAKEN, { owner: a, id: 4, how }], settled: SETTLED });
  },
);
