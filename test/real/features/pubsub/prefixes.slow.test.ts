import { expect, test } from "vitest";
import { createPubSub, startNode } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { busAt, range } from "./sites.ts";

const logger = { debug() {}, info() {}, warn() {}, error() {} };
const start = (server: { readonly port: number }) =>
  startNode({ cluster: "prefixes", bus: busAt(server), logger, failureDetection: { deadAfterMs: 60_000 } });

test.each(["table", "bus"] as const)(
  "with routing %s, a prefix hears a new node through a reconnect, a restart of NATS and a drain",
  async (routing) => {
    await using server = await NatsServer.start();
    await using proxy = await TcpProxy.start(server.port);
    await using receiver = await start(server);
    const lists = ["", "a", "a.* >"].map((prefix) => {
      const received: unknown[] = [];
      createPubSub(receiver, { routing })
        .matching({ prefix })
        .subscribe((message) => received.push(message));
      return received;
    });
    await receiver.settled();
    await using sender = await start(proxy);
    const pubsub = createPubSub(sender, { routing });
    let sent = 0;
    const expectDelivery = async (afterSending?: () => unknown): Promise<void> => {
      for (const index of range(50)) pubsub.broadcast(`a.* >${index % 3}`, sent++);
      await afterSending?.();
      await eventually(() => lists.every(({ length }) => length >= sent));
      for (const received of lists) expect(received).toEqual(range(sent));
    };
    await expectDelivery();

    proxy.cut();
    await expectDelivery(() => proxy.heal());
    await sender.settled();

    await server.kill();
    await server.run();
    await eventually(() => receiver.stats().reconnects >= 1 && sender.stats().reconnects >= 2);
    for (const node of [receiver, sender]) await node.settled();
    await expectDelivery(() => sender.drain());
  },
);
