import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { natsBus } from "../../../src/index.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { RealClock } from "../../support/clocks/real-clock.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { firstResponse } from "../../support/servers/server-process.ts";
import { SilentServer } from "../../support/servers/silent-server.ts";
import { LeasePeer } from "../../support/strict/lease-peer.ts";

/** Longer than a test may take, so that waiting for a dead server fails it. */
const dialTimeoutMs = 60_000;

async function startBalancer(fault: string) {
  const isTls = fault.includes("TLS");
  const directory = await mkdtemp(join(tmpdir(), "rollcall-balancer-"));
  const files = isTls ? makeCertificates(directory) : undefined;
  const config = files ? `tls { cert_file: "${files.cert}", key_file: "${files.key}", timeout: 30 }` : "";
  const server = await NatsServer.start({ jetstream: true, config });
  const greeting = `INFO {"server_id":"dead","version":"2.11.0","max_payload":1024,"tls_required":${isTls}}\r\n`;
  const hung = await SilentServer.start(fault.includes("hangs") ? { greeting } : {});
  const dead = await TcpProxy.start(hung.port);
  if (fault === "closes at once") dead.cut();
  const balancer = await TcpProxy.start(server.port);
  const options = {
    servers: `localhost:${balancer.port}`,
    dialTimeoutMs,
    tls: files && { caFile: files.ca },
  };
  const dispose = async (): Promise<void> => {
    for (const each of [balancer, dead, hung, server]) await each[Symbol.asyncDispose]();
    await rm(directory, { recursive: true });
  };
  return { balancer, deadPort: dead.port, livePort: server.port, options, [Symbol.asyncDispose]: dispose };
}

test.each([
  ["accepts the first attempt", 0],
  ["closes a whole round of attempts", 12],
])("unreachable advertised addresses do not delay a reconnect if the balancer %s", async (_what, closed) => {
  await using unreachable = await SilentServer.start();
  const advertise = `client_advertise: "127.0.0.1:${unreachable.port}"`;
  const route = `127.0.0.1:${await freePort()}`;
  await using server = await NatsServer.start({
    config: `${advertise}\ncluster { name: c, listen: "${route}" }`,
  });
  await using _other = await NatsServer.start({
    config: `${advertise}\ncluster { name: c, listen: "127.0.0.1:-1", routes: ["nats://${route}"] }`,
  });
  // The greeting has the advertised port from the start, but lists the address only once the route has formed.
  const listed = `"connect_urls":["127.0.0.1:${unreachable.port}"`;
  await eventually(async () => (await firstResponse(server.port))?.includes(listed) === true);
  await using balancer = await TcpProxy.start(server.port);
  await using closing = await TcpProxy.start(server.port);
  closing.cut();
  const bus = natsBus({ servers: `127.0.0.1:${balancer.port}`, dialTimeoutMs });
  // Without timers, no head start can run out. A second round needs them for its pause.
  const clock =
    closed === 0 ? Object.assign(new RealClock(), { after: () => () => undefined }) : new RealClock();
  const { connection } = await BusPeer.connect(bus, "a", { clock });
  await using _closing = { [Symbol.asyncDispose]: () => connection.close() };
  balancer.divertNext(Array.from({ length: closed }, () => closing.port));
  balancer.cut();
  balancer.heal();
  await eventually(() => connection.epoch === 2 && unreachable.open === 0);
  expect(unreachable.connections > 0).toBe(closed > 0);
});

test("a configured server that greets and then hangs does not delay the advertised ones", async () => {
  const route = `127.0.0.1:${await freePort()}`;
  await using server = await NatsServer.start({ config: `cluster { name: c, listen: "${route}" }` });
  await using other = await NatsServer.start({
    config: `cluster { name: c, listen: "127.0.0.1:-1", routes: ["nats://${route}"] }`,
  });
  await eventually(async () => (await firstResponse(server.port))?.includes(`:${other.port}`) === true);
  await using hanging = await SilentServer.start({
    greeting: `INFO {"server_id":"x","max_payload":1024}\r\n`,
  });
  await using balancer = await TcpProxy.start(server.port);
  const real = new RealClock();
  // The head start of a login never runs out, but that of a connection does.
  const after = (ms: number, run: () => void) => (ms < 300 ? real.after(ms, run) : () => undefined);
  const bus = natsBus({ servers: `127.0.0.1:${balancer.port}`, dialTimeoutMs });
  const { connection } = await BusPeer.connect(bus, "a", {
    clock: Object.assign(new RealClock(), { after }),
  });
  await using _closing = { [Symbol.asyncDispose]: () => connection.close() };
  balancer.divertNext(Array.from({ length: 10 }, () => hanging.port));
  balancer.cut();
  balancer.heal();
  await eventually(() => connection.epoch === 2);
  expect(hanging.connections).toBeGreaterThan(0);
});

test("the bus connects again if a stall has used up the server's time for the login", async () => {
  await using server = await NatsServer.start();
  const greeting = `INFO {"server_id":"late","max_payload":1024}\r\n-ERR 'Authentication Timeout'\r\n`;
  await using timedOut = await SilentServer.start({ greeting });
  await using proxy = await TcpProxy.start(server.port);
  proxy.divertNext([timedOut.port]);
  const { connection } = await BusPeer.connect(natsBus({ servers: `127.0.0.1:${proxy.port}` }), "a");
  expect([connection.connected, timedOut.connections]).toEqual([true, 1]);
  await connection.close();
  const failure = BusPeer.connect(natsBus({ servers: `127.0.0.1:${timedOut.port}` }), "b");
  await expect(failure).rejects.toMatchObject({ code: "BUS_CLOSED" });
});

describe.concurrent.each(["is silent", "closes at once", "hangs in the login", "hangs in the TLS handshake"])(
  "a NATS server behind a load balancer that %s",
  (fault) => {
    test("the bus starts and reconnects past a dead server, and keeps one connection", async () => {
      await using setup = await startBalancer(fault);
      const { balancer, deadPort, options } = setup;
      balancer.divertNext([deadPort, deadPort, deadPort]);
      const { connection } = await BusPeer.connect(natsBus(options), "a");
      await using _closing = { [Symbol.asyncDispose]: () => connection.close() };
      balancer.divertNext([deadPort, deadPort]);
      balancer.cut();
      balancer.heal();
      await eventually(() => connection.epoch === 2 && balancer.open === 1);
    });

    test("JetStream leases connect past a dead server without a warning, and keep one connection", async () => {
      await using setup = await startBalancer(fault);
      const { balancer, deadPort, livePort, options } = setup;
      // The driver connects twice: to read a greeting, and to log in.
      balancer.divertNext([deadPort, deadPort, livePort, deadPort]);
      const peer = new LeasePeer(jetstreamLeases({ ...options, replicas: 1 }), "a");
      await using _closing = { [Symbol.asyncDispose]: () => peer.close() };
      await peer.connected(0);
      expect(peer.warnings.filter((warning) => /connect|answer/i.test(warning))).toEqual([]);
      await eventually(() => balancer.open === 1);
    });
  },
);
