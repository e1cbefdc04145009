import { createServer, type Server } from "node:http";
import type { AddressInfo } from "node:net";
import { WebSocket } from "ws";
import { z } from "zod";
import { createChannels } from "../../src/channels.ts";
import { startService } from "../../src/http.ts";
import { type ClusterNode, defineObject, defineService, embeddedBus, startNode } from "../../src/index.ts";
import { SystemRandom } from "../../src/kernel/system-random.ts";
import { pause } from "../../src/kernel/time/clock.ts";
import { realClock } from "../../src/kernel/time/real-clock.ts";

/* A sample application for the live page: five nodes in this process, and simulated customers. It has a bus of its own. */

const CUSTOMERS_PER_SERVER = 12;
const ROOMS = ["room:lobby", "room:lobby", "room:lobby", "room:support", "room:support", "room:auction"];

const random = new SystemRandom();
const below = (limit: number): number => random.u32() % limit;
const work = (maxMs: number): Promise<void> => pause(realClock, below(maxMs));

const Catalog = defineService("catalog", { reads: { search: () => work(12) } });
const Prices = defineService("prices", { reads: { quote: () => 1 + below(50) } });
const Payments = defineService("payments", {
  calls: {
    charge: async () => {
      await work(200);
      if (below(25) === 0) throw Object.assign(new Error("The card was declined."), { code: "DECLINED" });
    },
  },
});
const Cart = defineObject("cart", {
  state: () => ({ total: 0 }),
  calls: { add: (self, price: number) => (self.state.total += price) },
});
const Product = defineObject("product", {
  state: () => ({ sold: 0 }),
  calls: { sell: (self) => (self.state.sold += 1) },
});

/** Runs the shop until `interrupted` resolves. */
export async function runShop(busPort: number, interrupted: Promise<unknown>): Promise<void> {
  const start = (name: string) =>
    startNode({ cluster: "shop", name, bus: embeddedBus({ port: busPort }), secret: false });
  const first = await start("web-1");
  const page = await startService(first, { port: 0 });
  const webs = [first, await start("web-2")];
  const workers = await Promise.all(["worker-1", "worker-2", "worker-3"].map(start));
  for (const [index, worker] of workers.entries()) {
    for (const service of [Prices, index === 0 ? Payments : Catalog]) worker.serve(service);
    for (const type of [Cart, Product]) worker.host(type);
    worker.singleton("daily-report", () => ({}));
  }
  const closing = new AbortController();
  const sites = webs.map((node) => runSite(node, closing.signal));
  process.stdout.write(
    `A sample shop runs on five nodes. Open ${page.pageUrl} in a browser. Press Ctrl-C to stop.\n`,
  );
  await Promise.race([interrupted, ...sites]);
  closing.abort();
  await Promise.all(sites);
  await page.close();
  // The first node runs the bus, so it stops last.
  for (const node of [...webs, ...workers].reverse()) await node.stop();
}

async function runSite(node: ClusterNode, signal: AbortSignal): Promise<void> {
  const server = createServer();
  const message = z.object({ text: z.string() });
  const channels = createChannels(node, { connect: ({ params }) => ({ id: String(params["id"]) }) })
    .channel("room:*", {
      join: () => true,
      accepts: { say: message },
      emits: { said: message },
      on: { say: (said, { broadcast }) => broadcast("said", said) },
    })
    .attach(server);
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  await Promise.all(
    Array.from({ length: CUSTOMERS_PER_SERVER }, (_, index) => runCustomer(node, server, index, signal)),
  );
  await channels.close();
  server.close().closeAllConnections();
}

async function runCustomer(
  node: ClusterNode,
  server: Server,
  index: number,
  signal: AbortSignal,
): Promise<void> {
  const id = `${node.name}-${index}`;
  const { port } = server.address() as AddressInfo;
  // Importing Rollcall's browser client here would make the build split it into several files.
  const socket = new WebSocket(`ws://127.0.0.1:${port}/socket/websocket?vsn=2.0.0&id=${id}`);
  await new Promise((resolve, reject) => socket.on("open", resolve).on("error", reject));
  const push = (event: string, payload: object): void =>
    socket.send(JSON.stringify(["1", "1", ROOMS[index % ROOMS.length], event, payload]));
  push("phx_join", {});
  const visit = async (): Promise<void> => {
    await node.service(Catalog).search();
    if (below(3) === 0) push("say", { text: "Is this in stock?" });
    if (below(2) === 0) return;
    await node.object(Cart, `${id}-${below(8)}`).add(await node.service(Prices).quote());
    if (below(3) > 0) return;
    await node.service(Payments).charge();
    await node.object(Product, `item-${below(40)}`).sell();
  };
  while (!signal.aborted) {
    // Some payments fail on purpose, so that the page has errors to show.
    await visit().catch(() => undefined);
    await work(800);
  }
  socket.close();
}
