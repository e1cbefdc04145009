import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { freePort } from "../support/free-port.ts";

const HEAP_MIB = 96;

/** Runs a program with default limits and a small heap. It fails if the heap runs out. */
async function run(program: string): Promise<Record<string, number>> {
  const source = `
    import { defineObject, embeddedBus, startNode } from "rollcall";
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    const node = await startNode({ cluster: "small", bus: embeddedBus({ port: ${await freePort()} }), logger });
    const turn = () => new Promise(setImmediate);
    const stuck = node.spawn(() => new Promise(() => {}));
    const report = (more) => (gc(), console.log(JSON.stringify({
      dropped: node.stats().messages.mailboxFull, heap: process.memoryUsage().heapUsed / 2 ** 20 / ${HEAP_MIB}, ...more })));
    ${program}
    await node.stop();`;
  const flags = [`--max-old-space-size=${HEAP_MIB}`, "--expose-gc", "--input-type=module", "--eval", source];
  return JSON.parse((await promisify(execFile)(process.execPath, flags)).stdout);
}

test("a mailbox drops no messages when its queued Buffers total twice the heap size", async () => {
  const program =
    "for (let sent = 0; sent < 400; sent += 1) node.send(stuck, Buffer.alloc(500_000)); report();";
  expect(await run(program)).toMatchObject({ dropped: 0 });
});

test.each([
  ["in one turn", ""],
  ["over many turns", "await turn();"],
])("a mailbox drops messages before they exhaust the heap (large strings sent %s)", async (_when, pause) => {
  const { dropped, heap } = await run(`
    for (let sent = 0; sent < 3_000; sent += 1) { node.send(stuck, String(sent).padEnd(100_000)); ${pause} }
    report();`);
  expect(dropped).toBeGreaterThan(2_000);
  expect(heap).toBeGreaterThan(0.55);
  expect(heap).toBeLessThan(0.8);
});

test("full mailboxes do not exhaust a heap that the application has already partly filled", async () => {
  const { heap, kept } = await run(`
    const own = Array.from({ length: 40 }, () => new Array(2 ** 17).fill(0));
    for (let sent = 0; sent < 1_000; sent += 1) { node.send(stuck, String(sent).padEnd(100_000)); await turn(); }
    report({ kept: own.length });`);
  expect(kept).toBe(40);
  expect(heap).toBeLessThan(0.85);
});
