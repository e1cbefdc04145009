import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { expect, test } from "vitest";
import { WebSocket } from "ws";
import { PresenceBatch } from "../../../../../src/addons/channels/presence/presence-feeds.ts";
import { connect } from "../../../../../src/channels-client.ts";
import type { ClusterNode, PresenceEvent } from "../../../../../src/index.ts";
import { simulate } from "../../../../../src/testing.ts";
import { serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { JoinedChannel, PhoenixClient, PresenceView } from "../../../../support/channels/phoenix-client.ts";

const join = () => true;

test.each([
  [{}, {}, 20],
  [{ presenceBatchMs: 500 }, {}, 2],
  [{ presenceBatchMs: 500 }, { routing: "bus" }, 2],
] as const)("with %o and %o, 20 joins in a second cost %i diffs", async (batching, options, diffs) => {
  await simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const node = sim.nodes[0] as ClusterNode;
      const served = serveWithoutSockets(node, options);
      served.app.channel("hall", { presence: true, join, ...batching });
      const { connection, send, transport } = served.connect();
      send("1", "1", "hall", "phx_join", {});
      await sim.sleep(1_000);
      transport.take();
      for (let user = 0; user < 20; user += 1) {
        served.services.presence.track(node.spawn(), "hall", `${user}`, {});
        await sim.sleep(45);
      }
      await sim.sleep(500);
      expect(transport.takeEvents()).toEqual(Array(diffs).fill("presence_diff"));
      connection.closed();
    },
  });
});

test("Rollcall and Phoenix clients get the right list, joining before or during a batch", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const node = sim.nodes[0] as ClusterNode;
      const { app, services } = serveWithoutSockets(node, { connect: () => ({ id: "ann" }) });
      const server = createServer();
      app.channel("hall", { presence: true, presenceBatchMs: 10_000, join }).attach(server);
      await once(server.listen(0, "127.0.0.1"), "listening");
      const address = `127.0.0.1:${(server.address() as AddressInfo).port}/socket`;
      const track = (key: string) => {
        const process = node.spawn();
        services.presence.track(process, "hall", key, { as: 1 });
        return process;
      };
      const enter = async () => {
        const phoenix = new PhoenixClient(`ws://${address}`, "websocket");
        const channel = phoenix.socket.channel("hall");
        const view = new PresenceView(channel);
        await new JoinedChannel(channel).whenJoined();
        const client = connect(`http://${address}`, { transport: WebSocket });
        const room = client.channel("hall");
        room.subscribe(() => {});
        await sim.eventually(() => room.get().value?.["leaving"] !== undefined);
        return { client, phoenix, room, view };
      };
      const [leaving, changing] = [track("leaving"), track("changing")];
      const early = await enter();
      const brief = track("brief");
      track("staying");
      leaving.exit({ kind: "normal" });
      services.presence.update(changing, "hall", "changing", { as: 2 });
      const late = await enter();
      brief.exit({ kind: "normal" });
      services.presence.untrack(track("instant"), "hall", "instant");
      services.presence.update(changing, "hall", "changing", { as: 3 });
      for (const { room, view } of [early, late]) {
        await sim.eventually(() => !("leaving" in view.shown || room.get().value?.["leaving"]));
        expect(view.shown).toEqual({ ann: Array(4).fill(undefined), changing: [3], staying: [1] });
        expect(view.log).not.toContain("brief came");
        expect(room.get().value).toEqual(services.presence.list("hall"));
      }
      for (const { client, phoenix } of [early, late]) {
        client.close();
        phoenix[Symbol.dispose]();
      }
      await app.close();
      server.close();
    },
  }));

test("a presence batch drops a leave that is undone, and changes that a resync includes", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const sent: PresenceEvent[] = [];
      const batch = new PresenceBatch(100, (event) => sent.push(event));
      const ann = { ann: { metas: [{ phx_ref: "1" }] } };
      batch.add({ kind: "diff", joins: ann, leaves: {} });
      batch.add({ kind: "resync", presences: ann });
      batch.add({ kind: "diff", joins: {}, leaves: ann });
      batch.add({ kind: "diff", joins: ann, leaves: {} });
      await sim.sleep(200);
      expect(sent).toEqual([
        { kind: "resync", presences: ann },
        { kind: "diff", joins: {}, leaves: {} },
      ]);
    },
  }));

test("presenceBatchMs must be in range, and needs presence", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const { app } = serveWithoutSockets(sim.nodes[0] as ClusterNode);
      for (const presenceBatchMs of [-1, 0.5, 60_001])
        expect(() => app.channel("hall", { presence: true, presenceBatchMs, join })).toThrow(
          /from 0 to 60000/,
        );
      expect(() => app.channel("hall", { presenceBatchMs: 1, join })).toThrow(/needs presence/);
    },
  }));
