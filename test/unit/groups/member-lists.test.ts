import fc from "fast-check";
import { afterEach, expect, test, vi } from "vitest";
import { Entry } from "../../../src/groups/entry.ts";
import { GroupTable } from "../../../src/groups/group-table.ts";
import { hashText, rendezvousWeight } from "../../../src/kernel/hash.ts";
import type { NodeId } from "../../../src/kernel/ids.ts";
import { nodeNamed } from "../global/entries.ts";
import { metaOf } from "./meta.ts";

afterEach(() => void vi.restoreAllMocks());

const [here, there, third] = [nodeNamed("here"), nodeNamed("there"), nodeNamed("third")];

/** All nodes use the same serials, as real nodes do. */
function setUp(perNode: number) {
  const table = new GroupTable(here);
  let sequence = 0;
  const put = (node: NodeId, serial: number) =>
    table.apply(node, ++sequence, {
      kind: "memberPut",
      group: "g",
      serial,
      meta: metaOf(sequence),
      joins: 1,
    });
  const drop = (node: NodeId, serial: number) =>
    table.apply(node, ++sequence, { kind: "memberDrop", isShutdown: undefined, group: "g", serial });
  for (let serial = 1; serial <= perNode; serial += 1) for (const node of [here, there]) put(node, serial);
  return { table, put, drop };
}

test("lists and hash picks that follow changes equal those made from scratch", () => {
  const step = fc.tuple(
    fc.constantFrom("put", "put", "put", "put", "drop", "drop", "drop", "read", "read", "purge"),
    fc.constantFrom(here, there, third),
    fc.integer({ min: 1, max: 16 }),
  );
  const steps = fc.array(step, { minLength: 40, maxLength: 80 });
  const check = fc.property(fc.nat(14), steps, (size, steps) => {
    const changes = setUp(size);
    const { table } = changes;
    for (const [kind, node, serial] of steps) {
      if (kind === "put" || kind === "drop") changes[kind](node, serial);
      if (kind === "purge" && serial < 4) table.purge(node);
      if (kind !== "read") continue;
      const all = table.snapshot().get("g") ?? [];
      const local = all.filter((member) => member.node === here);
      expect([table.members("g"), table.sharedMembers("g"), table.localMembers("g")]).toEqual([
        all,
        all,
        local,
      ]);
      const weightOf = (pid: string) => rendezvousWeight(hashText(`key ${serial}`), hashText(pid));
      const [best] = all.toSorted((left, right) => weightOf(right.pid) - weightOf(left.pid));
      expect(table.pickByHash("g", `key ${serial}`)).toEqual(best);
    }
  });
  fc.assert(check, { numRuns: 100, seed: 1 });
});

test.each(["local", "remote"])("%s changes build and hash only the changed members", (where) => {
  const node = where === "local" ? here : there;
  const { table, put, drop } = setUp(200);
  table.pickByHash("g", "key");
  const toMember = vi.spyOn(Entry.prototype, "toMember");
  // Hashing a text begins with its first character.
  const charCodeAt = vi.spyOn(String.prototype, "charCodeAt");
  for (let serial = 1; serial <= 50; serial += 1) {
    drop(node, serial);
    put(node, 100 + serial);
    put(node, 200 + serial);
  }
  table.pickByHash("g", "key");
  const { calls, contexts } = charCodeAt.mock;
  const hashed = contexts.filter((text, call) => calls[call]?.[0] === 0 && String(text).includes("@"));
  charCodeAt.mockRestore();
  expect(table.members("g")).toHaveLength(400);
  // Joins and updates build a member. Only joins hash a pid.
  expect([toMember.mock.calls.length, hashed.length]).toEqual([100, 50]);
});

test("a list that is no longer read stops following its group", () => {
  const { table, put } = setUp(20);
  const before = table.members("g");
  const toMember = vi.spyOn(Entry.prototype, "toMember");
  for (let serial = 21; serial <= 2_020; serial += 1) put(here, serial);
  expect(toMember).toHaveBeenCalledTimes(256);
  expect([before.length, table.members("g").length]).toEqual([40, 2_040]);
});
