import { beforeEach, describe, expect, test } from "vitest";
import { LostNodesTable } from "../../../../src/addons/http/feeds/lost-nodes.ts";

const NOON = "2026-01-01T12:00:00.000Z";
const LATER = "2026-01-01T12:00:20.000Z";
const SILENT = { kind: "nodeDown", node: "perth@1", cause: "silent" };

describe("recently lost nodes", () => {
  let up: Map<string, string>;
  let turn: (() => void)[];
  let received: { readonly key: string; readonly event: string; readonly text: string }[];
  let table: LostNodesTable;

  beforeEach(() => {
    up = new Map([["perth@1", "perth"]]);
    turn = [];
    received = [];
    const nodes = {
      has: (id: string) => up.has(id),
      hasName: (name: string) => [...up.values()].includes(name),
    };
    table = new LostNodesTable((run) => turn.push(run), nodes, { append: (change) => received.push(change) });
  });

  const down = (id = "perth@1", name = "perth", at = NOON) => {
    up.delete(id);
    table.apply("nodes", { event: "down", key: id, data: { id, name, reason: SILENT } }, at);
  };
  const comesUp = (id: string, name: string, at: string) => {
    up.set(id, name);
    table.apply("nodes", { event: "up", key: id, data: { id, name } }, at);
  };
  const purged = (reason: object = SILENT) =>
    table.apply("names", { event: "unregistered", key: "a", data: { reason } }, NOON);
  const left = () => table.apply("groups", { event: "left", key: "g", data: { reason: SILENT } }, NOON);
  const rows = () => Array.from(table.rows(), (row) => JSON.parse(row.text()) as Record<string, unknown>);

  test("the report of a lost node counts all names and group members that were removed with it", () => {
    purged();
    left();
    down();
    purged();
    purged({ kind: "normal" });
    expect(rows()).toEqual([
      { id: "perth@1", name: "perth", reason: SILENT, at: NOON, names: 2, members: 1 },
    ]);
  });

  test("the names and members removed with a lost node are reported in a single update", () => {
    down();
    for (let count = 0; count < 1_000; count += 1) purged();
    expect(received).toEqual([]);
    expect(turn).toHaveLength(1);
    for (const run of turn) run();
    expect(received.map(({ event, key }) => [event, key])).toEqual([["lost", "perth@1"]]);
    expect(JSON.parse(received[0]?.text ?? "")).toMatchObject({ names: 1_000 });
  });

  test("the live page counts lost names separately for each outage of a node", () => {
    purged();
    down();
    comesUp("perth@1", "perth", LATER);
    expect(rows()).toMatchObject([{ names: 1, backAt: LATER }]);
    purged();
    purged();
    down();
    expect(rows()).toEqual([
      { id: "perth@1", name: "perth", reason: SILENT, at: NOON, names: 2, members: 0 },
    ]);
  });

  test("a lost node is reported as back after it restarts, regardless of event order", () => {
    comesUp("perth@2", "perth", LATER);
    down("perth@1", "perth", LATER);
    purged();
    expect(rows()).toMatchObject([{ id: "perth@1", backAt: LATER, names: 1 }]);
    up.delete("perth@2");
    down("oslo@1", "oslo");
    comesUp("oslo@2", "oslo", LATER);
    expect(rows()).toMatchObject([{ id: "perth@1" }, { id: "oslo@1", backAt: LATER }]);
  });

  test("the list of lost nodes evicts the oldest first", () => {
    for (let count = 0; count < 150; count += 1) down(`n${count}@1`, `n${count}`);
    expect(rows()).toHaveLength(100);
    expect(rows()[0]).toMatchObject({ name: "n50" });
  });
});
