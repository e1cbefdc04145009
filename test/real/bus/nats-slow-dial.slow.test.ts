import { once } from "node:events";
import { type AddressInfo, createServer, type Socket } from "node:net";
import { expect, test } from "vitest";
import { Link } from "../../../src/bus/nats/link.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";

const ROUND_TRIP_MS = 2_000;

// The greeting takes two round trips: one for TCP, and one until the server has accepted and answered. The login takes one.
test.each([
  ["succeeds with a 4.2 s timeout", { timeoutMs: 2.1 * ROUND_TRIP_MS, isEnough: true }],
  ["fails with a 3 s timeout", { timeoutMs: 1.5 * ROUND_TRIP_MS, isEnough: false }],
])("connecting to NATS over a link with 2 s round trips %s", async (_label, { isEnough, timeoutMs }) => {
  const clock = new VirtualClock();
  const server = createServer((socket: Socket) => {
    socket.on("error", () => undefined);
    clock.advanceBy(2 * ROUND_TRIP_MS);
    socket.write('INFO {"server_id":"far","max_payload":1048576,"headers":true}\r\n');
    socket.on("data", (data) => {
      if (!data.includes("PING")) return;
      clock.advanceBy(ROUND_TRIP_MS);
      socket.write("PONG\r\n");
    });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const link = await Link.open({
    address: "127.0.0.1",
    port: (server.address() as AddressInfo).port,
    certificateNames: ["127.0.0.1"],
    clientName: "node",
    authenticator: undefined,
    tls: undefined,
    timeoutMs,
    clock,
    signal: new AbortController().signal,
    unverifiedName: undefined,
    admit: async () => undefined,
    onGreeted: () => undefined,
  }).catch(() => undefined);
  link?.destroy();
  await once(server.close(), "close");
  expect(link !== undefined).toBe(isEnough);
});
