import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { expect, test } from "vitest";
import { TEST_WORKER_FLAGS } from "../../../support/processes/node-flags.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

const AT_ONCE = 5_000;
const ACTIVATIONS = Number(process.env["ACTIVATIONS"] ?? 20_000);

const PROGRAM = `
import { defineObject, natsBus, startNode } from "rollcall";

const node = await startNode({ cluster: "memory", bus: natsBus({ servers: process.argv[1] }) });
// It keeps nothing, so that the heap shows what the node keeps.
const store = { claim: async () => ({ turn: 1n }), save: async () => "saved", due: async () => [] };
const define = (name, idleMs) => defineObject(name, { idleMs, state: () => ({}), calls: { look: () => 1 } });
const [Brief, Lasting] = [define("brief", 100), define("lasting", 3_600_000)];
for (const type of [Brief, Lasting]) node.host(type, { store });
let keys = 0;
const start = (type) => Promise.all(Array.from({ length: ${AT_ONCE} }, () => node.object(type, "k" + keys++, { timeoutMs: 300_000 }).look()));
const heap = () => (gc(), gc(), process.memoryUsage().heapUsed);
async function startAndEnd(count) {
  for (let begun = 0; begun < count; begun += ${AT_ONCE}) await start(Brief);
  while (node.stats().objects.active > 0) await new Promise((resolve) => setTimeout(resolve, 50));
  const { processes, subscriptions, monitors, watches, pendingCalls } = node.stats();
  return { bytes: heap(), held: { processes, subscriptions, monitors, watches, pendingCalls } };
}
const before = await startAndEnd(${2 * AT_ONCE});
const after = await startAndEnd(${ACTIVATIONS});
await start(Lasting);
const withShards = heap();
await start(Lasting);
console.log(JSON.stringify({ before, after, idleBytes: (heap() - withShards) / ${AT_ONCE} }));
await node.stop();
`;

test("an idle durable object uses less than 2 KiB, and stopped objects leak no memory", async () => {
  await using nats = await NatsServer.start();
  const words = [...TEST_WORKER_FLAGS, "--expose-gc", "--input-type=module", "--eval", PROGRAM, nats.url];
  const { stdout } = await promisify(execFile)(process.execPath, words);
  const { before, after, idleBytes } = JSON.parse(stdout);
  if (process.env["ACTIVATIONS"] !== undefined) process.stdout.write(stdout);
  expect(idleBytes).toBeLessThan(2_048);
  expect(after.held).toEqual(before.held);
  // Allows for variation in compiled code. Leaking one Map entry per object would exceed this limit.
  expect(after.bytes - before.bytes).toBeLessThan(1_000_000);
});
