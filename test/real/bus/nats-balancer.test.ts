import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { natsBus } from "../../../src/index.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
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
