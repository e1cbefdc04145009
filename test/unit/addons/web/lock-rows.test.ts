import { expect, test } from "vitest";
import { listLocks, lockRows } from "../../../../src/addons/web/lock-rows.ts";
import type { ClusterNode } from "../../../../src/index.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

const PATIENT = { timeoutMs: 600_000 };
const nothing = (): void => {};

async function rowsOf({ strictNames }: ClusterNode) {
  const { figures, holders } = await listLocks(strictNames, undefined, { timeoutMs: 500 });
  return lockRows(holders, figures);
}

test("a lock's row counts each waiting caller once, across nodes", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const options = { ...PATIENT, permits: 3 };
    const held = [await a.strictNames.lock("api", options)];
    await sim.sleep(5_000);
    held.push(await b.strictNames.lock("api", options));
    expect(await rowsOf(c)).toMatchObject([
      { name: "api", summary: "2 of 3 permits", holders: [{ node: a.id }, { node: b.id }], waiting: 0 },
    ]);
    held.push(await b.strictNames.lock("api", options));
    const waiting = [a, b, b, b, b, b, c].map((node) => node.strictNames.withLock("api", nothing, options));
    const elsewhere = await (await a.scope("other")).strictNames.lock("api", { permits: 9 });
    await sim.sleep(1_000);
    expect(await rowsOf(c)).toMatchObject([{ summary: "3 of 3 permits", waiting: 7 }]);
    await Promise.all([...[...held, elsewhere].map((lock) => lock.release()), ...waiting]);
    await sim.sleep(1_000);
    expect(await rowsOf(c)).toEqual([]);
  }));

test("a writer waits while it collects permits, and is then one holder", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    // The plain lock keeps the reader from permit 0, which the writer needs first.
    const plain = await a.strictNames.lock("db");
    const reader = await a.strictNames.lock("db", { permits: 4 });
    await plain.release();
    const writing = b.strictNames.lock("db", { ...PATIENT, permits: 4, take: "all" });
    await sim.sleep(10_000);
    expect(await rowsOf(c)).toMatchObject([
      { summary: "1 of 4 permits, 3 reserved for a writer", holders: [{ node: a.id }], waiting: 1 },
    ]);
    await reader.release();
    await using writer = await writing;
    await sim.sleep(2_000);
    const [row] = await rowsOf(c);
    expect(row).toMatchObject({ summary: "a writer has 4 of 4 permits", waiting: 0 });
    expect(row?.holders).toMatchObject([{ node: b.id, token: writer.token }]);
    expect(row?.heldMs).toBeCloseTo(2_000, -3);
  }));

test("rows of plain locks, arrays, registered names and singletons have their waiters", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const lock = await a.strictNames.lock("y");
    const both = b.strictNames.withLock(["x", "y", "z"], nothing, PATIENT);
    const lease = await a.strictNames.register("leader", a.spawn());
    const next = b.strictNames.register("leader", b.spawn(), { ...PATIENT, wait: true });
    for (const node of [a, b, c]) node.singleton("job", () => ({}), { strict: true });
    await sim.sleep(10_000);
    const rows = await rowsOf(c);
    expect(rows.map(({ name, summary, waiting }) => [name, summary, waiting])).toEqual([
      ["job", "1 holder", 2],
      ["leader", "1 holder", 1],
      ["x", "1 holder", 0],
      ["y", "1 holder", 1],
    ]);
    await Promise.all([lock.release(), lease.release(), both, next]);
  }));

test("the time held survives lookups, and a step of the wall clock", () =>
  onThreeNodes(async ([a, , c], sim) => {
    await using _ = await a.strictNames.lock("report");
    await sim.sleep(20_000);
    await a.strictNames.lookup("report");
    sim.skew(a, -3_600_000);
    expect((await rowsOf(c))[0]?.heldMs).toBeCloseTo(20_000, -3);
  }));

test("a lock whose holder has crashed keeps a row for its waiters", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    await a.strictNames.register("report", a.spawn());
    const waiting = b.strictNames.withLock("report", nothing, PATIENT);
    await sim.sleep(100);
    sim.kill(a);
    expect(await rowsOf(c)).toMatchObject([
      { name: "report", summary: "no known holder", holders: [], heldMs: null, waitingAtLeast: 1 },
    ]);
    await waiting;
  }));

test("waiters are counted once over many pages", () =>
  onThreeNodes(
    async ([a, b, c], sim) => {
      const names = Array.from({ length: 120 }, (_, index) => `lock:${index}`);
      const held = await Promise.all(names.map((name, index) => (index % 3 ? a : b).strictNames.lock(name)));
      const waiting = names.map((name) => b.strictNames.withLock(name, nothing, PATIENT));
      await sim.sleep(1_000);
      const rows = await rowsOf(c);
      expect(rows.map((row) => [row.holders.length, row.waiting])).toEqual(names.map(() => [1, 1]));
      await Promise.all([...held.map((lock) => lock.release()), ...waiting]);
    },
    { limits: { messageBytes: 4_096 } },
  ));
