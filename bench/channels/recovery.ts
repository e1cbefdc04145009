import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { WebSocket } from "ws";
import { connect } from "../../src/channels-client.ts";
import { type AnyObjectType, type ClusterNode, defineObject } from "../../src/index.ts";
import { redisStore } from "../benchmarks/redis-store.ts";
import type { Part, Place } from "../contest.ts";
import { sendInLanes } from "../load/sending.ts";
import { until } from "../measuring/arrivals.ts";
import { CONNECTING_AT_ONCE } from "./crowd.ts";
import { IDLE } from "./fan-out.ts";
import { answer, ask } from "./requests.ts";
import { createRooms, listen, messageOf, type Rooms } from "./rooms.ts";

const VICTIM = fileURLToPath(new URL("victim.js", import.meta.url));
/** Broadcasts that are on their way to the clients at the kill. */
const IN_FLIGHT = 3;
const POLL_MS = 5;

type Topic = `room:${string}`;

interface Joining {
  /** The victim's, then the survivor's. */
  readonly ports: readonly number[];
  readonly topic: Topic;
  readonly clients: number;
}

/** The first place is the surviving server, and broadcasts. The others share the clients. */
export async function recovery(place: Place, row: string, everyMs: number, crowds: number): Promise<Part> {
  if (place.index > 0) return openClients(place, `${row}.${place.index}`);
  const askAll = <T>(what: string, input: (index: number) => unknown): Promise<T[]> =>
    Promise.all(
      Array.from({ length: crowds }, (_, index) =>
        ask<T>(place, `${row}.${index + 1}.${what}`, input(index)),
      ),
    );
  const { node, url, keep } = place;
  const [redisUrl = ""] = place.redisUrls;
  const requests = countRequests(node);
  const http = createServer();
  const store = redisStore(redisUrl);
  const app = createRooms(node, row, store).attach(http);
  const port = await listen(http);
  keep({
    async [Symbol.asyncDispose]() {
      await app.close();
      await store[Symbol.asyncDispose]();
      http.close();
    },
  });
  let victim: ChildProcess | undefined;
  let topic: Topic = "room:";
  return {
    ...IDLE,
    async prepare({ items }) {
      victim = fork(VICTIM, [row, url, redisUrl], { execArgv: [] });
      const [served] = (await once(victim, "message")) as [{ port: number; topic: Topic }];
      topic = served.topic;
      await askAll(
        "join",
        (index): Joining => ({
          ports: [served.port, port],
          topic,
          clients: Math.floor((items + index) / crowds),
        }),
      );
    },
    async send() {
      const saved: Promise<void>[] = [];
      const broadcast = () => saved.push(app.to(topic).broadcast("message", messageOf(saved.length + 1)));
      while (saved.length < IN_FLIGHT) broadcast();
      await saved[0];
      requests.count = 0;
      const killedMs = performance.now();
      victim?.kill("SIGKILL");
      const timer = setInterval(broadcast, everyMs);
      const first = broadcast();
      await askAll("reach", () => first).finally(() => clearInterval(timer));
      const figure = performance.now() - killedMs;
      const extras = {
        "requests to the owner": requests.count,
        "broadcasts meanwhile": saved.length - IN_FLIGHT,
      };
      broadcast();
      await Promise.all(saved);
      await askAll("reach", () => saved.length);
      const tallies = await askAll<Record<string, number>>("tally", () => saved.length);
      const totals = Object.keys(tallies[0] ?? {}).map((name) => [
        name,
        tallies.reduce((sum, tally) => sum + (tally[name] ?? 0), 0),
      ]);
      return { figure, extras: { ...Object.fromEntries(totals), ...extras } };
    },
    async clear() {
      while (app.stats().webSockets + app.stats().longPolls > 0) await pause(POLL_MS);
    },
  };
}

function openClients(place: Place, row: string): Part {
  const clients: { close(): void; readonly numbers: number[]; resets: number }[] = [];
  const join = ({ ports, topic }: Joining): Promise<void> =>
    new Promise((resolve) => {
      const urls = ports.map((port) => `ws://127.0.0.1:${port}/socket`);
      const { channel, close } = connect<Rooms>(urls, { transport: WebSocket });
      // The first join always brings a reset.
      const client = { close, numbers: [] as number[], resets: -1 };
      clients.push(client);
      channel(topic).on("message", ({ number }) => client.numbers.push(number));
      channel(topic).on("reset", () => {
        client.resets += 1;
        resolve();
      });
    });
  const sum = (count: (client: (typeof clients)[number]) => number): number =>
    clients.reduce((total, client) => total + count(client), 0);
  answer<Joining>(place, `${row}.join`, (joining) =>
    sendInLanes(joining.clients, CONNECTING_AT_ONCE, () => join(joining)),
  );
  answer<number>(place, `${row}.reach`, (number) =>
    until(() => clients.every(({ numbers }) => (numbers.at(-1) ?? 0) >= number), POLL_MS),
  );
  answer<number>(place, `${row}.tally`, (sent) => ({
    losses: sum(({ numbers }) => sent - new Set(numbers).size),
    duplicates: sum(({ numbers }) => numbers.length - new Set(numbers).size),
    resets: sum(({ resets }) => resets),
  }));
  return {
    ...IDLE,
    async clear() {
      for (const client of clients.splice(0)) client.close();
    },
  };
}

/** Counts the calls and reads that run in the types that this node hosts from now on. `stats()` has no such counter. */
function countRequests(node: ClusterNode): { count: number } {
  const requests = { count: 0 };
  const counted = (functions: object = {}) =>
    Object.fromEntries(
      Object.entries(functions).map(([name, run]) => [
        name,
        (...args: unknown[]) => {
          requests.count += 1;
          return run(...args);
        },
      ]),
    );
  const host = node.host.bind(node);
  node.host = (({ name, definition }: AnyObjectType, options: never) => {
    const { calls, reads } = definition;
    return host(
      defineObject(name, { ...definition, calls: counted(calls), reads: counted(reads) } as never),
      options,
    );
  }) as ClusterNode["host"];
  return requests;
}
