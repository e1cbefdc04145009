import { expect, test } from "vitest";
import { jetstreamLeases } from "../../../../src/jetstream.ts";
import { LeasePeer } from "../../../support/lease-peer.ts";
import { NatsServer } from "../../../support/nats-server.ts";
import { withSilentDnsServer } from "../../../support/silent-dns-server.ts";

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
