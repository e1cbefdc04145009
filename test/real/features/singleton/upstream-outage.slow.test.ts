import { once } from "node:events";
import { createServer } from "node:http";
import { beforeAll, test } from "vitest";
import { WebSocket, WebSocketServer } from "ws";
import { type KeyedRole, type Logger, natsBus, startNode } from "../../../../src/index.ts";
import { jetstreamLeases } from "../../../../src/jetstream.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { LONG_TTL_MS } from "../../../support/strict/ttl.ts";

/** Set `UPSTREAM_OUTAGE_MS=60000` for the full test, with 200 jobs and the long backoffs. */
const { UPSTREAM_OUTAGE_MS } = process.env;
const KEYS = Array.from(
  { length: UPSTREAM_OUTAGE_MS === undefined ? 30 : 200 },
  (_, index) => `tenant${index}`,
);
const LONG = { timeoutMs: WAIT_TIMEOUT_MS };
const SILENT: Logger = { debug() {}, info() {}, warn() {}, error() {} };

type Outage = "refuses connections" | "closes before its greeting";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start({ jetstream: true });
  return () => nats[Symbol.asyncDispose]();
});

async function startUpstream(outage: Outage) {
  const port = await freePort();
  const server = createServer();
  const sockets = new WebSocketServer({ server });
  let greets = true;
  sockets.on("connection", (socket) => (greets ? socket.send("hello") : socket.close()));
  const begin = (): void => {
    greets = false;
    if (outage === "refuses connections") server.close();
    for (const socket of sockets.clients) socket.terminate();
  };
  const recover = async (): Promise<void> => {
    greets = true;
    if (!server.listening) await once(server.listen(port, "127.0.0.1"), "listening");
  };
  await recover();
  return {
    url: `ws://127.0.0.1:${port}`,
    clients: sockets.clients,
    begin,
    recover,
    [Symbol.asyncDispose]: async () => {
      begin();
      server.close();
    },
  };
}

/**
 * A job that loses its lease or its name hands nothing over, so a stall of a busy machine must cause neither. A new Redis server
 * would sit out a guard period as long as the lease.
 */
function startMember(cluster: string, name: string) {
  return startNode({
    cluster,
    name,
    bus: natsBus({ servers: nats.url }),
    leases: jetstreamLeases({ servers: nats.url, bucket: cluster, replicas: 1, ttlMs: LONG_TTL_MS }),
    failureDetection: { suspectAfterMs: WAIT_TIMEOUT_MS },
    logger: SILENT,
  });
}

test.concurrent.for([false, true])(
  "jobs with strict: %s keep their states through an upstream outage",
  async (strict, { expect }) => {
    await using refusing = await startUpstream("refuses connections");
    await using closing = await startUpstream("closes before its greeting");
    const countSockets = () => refusing.clients.size + closing.clients.size;
    const cluster = `outage-${strict}`;
    await using first = await startMember(cluster, "first");
    await using second = await startMember(cluster, "second");
    await using third = await startMember(cluster, "third");
    const starts = new Set<string>();
    const start = async ({ fail, handed = [], key, signal }: KeyedRole<unknown[]>) => {
      starts.add(key);
      const upstream = KEYS.indexOf(key) % 2 === 0 ? refusing : closing;
      const socket = new WebSocket(upstream.url).on("error", fail).on("close", fail);
      signal.addEventListener("abort", () => socket.terminate());
      // This rejects if the connection is refused, and never settles if it closes.
      await once(socket, "message");
      const handle = (message: unknown) => {
        handed.push(message);
        return handed;
      };
      return { handle, stop: () => handed };
    };
    const families = [first, second, third].map((node) =>
      node.singletons("feed", start, { keys: KEYS, strict, ...(strict && { abandonStartMs: 10_000 }) }),
    );
    const running = () => families.flatMap(({ localKeys }) => localKeys).sort();
    const what = () => `${running().length} jobs run, with ${countSockets()} sockets`;
    const untilAllRun = () =>
      eventually(() => running().length === KEYS.length && countSockets() === KEYS.length, { what });
    const append = (key: string, entry: string) =>
      first.call(strict ? { strictName: `feed:${key}` } : { name: `feed:${key}` }, entry, LONG);
    await untilAllRun();
    await first.settled(LONG);
    await Promise.all(KEYS.map((key) => append(key, key)));

    starts.clear();
    refusing.begin();
    closing.begin();
    await pause(Number(UPSTREAM_OUTAGE_MS ?? 4_000));
    await eventually(() => starts.size === KEYS.length, { what });
    expect(running()).toEqual([]);
    await Promise.all([refusing.recover(), closing.recover()]);

    await untilAllRun();
    expect(running()).toEqual([...KEYS].sort());
    await first.settled(LONG);
    expect(await Promise.all(KEYS.map((key) => append(key, "after")))).toEqual(
      KEYS.map((key) => [key, "after"]),
    );
  },
);
