import { expect, test } from "vitest";
import type { NameMessage } from "../../../src/global/messages.ts";
import { NameMachine } from "../../../src/global/name-machine.ts";
import type { NamePut } from "../../../src/global/table/name-ops.ts";
import { makePid, type NodeId } from "../../../src/kernel/ids.ts";
import { ByteBudget } from "../../../src/kernel/memory/byte-budget.ts";
import { drop, metaOf, nodeNamed, put, stampAt } from "./entries.ts";
import { FakeNameContext } from "./fake-name-context.ts";

const [a, b, c] = [nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];

/** Returns the state machine of node a, which holds "x" as registration 1. */
function setUp(operation = put("x")) {
  const context = new FakeNameContext(a);
  const budget = new ByteBudget("tableBytes", Number.POSITIVE_INFINITY);
  const machine = new NameMachine({ ...context, emit: (effect) => context.emit(effect) }, () => 0, {
    tables: budget,
    served: budget,
  });
  machine.apply(a, 1, operation);
  machine.watched = true;
  const ask = (from: NodeId, fields: object) => {
    machine.message(from, { scope: "default", name: "x", id: 1, ...fields } as NameMessage, 0);
    const effect = context.effects.at(-1);
    return effect?.kind === "send" ? effect.message : undefined;
  };
  const events = () =>
    context.effects.flatMap((effect) => (effect.kind === "nameEvent" ? [effect.event.kind] : []));
  return { ask, events, machine };
}

function won(name: string, node: NodeId): NamePut {
  const pid = makePid(node, 1);
  const contenders = [{ pid, meta: metaOf(1), stamp: stampAt(1), revision: 1 }];
  return { ...put(name, { id: 1 }), settled: { contenders, winner: pid, losers: "exit" } };
}

test.each<[string, (machine: NameMachine) => void]>([
  ["goes down", (machine) => machine.peerDown(b, { kind: "normal" }, 0)],
  ["reconnects after it declared this node down", (machine) => machine.peerRejoined(b, 0)],
])("a name clash's lock is released when the node that took the lock %s", (_how, end) => {
  const { ask, machine } = setUp();
  ask(b, { kind: "promise", clash: "first" });
  expect(ask(c, { kind: "promise", clash: "other" })).toMatchObject({ status: { kind: "busy" } });
  end(machine);
  expect(ask(c, { kind: "promise", clash: "other" })).toMatchObject({ status: { kind: "promised" } });
});

test("a node tells an arbiter that a name is in use only while it holds or requests the name", () => {
  const { ask } = setUp();
  const answers = [{}, { id: 2 }, { claim: 3 }].map((fields) =>
    ask(b, { kind: "confirm", claim: 0, ...fields }),
  );
  expect(answers).toMatchObject([{ stands: true }, { stands: false }, { stands: false }]);
});

test("a snapshot includes a name clash's result while the winner stays registered", () => {
  const { machine } = setUp(won("x", a));
  machine.apply(b, 1, won("x", b));
  expect(machine.ownEntries()[0]?.operation.settled).toEqual(won("x", a).settled);
  machine.apply(a, 2, drop("x"));
  machine.apply(a, 3, put("x"));
  expect(machine.ownEntries()[0]?.operation.settled).toBeUndefined();
});

test.each(["reset", "applySnapshotPart"] as const)(
  "a name clash is reported only once even if %s() applies two snapshots that contain it",
  (method) => {
    const { events, machine } = setUp();
    for (const upTo of [1, 2]) machine[method](b, upTo, [{ sequence: 1, operation: won("y", b) }]);
    machine.peerDown(b, { kind: "normal" }, 0);
    expect([events(), machine.counts.purged]).toEqual([["clash", "registered", "unregistered"], 1]);
  },
);
