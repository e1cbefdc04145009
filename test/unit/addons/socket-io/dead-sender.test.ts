import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { Server } from "socket.io";
import { expect, test } from "vitest";
import { WebSocket } from "ws";
import { createAdapter, createEmitter } from "../../../../src/socket-io.ts";
import { simulate } from "../../../../src/testing.ts";

/** Each namespace has its own session, so one connection is enough. */
const NAMESPACES = Array.from({ length: 100 }, (_, index) => `/n${index}`);

/** Connects to all namespaces, and resolves when each has sent an event. Keeps what recovery needs in `sessions`. */
function dial(port: number | undefined, sessions: Record<string, object>): Promise<WebSocket> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}/socket.io/?EIO=4&transport=websocket`);
  let events = 0;
  return new Promise((resolve, reject) => {
    socket.on("error", reject).on("message", (data) => {
      const [, kind, name = "", json = ""] = /^(\d+)(?:(\/n\d+),)?(.*)/.exec(String(data)) ?? [];
      if (kind === "0")
        for (const each of NAMESPACES) socket.send(`40${each},${JSON.stringify(sessions[each] ?? {})}`);
      if (kind === "40") sessions[name] = { pid: JSON.parse(json).pid };
      if (kind !== "42") return;
      sessions[name] = { ...sessions[name], offset: JSON.parse(json).at(-1) };
      if (++events === NAMESPACES.length) resolve(socket);
    });
  });
}

/** Counts the entries that loops visit in tables of deferred sessions. No metric shows them. */
async function countVisits(work: () => Promise<unknown>): Promise<number> {
  const iterate = Map.prototype[Symbol.iterator];
  let visits = 0;
  Map.prototype[Symbol.iterator] = function (this: Map<unknown, unknown>) {
    if ("isWithheld" in Object(this.values().next().value)) visits += this.size;
    return iterate.call(this);
  };
  try {
    await work();
  } finally {
    Map.prototype[Symbol.iterator] = iterate;
  }
  return visits;
}

test("a recovery does not visit the other sessions that wait for a dead emitter", () =>
  simulate({
    seeds: 1,
    async workload(sim) {
      const [worker, ...nodes] = sim.nodes;
      const servers: Server[] = [];
      const ports: number[] = [];
      let recovered = 0;
      for (const node of nodes) {
        const http = createServer();
        const io = new Server(http, {
          connectionStateRecovery: {},
          adapter: createAdapter(node, { onError() {} }),
        });
        for (const name of NAMESPACES)
          io.of(name).on("connection", (socket) => {
            if (socket.recovered) recovered += 1;
            socket.emit("hello");
          });
        await once(http.listen(0, "127.0.0.1"), "listening");
        servers.push(io);
        ports.push((http.address() as AddressInfo).port);
      }
      if (worker === undefined) throw new Error("no nodes");
      createEmitter(worker, { onError() {} });
      await sim.sleep(500);
      sim.kill(worker);
      await sim.sleep(2_000);
      const sessions = {};
      (await dial(ports[0], sessions)).terminate();
      await sim.sleep(20);
      // The timer visits each session every 100 ms.
      const visits = await countVisits(() => dial(ports[1], sessions).then(() => sim.sleep(200)));
      for (const io of servers) await io.close();
      expect(recovered).toBe(NAMESPACES.length);
      expect(visits).toBeGreaterThan(0);
      expect(visits).toBeLessThan(20 * NAMESPACES.length);
    },
  }));
