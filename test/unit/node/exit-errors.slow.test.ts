import { expect, test } from "vitest";
import { simulate } from "../../../src/testing.ts";
import { heapUsed } from "../../support/memory/heap.ts";

const BODY_BYTES = 500_000;
const LARGE: readonly ((body: string) => unknown)[] = [
  (body) => body,
  (body) => new Error(body),
  (body) => new Error("failed", { cause: { body } }),
  (body) => Object.assign(new Error("failed"), { read: () => body }),
];

test("large errors of ended processes leave memory", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      for (const node of sim.nodes) {
        const before = heapUsed();
        const pids = [];
        for (let round = 0; round < 20; round += 1) {
          for (const errorOf of LARGE) {
            const worker = node.spawn();
            pids.push(worker.pid);
            node.groups.join("workers", worker);
            await node.names.register("worker", node.spawn());
            await node.names.reregister("worker", worker);
            worker.exit({ kind: "error", error: errorOf(Buffer.alloc(BODY_BYTES, "x").toString()) });
          }
        }
        await sim.sleep(1_000);
        expect(heapUsed() - before).toBeLessThan(12 * BODY_BYTES);
        const downs = await Promise.all(pids.map((pid) => node.monitor(pid).down));
        expect(downs[2]?.reason).toMatchObject({ kind: "error", error: { message: "failed" } });
      }
    },
  }));

test("a late monitor gets a small or still referenced error whole", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      for (const node of sim.nodes) {
        const fail = (error: unknown) => {
          const worker = node.spawn();
          worker.exit({ kind: "error", error });
          return worker.pid;
        };
        const held = new Error("x".repeat(BODY_BYTES));
        const small = fail(Object.assign(new Error("failed"), { status: 502 }));
        const large = fail(held);
        await sim.sleep(1_000);
        heapUsed();
        expect((await node.monitor(small).down).reason).toMatchObject({ error: { status: 502 } });
        const { reason } = await node.monitor(large).down;
        expect(reason.kind === "error" && reason.error === held).toBe(true);
      }
    },
  }));

test("the cause of a queued exit error counts against watchBytes", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    options: { limits: { watchBytes: 4 * BODY_BYTES } },
    async workload(sim) {
      for (const node of sim.nodes) {
        await using watch = node.groups.watch("workers");
        await watch.next();
        for (let round = 0; round < 5; round += 1) {
          const worker = node.spawn();
          node.groups.join("workers", worker);
          worker.exit({ kind: "error", error: new Error("failed", { cause: Buffer.alloc(BODY_BYTES) }) });
        }
        expect((await watch.next()).value?.kind).toBe("resync");
      }
    },
  }));
