import { expect, test } from "vitest";
import { OwnVerdicts } from "../../../../src/global/clash/own-verdicts.ts";
import { SeenClashes } from "../../../../src/global/clash/seen-clashes.ts";
import { MAX_REMEMBERED_CLASHES } from "../../../../src/global/limits.ts";
import type { SettledClash } from "../../../../src/global/table/name-ops.ts";
import { makePid } from "../../../../src/kernel/ids.ts";
import { metaOf, nodeNamed, stampAt } from "../entries.ts";

const settled = (revision: number): SettledClash => {
  const pid = makePid(nodeNamed("a"), 1);
  return {
    contenders: [{ pid, meta: metaOf("x"), stamp: stampAt(1), revision }],
    winner: pid,
    losers: "none",
  };
};

test("a name clash is not reported again while it is in the cache of seen clashes", () => {
  const heard = new SeenClashes();
  expect([heard.addIfNew(settled(0)), heard.addIfNew(settled(0))]).toEqual([true, false]);
  for (let revision = 1; revision < MAX_REMEMBERED_CLASHES; revision += 1) heard.addIfNew(settled(revision));
  expect(heard.addIfNew(settled(0)), "as many as are remembered").toBe(false);
  heard.addIfNew(settled(MAX_REMEMBERED_CLASHES));
  expect(heard.addIfNew(settled(0)), "one more").toBe(true);
});

test("a name clash's result is kept for as long as the winner holds the name", () => {
  const verdicts = new OwnVerdicts();
  verdicts.record("x", { serial: 3 }, settled(3));
  verdicts.dropIfEnded("x", { serial: 3 });
  expect(verdicts.of({ name: "x", serial: 3 })).toEqual(settled(3));
  expect(verdicts.of({ name: "x", serial: 4 })).toBeUndefined();
  verdicts.dropIfEnded("x", undefined);
  expect(verdicts.isEmpty).toBe(true);
});

test("the oldest results of name clashes are evicted when their cache is full", () => {
  const verdicts = new OwnVerdicts();
  for (let id = 0; id <= MAX_REMEMBERED_CLASHES; id += 1)
    verdicts.record(`n${id}`, { serial: id }, settled(id));
  expect([0, 1].map((id) => verdicts.of({ name: `n${id}`, serial: id })?.contenders.length)).toEqual([
    undefined,
    1,
  ]);
});

test("storing a name clash's result again postpones its eviction from the cache", () => {
  const verdicts = new OwnVerdicts();
  for (let id = 0; id < MAX_REMEMBERED_CLASHES; id += 1)
    verdicts.record(`n${id}`, { serial: id }, settled(id));
  for (const name of ["n0", "new"]) verdicts.record(name, { serial: 0 }, settled(0));
  expect(verdicts.of({ name: "n0", serial: 0 })).toEqual(settled(0));
});

test("two name clashes count as duplicates if they share a winner or, lacking one, their oldest registration", () => {
  const seen = new SeenClashes();
  const isNew = (nodes: string[], winner?: string) => {
    const contenders = nodes.map((node) => ({
      pid: makePid(nodeNamed(node), 1),
      meta: metaOf("x"),
      stamp: stampAt(1),
      revision: 1,
    }));
    return seen.addIfNew({
      contenders,
      winner: winner === undefined ? undefined : makePid(nodeNamed(winner), 1),
      losers: "none",
    });
  };
  expect([isNew(["a", "b"], "b"), isNew(["a", "c"], "c"), isNew(["c", "b"], "b")]).toEqual([
    true,
    true,
    false,
  ]);
  expect([isNew(["a", "b"]), isNew(["d", "b"]), isNew(["a", "d"])]).toEqual([true, true, false]);
});
