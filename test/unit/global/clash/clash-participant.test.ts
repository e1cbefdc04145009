import { expect, test, vi } from "vitest";
import { ClashParticipant } from "../../../../src/global/clash/clash-participant.ts";
import type { NameContext } from "../../../../src/global/context.ts";
import type { ClashMessage } from "../../../../src/global/messages.ts";
import type { OwnEntries } from "../../../../src/global/own-entries.ts";
import type { EntryRef } from "../../../../src/global/table/name-entry.ts";
import type { NodeId } from "../../../../src/kernel/ids.ts";
import { nodeNamed } from "../entries.ts";

const [a, b, c] = [nodeNamed("a"), nodeNamed("b"), nodeNamed("c")];

/** Node a holds "x" as registration 1, and has promised it to coordinator b for the conflict "first". */
function promised() {
  const entry = { owner: a, id: 1, stamp: "new", supersedes: [] as EntryRef[] };
  const [send, commitWinner] = [vi.fn(), vi.fn()];
  const log = { follows: () => false, positionOf: () => 9 };
  const context = { node: { self: a }, log, table: { entriesForName: () => [] }, send };
  const entries = { get: () => entry, commitWinner };
  const participant = new ClashParticipant(
    context as unknown as NameContext,
    entries as unknown as OwnEntries,
  );
  const receive = (from: NodeId, kind: string, clash: string, fields = {}) => {
    const verdict = {
      contenders: [],
      losers: [
        { owner: b, id: 4 },
        { owner: c, id: 5 },
      ],
      how: { kind: "exit" },
    };
    participant.message(from, {
      kind,
      scope: "s",
      name: "x",
      id: 1,
      clash,
      ...verdict,
      ...fields,
    } as unknown as ClashMessage);
    const answer = send.mock.lastCall?.[1];
    return answer.status?.kind ?? answer.done;
  };
  receive(b, "promise", "first");
  return { entry, participant, commitWinner, send, receive };
}

test("only one node at a time can lock a registration to resolve a name clash", () => {
  const { send, receive } = promised();
  expect(receive(c, "promise", "other")).toBe("busy");
  expect(send).toHaveBeenCalledWith(b, { kind: "promiseCheck", scope: "s", clash: "first", name: "x" });
  expect(receive(b, "promise", "second")).toBe("promised");
  expect(receive(c, "promise", "other", { id: 2 })).toBe("gone");
});

test("a node ignores an unlock message that belongs to a different name clash", () => {
  const { receive } = promised();
  receive(b, "unpromise", "earlier");
  expect(receive(c, "promise", "other")).toBe("busy");
  receive(b, "unpromise", "first");
  expect(receive(c, "promise", "other")).toBe("promised");
});

test("a lock taken for a name clash is freed if its owner dies or the registration ends", () => {
  const { entry, participant, receive } = promised();
  participant.peerDown(c);
  participant.nameTouched("x");
  expect(participant.strayPromises).toBe(1);
  participant.peerDown(b);
  expect(participant.strayPromises).toBe(0);
  receive(b, "promise", "second");
  entry.id = 2;
  participant.nameTouched("x");
  expect(participant.strayPromises).toBe(0);
});

test("only the node that has locked a registration can commit the result of its name clash", () => {
  const { commitWinner, receive } = promised();
  expect([
    receive(c, "pin", "first"),
    receive(b, "pin", "other"),
    receive(b, "pin", "first", { id: 2 }),
  ]).toEqual([false, false, false]);
  const contenders = [
    { pid: `${b}/1`, stamp: "new" },
    { pid: `${a}/1`, stamp: "old" },
    { pid: `${a}/2`, stamp: "new" },
  ];
  const inherited = [{ owner: c, id: 1 }];
  expect(receive(b, "pin", "first", { contenders, inherited })).toBe(true);
  expect(commitWinner.mock.calls.map((call) => call.slice(2))).toEqual([
    [undefined, { contenders, winner: `${a}/2`, losers: "exit" }, inherited],
  ]);
  expect(commitWinner.mock.lastCall?.[1]).toMatchObject([{ how: "clashExit" }, { how: "clashExit" }]);
  expect(receive(c, "promise", "other")).toBe("promised");
});

test("a node acknowledges a resent name clash result only if it has already applied all of it", () => {
  const { entry, commitWinner, receive } = promised();
  entry.supersedes.push({ owner: b, id: 4 }, { owner: c, id: 4 }, { owner: b, id: 5 });
  expect(receive(c, "pin", "other")).toBe(false);
  entry.supersedes.push({ owner: c, id: 5 });
  expect([receive(c, "pin", "other"), receive(c, "pin", "other", { id: 2 })]).toEqual([true, false]);
  expect(commitWinner).not.toHaveBeenCalled();
});
