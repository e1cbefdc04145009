import { Readable } from "node:stream";
import type { Context, ServiceBroker } from "moleculer";
import type { Place } from "../contest.ts";
import { requirePeer } from "../peers.ts";
import type { StreamSystem } from "./system.ts";

async function createBroker({ url, keep }: Place): Promise<ServiceBroker> {
  const { default: Moleculer } = await import("moleculer");
  // The same as Moleculer's own CBOR serializer, which would not find cbor-x in the peers' folder.
  const encoder = new (requirePeer("cbor-x").Encoder)({ useRecords: false, useTag259ForMaps: false });
  const serializer = Object.assign(new Moleculer.Serializers.Base(), {
    serialize: (packet: unknown) => encoder.encode(packet),
    deserialize: (bytes: Buffer) => encoder.decode(bytes),
  });
  const broker = new Moleculer.ServiceBroker({
    transporter: { type: "NATS", options: { url } },
    serializer,
    logger: false,
    skipProcessEventRegistration: true,
  });
  keep({ [Symbol.asyncDispose]: () => broker.stop() });
  return broker;
}

export const moleculer: StreamSystem = {
  async produce(place, source) {
    const broker = await createBroker(place);
    // In object mode, the reader does not copy waiting Buffers into one.
    const items = ({ params }: Context<{ count: number }>) => Readable.from(source(params.count));
    broker.createService({ name: "producer", actions: { items } });
    await broker.start();
  },
  async connect(place) {
    const broker = await createBroker(place);
    await broker.start();
    await broker.waitForServices("producer", 30_000, 20);
    return (count) => broker.call<Readable, { count: number }>("producer.items", { count });
  },
};
