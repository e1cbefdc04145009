import { createServer } from "node:http";
import { Server } from "socket.io";
import { expect, test } from "vitest";
import { WebSocket } from "ws";
import type { ClusterNode } from "../../../../src/index.ts";
import { createAdapter, createEmitter } from "../../../../src/socket-io.ts";
import { simulate } from "../../../../src/testing.ts";

test.each([
  ["arrives after a short outage", 10_000, { sockets: 0, isReported: false }],
  ["is lost and reported after peerTimeoutMs", 130_000, { sockets: 1, isReported: true }],
])("disconnectSockets %s", async (_, outageMs, expected) => {
  await simulate({
    seeds: 1,
    nodes: 2,
    options: { logger: { debug() {}, info() {}, warn() {}, error() {} } },
    async workload(sim) {
      const [web, worker] = sim.nodes as [ClusterNode, ClusterNode];
      let isReported = false;
      const adapter = createAdapter(web, { onError: () => (isReported = true) });
      const io = new Server(createServer().listen(3000), { adapter });
      const emitter = createEmitter(worker, { onError() {} });
      const socket = new WebSocket("ws://127.0.0.1:3000/socket.io/?EIO=4&transport=websocket");
      socket.on("message", (data) => {
        if (String(data).startsWith("0")) socket.send("40");
        if (String(data) === "2") socket.send("3");
      });
      await sim.eventually(() => io.sockets.sockets.size === 1);
      await sim.sleep(1_000);
      sim.disconnect(web);
      await sim.sleep(2_000);
      emitter.disconnectSockets(true);
      await sim.sleep(outageMs);
      sim.reconnect(web);
      await sim.sleep(10_000);
      expect({ sockets: io.sockets.sockets.size, isReported }).toEqual(expected);
      await emitter.close();
      await io.close();
    },
  });
});
