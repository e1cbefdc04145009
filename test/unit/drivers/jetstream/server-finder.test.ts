import { once } from "node:events";
import { type AddressInfo, createServer } from "node:net";
import { expect, onTestFinished, test, vi } from "vitest";
import { HostResolver } from "../../../../src/clients/host-resolver.ts";
import { checkJetstreamLeases } from "../../../../src/drivers/jetstream/options.ts";
import { ServerFinder } from "../../../../src/drivers/jetstream/server-finder.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { VirtualClock } from "../../../../src/testing/virtual-clock.ts";

const INFO = 'INFO {"server_id":"a","version":"2.11.0","max_payload":1024}\r\n';

/** Sets up a finder for three servers, numbered from 1, that stay silent until the test makes them answer. */
async function setUp(settings = {}) {
  const servers = [1, 2, 3].map(() => createServer((socket) => socket.resume()).listen(0, "127.0.0.1"));
  await Promise.all(servers.map((server) => once(server, "listening")));
  const ports = servers.map((server) => (server.address() as AddressInfo).port);
  const { nats } = checkJetstreamLeases({ servers: ports.map((port) => `nats://127.0.0.1:${port}`) });
  const clock = new VirtualClock();
  const finder = new ServerFinder({ ...nats, ...settings }, clock, new SeededRandom("a"));
  onTestFinished(() => {
    finder.stop();
    for (const server of servers) server.close();
  });
  /**
   * Returns the chosen server, or the error, when the servers greet in this order. A negative number makes that server
   * hang up.
   */
  const choose = async (...order: number[]) => {
    const finding = finder.find().then(({ address }) => ports.indexOf(address.port) + 1, String);
    const sockets = await Promise.all(servers.map((server) => once(server, "connection")));
    for (const number of order) {
      const socket = sockets[Math.abs(number) - 1]?.[0];
      if (number > 0) socket.write(INFO);
      else socket.end();
      // The finder closes a socket once it has read the answer.
      await once(socket, "close");
    }
    return finding;
  };
  return { addresses: nats.servers, choose, clock, finder };
}

test("the first NATS server to send a greeting is chosen, and the other connections are closed", async () => {
  const { choose, clock } = await setUp();
  expect([await choose(-1, 3), clock.pending]).toEqual([3, 0]);
});

test("NATS servers that failed are tried last, the oldest failure first", async () => {
  const { addresses, choose, finder } = await setUp();
  for (const index of [0, 1, 0]) finder.failed(addresses[index], false);
  expect([await choose(1, 2, 3), await choose(1, 2, -3), await choose(-3, -2, 1)]).toEqual([3, 2, 1]);
});

test("the list of failed NATS servers is cleared after a successful login or when all servers fail", async () => {
  const { addresses, choose, finder } = await setUp();
  finder.failed(addresses[0], false);
  finder.failed(addresses[2], true);
  expect(await choose(3, 1)).toBe(1);
  finder.failed(undefined, false);
  expect(await choose(3)).toBe(3);
});

test("after a failure, another IP address of the same host name is tried first", async () => {
  using find = vi.spyOn(HostResolver.prototype, "find");
  find.mockResolvedValue({
    addresses: ["127.0.0.1", "127.0.0.2"],
    isRemembered: false,
    admit: async () => undefined,
  });
  const { finder } = await setUp({ tls: { handshakeFirst: true } });
  finder.failed((await finder.find()).address, true);
  expect((await finder.find()).host.addresses).toEqual(["127.0.0.2", "127.0.0.1"]);
});

test("if no NATS server sends a greeting, the error names every server", async () => {
  const { addresses, choose } = await setUp();
  const error = await choose(-1, -2, -3);
  for (const { label } of addresses) expect(error).toContain(`${label} (`);
});

test("NATS server discovery is cancelled when it is started again or stopped", async () => {
  const { clock, finder } = await setUp();
  const searches = Promise.allSettled([finder.find(), finder.find()]);
  expect(clock.pending).toBe(3);
  finder.stop();
  expect(clock.pending).toBe(0);
  await searches;
});

test("a NATS server is picked at random if the TLS handshake must come before its greeting", async () => {
  const { addresses, finder } = await setUp({ tls: { handshakeFirst: true } });
  const found = await Promise.all(Array.from({ length: 30 }, () => finder.find()));
  expect(new Set(found.map(({ address }) => address))).toEqual(new Set(addresses));
});
