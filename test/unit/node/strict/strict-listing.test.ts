import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../src/index.ts";
import { onThreeNodes } from "../three-nodes.ts";

function hold(node: ClusterNode, prefix: string, count: number) {
  const process = node.spawn();
  return Promise.all(
    Array.from({ length: count }, (_, index) =>
      node.strictNames.register(`${prefix}${index}`, process, { meta: new Map([["index", index]]) }),
    ),
  );
}

test("concurrent listings of strict names page beyond messageBytes", () =>
  onThreeNodes(
    async ([a, b, c]) => {
      const leases = [
        ...(await hold(a, "a", 150)),
        ...(await hold(b, "b", 150)),
        ...(await hold(b, "c", 150)),
      ];
      await (await b.scope("other")).strictNames.register("b-elsewhere", b.spawn());
      const [all, same, some] = await Promise.all([
        a.strictNames.list(),
        c.strictNames.list(),
        c.strictNames.list({ prefix: "b" }),
      ]);
      expect([...all.holders.keys()]).toEqual(leases.map(({ name }) => name).sort());
      expect(all.holders.get("b0")).toEqual({
        pid: leases[150]?.pid,
        node: b.id,
        token: leases[150]?.token,
        meta: new Map([["index", 0]]),
      });
      expect(same).toEqual({ holders: all.holders, unanswered: [] });
      expect(some.holders.size).toBe(150);
    },
    { limits: { messageBytes: 4_096 } },
  ));

test("a listing needs no quorum, and omits released and expired leases", () =>
  onThreeNodes(async ([a, b], sim) => {
    const [released] = await hold(b, "job", 2);
    await a.strictNames.lookup("job0");
    await released?.release();
    for (const server of sim.leases.servers) sim.leases.cut(server);
    expect([...(await a.strictNames.list()).holders.keys()]).toEqual(["job1"]);
    await sim.sleep(11_000);
    expect((await a.strictNames.list()).holders.size).toBe(0);
  }));

test("a listing resolves at its timeout and names the silent nodes, but an abort rejects", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    await Promise.all([hold(b, "b", 1), hold(c, "c", 1)]);
    sim.pause(c);
    const startMs = sim.nowMs;
    const { holders, unanswered } = await a.strictNames.list(undefined, { timeoutMs: 500 });
    expect([[...holders.keys()], unanswered]).toEqual([["b0"], [{ node: c.id, reason: "silent" }]]);
    const abort = new AbortController();
    const listing = a.strictNames.list(undefined, { signal: abort.signal });
    abort.abort("enough");
    await expect(listing).rejects.toBe("enough");
    expect(sim.nowMs - startMs).toBeLessThan(600);
  }));
