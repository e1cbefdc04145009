import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test } from "vitest";
import { jetstreamLeases } from "../../../../src/drivers/jetstream/leases.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

test("closing the lease driver does not wait for a NATS server that never sends its greeting", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  onTestFinished(() => void server.close());
  await once(server, "listening");
  const { port } = server.address() as AddressInfo;
  const clock = new VirtualClock();
  const ignore = (): void => undefined;
  const links = jetstreamLeases({ servers: `nats://127.0.0.1:${port}` }).open({
    clientName: "a",
    clock,
    random: new SeededRandom("a"),
    onConnected: ignore,
    onDisconnected: ignore,
    onReply: ignore,
    onWarning: ignore,
  });
  const [socket] = await once(server, "connection");
  onTestFinished(() => void socket.destroy());
  const closing = links.close();
  expect(clock.pending, "timeouts that still run").toBe(0);
  await Promise.all([closing, once(socket, "close")]);
});
