import { setImmediate as nextTurn } from "node:timers/promises";
import { heapBytes } from "../benchmarks/memory.ts";
import type { Part, Place } from "../contest.ts";
import { Arrivals, until } from "../measuring/arrivals.ts";
import { Crowd, PROTOCOLS } from "./crowd.ts";
import { answer, ask } from "./requests.ts";
import { messageOf } from "./rooms.ts";
import { openServer, type ServerKind } from "./servers.ts";

const SERVERS = 2;

export const IDLE: Part = { async prepare() {}, async send() {}, async arrived() {}, async clear() {} };

/** The first two places serve, and the next two have their clients. In a quick run, the servers' places have them. */
export async function deliveries(
  place: Place,
  row: string,
  kind: ServerKind,
  clients: number,
): Promise<Part> {
  const { index, node, quick } = place;
  const subject = `${row}.${kind}.port.${index % SERVERS}`;
  await until(() => node.nodes().length === (quick ? SERVERS : 2 * SERVERS));
  const server = index < SERVERS ? await openServer(kind, place, row) : undefined;
  if (server !== undefined) answer(place, subject, () => server.port);
  const count = quick || server === undefined ? clients / SERVERS : 0;
  const arrivals = new Arrivals();
  const crowd = place.keep(new Crowd(PROTOCOLS[kind], () => arrivals.add()));
  await crowd.connect(await ask(place, subject), count);
  return {
    ...IDLE,
    prepare: async ({ items }) => arrivals.expect(items * count),
    async send({ items }) {
      const sent: unknown[] = [];
      for (let item = 0; item < items; item += 1) {
        sent.push(server?.broadcast(messageOf(item)));
        await nextTurn();
      }
      await Promise.all(sent);
    },
    arrived: async () => (count > 0 ? arrivals.completion : undefined),
  };
}

/** The first place serves, and the second has the clients. */
export async function idleMemory(place: Place, row: string, kind: ServerKind): Promise<Part> {
  const subject = `${row}.${kind}.connect`;
  if (place.index > 0) {
    const crowd = place.keep(new Crowd(PROTOCOLS[kind], () => {}));
    answer<[number, number]>(place, subject, ([port, count]) => crowd.connect(port, count));
    return { ...IDLE, clear: async () => crowd.disconnect() };
  }
  const server = await openServer(kind, place, row);
  return {
    ...IDLE,
    async send({ items }) {
      const beforeBytes = heapBytes();
      await ask(place, subject, [server.port, items]);
      return { figure: (heapBytes() - beforeBytes) / items };
    },
    clear: () => until(() => server.clients() === 0),
  };
}
