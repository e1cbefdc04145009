import { createServer } from "node:http";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { createChannels } from "../../../../../src/channels.ts";
import { connect } from "../../../../../src/channels-client.ts";
import { type ClusterNode, defineObject, type Routing } from "../../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../../src/testing.ts";
import { ROUTINGS } from "../../../../support/routings.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const emits = { price: z.object({ price: z.number() }) };
const Counter = defineObject("counter", {
  state: () => 0,
  calls: { add: (self) => (self.state += 1) },
  reads: { get: (state) => state },
});

/** A page on the server `web`, whose prices the node `worker` changes. */
async function openPage(sim: Simulation, routing: Routing) {
  const [web, worker] = sim.nodes as [ClusterNode, ClusterNode];
  const access = { isAllowed: true };
  const appOn = (node: ClusterNode) =>
    createChannels(node, { connect: () => ({ id: "ann" }), logger, routing, store: sim.objects })
      .channel("prices", { join: () => access.isAllowed, emits })
      .channel("room:*", { join: () => true, emits })
      .channel("log", { join: () => true, emits, history: true })
      .channel("lobby", { join: () => true, emits, presence: true })
      .live("counter:*", Counter, { join: () => true, read: "get" });
  const [server, app] = [appOn(web), appOn(worker)];
  worker.host(Counter);
  server.attach(createServer().listen(3000));
  await sim.settle();
  const client = connect<typeof app>("http://127.0.0.1:3000/socket");
  const prices = client.channel("prices");
  const page = { statuses: [] as string[], shown: 0 };
  let price = 1;
  prices.on("price", (event) => (page.shown = event.price));
  prices.subscribe(({ status }) => {
    page.statuses.push(status);
    if (status === "live") page.shown = price;
  });
  await sim.eventually(() => page.shown === 1);
  page.statuses.length = 0;
  const raise = () => app.to("prices").broadcast("price", { price: ++price });
  return { access, app, client, page, raise, sim, web, worker };
}
type Stage = Awaited<ReturnType<typeof openPage>>;

async function withPage(routing: Routing, run: (stage: Stage) => Promise<void>): Promise<void> {
  await simulate({
    seeds: 1,
    options: { logger },
    async workload(sim) {
      const stage = await openPage(sim, routing);
      await run(stage);
      stage.client.close();
    },
  });
}

/** Runs `action` while the nodes regard each other as down, and waits until the pages are back. */
async function inOutage({ sim, web }: Stage, action: () => unknown, cut = () => sim.disconnect(web)) {
  cut();
  await sim.sleep(10_000);
  await action();
  sim.heal();
  await sim.sleep(10_000);
}

describe.each(ROUTINGS)("with %s routing", (routing) => {
  test.each<[string, (stage: Stage) => void]>([
    ["its server loses the bus", ({ sim, web }) => sim.disconnect(web)],
    ["the network splits", ({ sim, web }) => sim.partition([web], sim.nodes.slice(1))],
  ])("a page reloads once after the gap if %s", (_, cut) =>
    withPage(routing, async (stage) => {
      await inOutage(stage, stage.raise, () => cut(stage));
      expect(stage.page).toEqual({ statuses: ["stale", "live"], shown: 2 });
    }),
  );

  test("history, presence and live objects are right after a gap", () =>
    withPage(routing, async (stage) => {
      const { app, client, sim, worker } = stage;
      const [lobby, counter] = [client.channel("lobby"), client.live("counter:a")];
      const logged: number[] = [];
      client.channel("log").on("price", ({ price }) => logged.push(price));
      lobby.subscribe(() => {});
      counter.subscribe(() => {});
      await sim.eventually(() => counter.get().status === "live");
      await inOutage(stage, async () => {
        await app.to("log").broadcast("price", { price: 1 });
        await worker.object(Counter, "a").add();
      });
      await app.to("log").broadcast("price", { price: 2 });
      await sim.sleep(1_000);
      expect(logged).toEqual([1, 2]);
      expect(counter.get()).toMatchObject({ status: "live", value: 1 });
      expect(lobby.get()).toMatchObject({ status: "live", value: { ann: { metas: [{}] } } });
    }));

  test("a short reset makes a page reload only if broadcasts can be lost", () =>
    withPage(routing, async ({ page, raise, sim, web }) => {
      sim.disconnect(web);
      await raise();
      await sim.sleep(200);
      sim.reconnect(web);
      await sim.sleep(5_000);
      expect(page).toEqual({ statuses: routing === "bus" ? ["stale", "live"] : [], shown: 2 });
    }));
});

test("a page reloads if all peers have left while its server was off the bus", () =>
  withPage("table", async (stage) => {
    const { raise, sim } = stage;
    await inOutage(stage, async () => {
      await raise();
      await Promise.all(sim.nodes.slice(1).map((node) => node.stop()));
    });
    expect(stage.page).toEqual({ statuses: ["stale", "live"], shown: 2 });
  }));

test("a page stays live when another node is killed", () =>
  withPage("table", async ({ page, sim, worker }) => {
    sim.kill(worker);
    await sim.sleep(15_000);
    expect(page.statuses).toEqual([]);
  }));

test("a page reloads if a node stops before its last broadcast has arrived", () =>
  withPage("table", async ({ page, raise, sim, web, worker }) => {
    sim.deafen(worker, web);
    await raise();
    await sim.sleep(10);
    sim.heal();
    sim.deafen(web, worker);
    await worker.stop();
    await sim.sleep(15_000);
    expect(page).toEqual({ statuses: ["stale", "live"], shown: 2 });
  }));

test("a user whose removal was lost in a gap is refused afterwards", () =>
  withPage("table", async (stage) => {
    await inOutage(stage, () => {
      stage.access.isAllowed = false;
      stage.app.to("prices").remove("ann");
    });
    expect(stage.page.statuses).toEqual(["stale", "refused"]);
  }));

test("the rejoins after a gap come in batches", () =>
  withPage("table", async (stage) => {
    const { sim } = stage;
    const clients = Array.from({ length: 5 }, () => connect<Stage["app"]>("http://127.0.0.1:3000/socket"));
    const rooms = clients.flatMap((client) =>
      Array.from({ length: 80 }, (_, index) => client.channel(`room:${index}`)),
    );
    for (const room of rooms) room.subscribe(() => {});
    await sim.eventually(() => rooms.every((room) => room.get().status === "live"));
    const staleAtMs: number[] = [];
    for (const room of rooms) room.subscribe(({ status }) => status === "stale" && staleAtMs.push(sim.nowMs));
    await inOutage(stage, () => undefined);
    expect(staleAtMs).toHaveLength(rooms.length);
    expect(Math.max(...staleAtMs) - Math.min(...staleAtMs)).toBeGreaterThan(100);
    for (const client of clients) client.close();
  }));
