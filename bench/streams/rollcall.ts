import { randomUUID } from "node:crypto";
import { defineService } from "../../src/index.ts";
import { until } from "../measuring/arrivals.ts";
import type { Source, StreamSystem } from "./system.ts";

const PRODUCER = "producer";

export const streams: StreamSystem = {
  async produce({ node }, source) {
    const start = async (count: unknown): Promise<string> => {
      const name = randomUUID();
      await node.names.register(name, node.streams.spawn(source(count as number)));
      return name;
    };
    await node.names.register(PRODUCER, node.spawn(start, { concurrency: 1_000 }));
  },
  async connect({ node }) {
    await until(() => node.names.whereis(PRODUCER) !== undefined);
    return async (count) =>
      node.streams.read({ name: (await node.call({ name: PRODUCER }, count)) as string });
  },
};

export function serviceStreams(source: Source): StreamSystem {
  const Producer = defineService(PRODUCER, {
    streams: { items: (_context, count: number) => source(count) },
  });
  return {
    async produce({ node, keep }) {
      keep(await node.serve(Producer));
    },
    async connect({ node }) {
      await until(() => node.groups.count(`services:${PRODUCER}`) > 0);
      return async (count) => node.service(Producer).items(count);
    },
  };
}
