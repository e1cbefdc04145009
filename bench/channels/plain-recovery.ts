import { type ChildProcess, fork } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { setTimeout as pause } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { WebSocket, WebSocketServer } from "ws";
import type { Part, Place } from "../contest.ts";
import { sendInLanes } from "../load/sending.ts";
import { until } from "../measuring/arrivals.ts";
import { CONNECTING_AT_ONCE } from "./crowd.ts";
import { IDLE } from "./fan-out.ts";
import { answer, ask } from "./requests.ts";
import { listen, type Message, messageOf } from "./rooms.ts";

const VICTIM = fileURLToPath(new URL("plain-victim.js", import.meta.url));
/** As in Rollcall's client. */
const MAX_RECONNECT_DELAY_MS = 500;
const POLL_MS = 5;

type Joining = readonly [victimPort: number, survivorPort: number, clients: number];

/**
 * The least that a recovery takes on this machine. A client reconnects, and gets the latest message at once: there is no login, no
 * join and no replay. Broadcasts to the clients that are back continue meanwhile.
 */
export async function plainRecovery(
  place: Place,
  row: string,
  everyMs: number,
  crowds: number,
): Promise<Part> {
  if (place.index > 0) return openClients(place, `${row}.${place.index}`);
  const askAll = (what: string, input: (index: number) => unknown): Promise<unknown> =>
    Promise.all(
      Array.from({ length: crowds }, (_, index) => ask(place, `${row}.${index + 1}.${what}`, input(index))),
    );
  const http = createServer();
  let sent = 0;
  let latest = Buffer.alloc(0);
  const server = new WebSocketServer({ server: http }).on("connection", (socket) =>
    socket.on("error", () => {}).send(latest, { binary: false }),
  );
  const broadcast = (): void => {
    latest = Buffer.from(JSON.stringify(messageOf(++sent)));
    for (const socket of server.clients) socket.send(latest, { binary: false });
  };
  const port = await listen(http);
  place.keep({ [Symbol.asyncDispose]: async () => void http.close() });
  let victim: ChildProcess | undefined;
  return {
    ...IDLE,
    async prepare({ items }) {
      victim = fork(VICTIM, { execArgv: [] });
      const [victimPort] = (await once(victim, "message")) as [number];
      await askAll("join", (index): Joining => [victimPort, port, Math.floor((items + index) / crowds)]);
    },
    async send() {
      const killedMs = performance.now();
      victim?.kill("SIGKILL");
      const timer = setInterval(broadcast, everyMs);
      broadcast();
      await askAll("reach", () => sent).finally(() => clearInterval(timer));
      return { figure: performance.now() - killedMs };
    },
    async clear() {
      while (server.clients.size > 0) await pause(POLL_MS);
    },
  };
}

function openClients(place: Place, row: string): Part {
  const clients: { socket: WebSocket; number: number }[] = [];
  const open = (port: number): WebSocket => new WebSocket(`ws://127.0.0.1:${port}`).on("error", () => {});
  answer<Joining>(place, `${row}.join`, ([victimPort, survivorPort, count]) =>
    sendInLanes(count, CONNECTING_AT_ONCE, async () => {
      const client = { socket: open(victimPort), number: 0 };
      clients.push(client);
      const reconnect = (): void => {
        client.socket = open(survivorPort).once("close", reconnectLater);
        client.socket.on("message", (data: Buffer) => {
          client.number = (JSON.parse(data.toString()) as Message).number;
        });
      };
      // The clients' numbers spread the delays evenly.
      const delayMs = clients.length % MAX_RECONNECT_DELAY_MS;
      const reconnectLater = (): void => void setTimeout(reconnect, delayMs);
      await once(client.socket.once("close", reconnectLater), "open");
    }),
  );
  answer<number>(place, `${row}.reach`, (least) =>
    until(() => clients.every(({ number }) => number >= least), POLL_MS),
  );
  return {
    ...IDLE,
    async clear() {
      for (const { socket } of clients.splice(0)) socket.removeAllListeners("close").terminate();
    },
  };
}
