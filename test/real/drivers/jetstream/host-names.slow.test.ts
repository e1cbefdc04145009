import { expect, test } from "vitest";
import { jetstreamLeases } from "../../../../src/jetstream.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { withSilentDnsServer } from "../../../support/servers/silent-dns-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";

test("JetStream lease server names resolve through the system resolver, even if DNS is silent", async () => {
  const server = await NatsServer.start({ jetstream: true });
  const peer = new LeasePeer(jetstreamLeases({ servers: `localhost:${server.port}`, replicas: 1 }), "a");
  try {
    expect(await withSilentDnsServer(() => peer.connected(0))).toBe(0);
  } finally {
    await peer.close();
    await server[Symbol.asyncDispose]();
  }
});
