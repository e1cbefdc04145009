import { createServer } from "node:http";
import { createChannels } from "../../src/channels.ts";
import { defineObject, memoryObjects } from "../../src/index.ts";
import type { Part, Place } from "../contest.ts";
import { Arrivals } from "../measuring/arrivals.ts";
import { Crowd, phoenix } from "./crowd.ts";
import { IDLE } from "./fan-out.ts";
import { listen } from "./rooms.ts";

const CLIENTS = 10;
/** Spreads the ticks over the list. */
const STRIDE = 337;

/** The header of a server's WebSocket frame grows with its payload. */
const headerBytes = (bytes: number): number => (bytes < 126 ? 2 : bytes < 65_536 ? 4 : 10);

export async function ticks({ node, keep }: Place, todos: number): Promise<Part> {
  const List = defineObject("list", {
    state: () => Array.from({ length: todos }, (_, id) => ({ id, title: `Todo number ${id}`, done: false })),
    calls: {
      tick({ state }, index: number) {
        const todo = state[index];
        if (todo !== undefined) todo.done = !todo.done;
      },
    },
    reads: { todos: (state) => state },
  });
  node.host(List, { store: memoryObjects() });
  const http = createServer();
  keep(
    createChannels(node, { connect: () => ({ id: "ann" }) })
      .live("list:*", List, { join: () => true, read: "todos" })
      .attach(http),
  );
  const arrivals = new Arrivals();
  let received = 0;
  const crowd = new Crowd(phoenix("list:home", '"version"'), (bytes) => {
    received += headerBytes(bytes) + bytes;
    arrivals.add();
  });
  await keep(crowd).connect(await listen(http), CLIENTS);
  keep(http);
  return {
    ...IDLE,
    async send({ items }) {
      received = 0;
      for (let item = 1; item <= items; item += 1) {
        arrivals.expect(CLIENTS);
        await node.object(List, "home").tick((item * STRIDE) % todos);
        await arrivals.completion;
      }
      return { figure: received / items / CLIENTS };
    },
  };
}
