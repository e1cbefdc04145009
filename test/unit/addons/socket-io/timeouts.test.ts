import { once } from "node:events";
import { createServer } from "node:http";
import { Server } from "socket.io";
import { io as connectSocket } from "socket.io-client";
import { expect, test } from "vitest";
import { createAdapter, createEmitter } from "../../../../src/socket-io.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

const DEFAULT_MS = 5_000;

test("each request to a paused server fails after its own timeout, in every pause", () =>
  onThreeNodes(
    async ([a, b, c], sim) => {
      const paused = new Server(createServer().listen(3000, "127.0.0.1"), { adapter: createAdapter(a) });
      const io = new Server(createServer(), { adapter: createAdapter(b) });
      const emitter = createEmitter(c);
      const client = connectSocket("http://127.0.0.1:3000", { transports: ["websocket"], forceNew: true });
      client.on("ask", (reply) => reply(1));
      paused.on("ask", (reply) => reply(1));
      const [socket] = await once(paused.sockets, "connection");
      await socket.join("room");
      await sim.sleep(1_000);

      const requests: [name: string, timeoutMs: number, send: () => Promise<unknown[]>][] = [
        ["serverSideEmitWithAck", DEFAULT_MS, () => io.serverSideEmitWithAck("ask")],
        ["emitter emitWithAck", DEFAULT_MS, () => emitter.emitWithAck("ask")],
      ];
      for (const [name, target] of Object.entries({ server: io, room: io.to("room"), emitter })) {
        for (const ms of [6_000, 300, 1_200]) {
          requests.push([`${name} fetchSockets`, ms, () => target.timeout(ms).fetchSockets()]);
          requests.push([`${name} emitWithAck`, ms, () => target.timeout(ms).emitWithAck("ask")]);
        }
        requests.push([`${name} fetchSockets`, DEFAULT_MS, () => target.fetchSockets()]);
      }

      for (let round = 0; round < 2; round++) {
        sim.pause(a);
        const startMs = sim.nowMs;
        const failures = requests.map(async ([name, , send]) => {
          await expect(send(), name).rejects.toThrow(/time/i);
          return [name, Math.round((sim.nowMs - startMs) / 100) * 100];
        });
        expect(await Promise.all(failures)).toEqual(requests.map(([name, ms]) => [name, ms]));
        // The late replies must not count for the next requests.
        sim.resume(a);
        for (const [name, , send] of requests) expect(await send(), name).toHaveLength(1);
      }
      client.close();
    },
    // A server that counts as down is not waited for.
    { failureDetection: { suspectAfterMs: 15_000, deadAfterMs: 30_000 } },
  ));
