import { expect, test, vi } from "vitest";
import type { NameMessage } from "../../../../src/global/messages.ts";
import { NameMachine } from "../../../../src/global/name-machine.ts";
import { nameOperations, supersedes } from "../../../../src/global/table/name-ops.ts";
import { makePid, type NodeId } from "../../../../src/kernel/ids.ts";
import { ByteBudget } from "../../../../src/kernel/memory/byte-budget.ts";
import { drop, metaOf, nodeNamed, put, RecordedTable, stampAt } from "../entries.ts";
import { FakeNameContext } from "../fake-name-context.ts";
import { NameCluster } from "../name-cluster.ts";

const [self, a, b] = [nodeNamed("s"), nodeNamed("a"), nodeNamed("b")];

function setUp() {
  const context = new FakeNameContext(self);
  const budget = new ByteBudget("tableBytes", Number.POSITIVE_INFINITY);
  const budgets = { tables: budget, served: budget };
  const machine = new NameMachine({ ...context, emit: (effect) => context.emit(effect) }, () => 0, budgets);
  const claim = (from: NodeId, fields = {}) => {
    const message = { kind: "claim", claim: 1, name: "x", takeover: false, seen: [], ...fields };
    machine.message(from, message as unknown as NameMessage, 0);
  };
  const sent = () =>
    context.effects
      .splice(0)
      .flatMap((effect) => (effect.kind === "send" ? [`${effect.message.kind} ${effect.to[0]}`] : []));
  return { claim, context, machine, sent };
}

/** Has a, b and c learn that a and b both hold "x". */
function clash(cluster: NameCluster) {
  cluster.isolate(cluster.a);
  const older = cluster.a.hold("x", { meta: "older" });
  cluster.run(1);
  const younger = cluster.b.hold("x", { meta: "younger" });
  cluster.heal();
  return [older, younger];
}

test.each([
  ["were", true],
  ["were not", false],
])(
  "the event for a name clash without a winner says that the competing processes %s notified",
  (_were, notify) => {
    using cluster = new NameCluster();
    clash(cluster);
    cluster.a.resolve({ kind: "none", notify });
    for (const { events } of cluster.nodes)
      expect(events.filter(({ kind }) => kind === "clash")).toMatchObject([
        { verdict: { keep: "none", notify } },
      ]);
  },
);

test("watchers see a name clash's competitors exactly as the resolver saw them", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const pids = clash(cluster);
  const contenders = a.clashes[0]?.details.contenders;
  expect(contenders).toMatchObject([
    { name: "x", pid: pids[0], node: a.id, revision: `${a.id}:1`, meta: "older" },
    { name: "x", pid: pids[1], node: b.id, revision: `${b.id}:1`, meta: "younger" },
  ]);
  expect([a.scope.names.sizes.decisions, b.scope.names.sizes.decisions]).toEqual([1, 0]);
  a.resolve({ kind: "failed" });
  const verdict = { keep: pids[0], losers: "exit" };
  expect(c.events).toContainEqual({ kind: "clash", name: "x", contenders, verdict });
});

test("a node's statistics count its pending, granted and refused name requests", () => {
  using cluster = new NameCluster();
  const { a, b, c } = cluster;
  const name = cluster.nameAt(b);
  cluster.pause(b);
  for (const _caller of [1, 2]) a.register(name, a.spawn());
  c.register(name, c.spawn());
  expect([a, b].map(({ scope }) => scope.names.sizes)).toMatchObject([
    { claims: 1, dockets: 0, requests: 2, commands: 1 },
    { claims: 0, dockets: 1, requests: 0, commands: 0 },
  ]);
  cluster.resume();
  expect([a, c].map(({ scope }) => scope.names.counts)).toMatchObject([
    { granted: 1, refused: 0 },
    { granted: 0, refused: 1 },
  ]);
});

test("a namespace discards its clash resolver only when a different resolver is set", () => {
  const { context, machine } = setUp();
  for (const resolver of [1, 1, 2]) machine.useResolver(resolver);
  expect(context.effects).toEqual([{ kind: "forgetResolver", resolver: 1 }]);
});

