import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { startService } from "../src/http.ts";
import { type ClusterNode, embeddedBus, startNode } from "../src/index.ts";
import { memoryLeases } from "../src/testing.ts";
import { openBrowser } from "../test/support/browser/chromium.ts";
import { freePort } from "../test/support/network/free-port.ts";
import { createPartitionableBus } from "../tools/demo/partitionable-bus.ts";

/* Writes the README's picture: the live page of five nodes, after a device has connected to both sides of a split. */

const FILE = fileURLToPath(new URL("../docs/live-page.png", import.meta.url));
/** With the split, this fills the page's trend lines, which span a minute. */
const WARM_UP_MS = 52_000;

const port = await freePort();
const leases = memoryLeases();

async function start(name: string) {
  const bus = createPartitionableBus(embeddedBus({ port }));
  return { bus, node: await startNode({ cluster: "devices", name, bus, leases }) };
}

async function connectDevice(node: ClusterNode, id: string, site: string): Promise<void> {
  const device = node.spawn(() => "ok", {
    onNotice({ kind }): void {
      if (kind === "nameTakenOver") device.exit();
    },
  });
  await node.names.reregister(`device:${id}`, device, { meta: { site } });
  for (const group of ["devices", `site:${site}`]) node.groups.join(group, device);
}

const api = await start("api");
const service = await startService(api.node, { port: 0 });
const [first, second, third, worker] = await Promise.all([
  start("gateway-1"),
  start("gateway-2"),
  start("gateway-3"),
  start("worker"),
]);
await connectDevice(first.node, "door-4", "oslo");
await connectDevice(first.node, "meter-12", "oslo");
await connectDevice(second.node, "meter-31", "lima");
await connectDevice(third.node, "pump-7", "oslo");
await connectDevice(third.node, "valve-2", "lima");
await worker.node.strictNames.register("leader", worker.node.spawn(), { wait: true });
await api.node.strictNames.register("lock:firmware", api.node.spawn(), {
  wait: true,
  meta: { version: "2.4.1" },
});

const traffic = setInterval(() => {
  if (Math.random() < 0.6) void api.node.call({ name: "device:meter-12" }, "read");
  if (Math.random() < 0.2) worker.node.groups.publish("site:oslo", "report");
}, 20);

const browser = await openBrowser();
const page = await browser.newPage({ viewport: { width: 1440, height: 882 }, reducedMotion: "reduce" });
await page.goto(service.pageUrl);
await sleep(WARM_UP_MS);

const majority = [worker, second, first, api];
for (const { bus } of majority) bus.blockNodes([third.node.name]);
third.bus.blockNodes(majority.map(({ node }) => node.name));
await page.locator("#node-list [data-state=down]").waitFor();
await connectDevice(second.node, "pump-7", "oslo");
for (const { bus } of [third, ...majority]) bus.blockNodes([]);
await page.locator("#clash-rows", { hasText: "device:pump-7" }).waitFor();
await page.locator("#name-rows", { hasText: "device:valve-2" }).waitFor();
await page.locator("#strict-rows", { hasText: "leader" }).waitFor();
await page.getByText("10 memberships", { exact: true }).waitFor();
for (const note of await page.locator(".stale-note").all()) await note.waitFor({ state: "hidden" });
await page.screenshot({ path: FILE });

clearInterval(traffic);
await browser.close();
await service.close();
// The node `api` runs the bus, so it stops last.
for (const { node } of [third, ...majority]) await node.stop();
process.stdout.write(`Wrote ${FILE}\n`);