test("a namespace without a watcher emits no name events", () => {
  const { context, machine } = setUp();
  const winner = makePid(a, 1);
  const contenders = [{ pid: winner, meta: metaOf(1), stamp: stampAt(1), revision: 1 }];
  machine.apply(a, 2, { ...put("x", { id: 1 }), settled: { contenders, winner, losers: "exit" } });
  expect(context.effects).toEqual([]);
});

test.each(["reset", "applySnapshotPart"] as const)(
  "a name's reservation ends when %s() applies a snapshot in which the name is registered",
  (method) => {
    const { claim, machine, sent } = setUp();
    claim(a);
    claim(b);
    machine[method](a, 1, [{ sequence: 1, operation: put("x", { claim: 1 }) }]);
    machine.logAdvanced(a, 0);
    expect([sent(), machine.sizes.dockets]).toEqual([["granted a", "queued b", "refused b"], 0]);
  },
);

test("a rejoining peer loses its name reservations", () => {
  const { claim, machine, sent } = setUp();
  claim(a);
  claim(b);
  sent();
  machine.peerRejoined(a, 0);
  expect(sent()).toEqual(["granted b", "joinAsk a"]);
});

test("a queued name request is refused as soon as the name gets a holder", () => {
  const { claim, machine, sent } = setUp();
  claim(a, { seen: [{ owner: b, id: 1 }] });
  machine.apply(self, 1, put("x"));
  machine.processPending(0);
  expect(sent()).toEqual(["queued a", "refused a"]);
});

test("a peer's report of a released name is kept until the snapshot from the holder's node is complete", () => {
  const { machine } = setUp();
  machine.apply(b, 1, put("x", { ended: [{ owner: a, id: 1 }] }));
  const counts = [undefined, 2].map((upTo) => {
    machine.applySnapshotPart(a, upTo, []);
    return machine.sizes.endedAhead;
  });
  expect(counts).toEqual([1, 0]);
});

test("the name registry lists and counts held names, but not the records of released ones", () => {
  const recorded = new RecordedTable();
  const { table } = recorded;
  const gauges = { counts: vi.fn(), holds: vi.fn(), releases: vi.fn() };
  recorded.apply(a, 1, put("held"));
  recorded.apply(a, 2, put("ended", { serial: 0 }));
  table.readGauges(gauges);
  expect([[...table.list()], table.count(a), table.sizeOf(a)]).toMatchObject([[{ name: "held" }], 1, 2]);
  expect(gauges.holds).toHaveBeenCalledWith({ names: 1, namesOfNodes: 1 });
  expect([table.entriesOfSerial(a, 0), table.entriesForName("ended").length]).toEqual([[], 1]);
});

test("lookups show a name's holder that is known only second-hand, without storing it as replicated data", () => {
  const recorded = new RecordedTable();
  const { table } = recorded;
  const successor = { owner: b, id: 3, sequence: 3, serial: 2, meta: metaOf(1), stamp: stampAt(1) };
  recorded.apply(a, 1, put("x"));
  recorded.apply(a, 2, drop("x", { ...successor, supersedes: [] }));
  expect([1, 2].map((serial) => table.namesOf(makePid(b, serial)))).toEqual([[], ["x"]]);
  expect([table.entriesForName("x"), table.entriesForName("free")]).toEqual([[], []]);
  recorded.apply(a, 3, put("x", { atMs: 2 }));
  expect(table.entriesForName("x")).toMatchObject([{ owner: a }]);
  expect([table.entryOf(b, "x"), table.namesOf(makePid(a, 1))]).toEqual([undefined, []]);
});

test("the wire codes for why a registration was replaced stay fixed, and unknown codes mean a takeover", () => {
  const hows = ["takenOver", "clashExit", "clashNotify", "clashFreed", "clashDropped", "ended"] as const;
  const wire = hows.map((_, code) => [a, 1, code]);
  expect(supersedes.write(hows.map((how) => ({ owner: a, id: 1, how })))).toEqual(wire);
  expect(supersedes.read([...wire, [a, 1, 99]]).map(({ how }) => how)).toEqual([...hows, "takenOver"]);
});

test("the wire codes of clash verdicts stay fixed, and unknown codes mean no winner", () => {
  const { settled } = nameOperations.namePut[1];
  const verdicts = [0, 1, 2, 99].map((code) => settled.read([[], makePid(a, 1), code])?.losers);
  expect(verdicts).toEqual(["exit", "notify", "none", "none"]);
});
