// `npm run bench:losses`: counts the messages that a subscriber loses in a short fault, beside plain NATS and Redis pub-sub.
//
// Each figure has servers of its own. The subscriber connects through a proxy, and the fault begins after a quarter of the messages.
// It fails if Rollcall loses a message, or if any system doubles or reorders one.
import { delimiter } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs } from "node:util";
import { Redis } from "ioredis";
import { connect } from "nats";
import { createPubSub, natsBus, startNode } from "rollcall";
import { TcpProxy } from "../test/support/network/tcp-proxy.ts";
import { type NatsCluster, NatsServer, startNatsCluster } from "../test/support/servers/nats-server.ts";
import { RedisServer } from "../test/support/servers/redis-server.ts";
import type { ServerProcess } from "../test/support/servers/server-process.ts";

const TOPIC = "prices";
const EVERY_MS = 5;
/** How long a connection or route drops data before it is reset. */
const DROP_MS = 300;
/** The first delay of ioredis. The plain NATS client gets it too, because its default of 2 s would lose more. */
const RECONNECT_MS = 50;
const RECOVERY_MS = 30_000;
/** Messages are numbered from 1. All three systems keep their order, so nothing is on its way once a later marker has arrived. */
const MARKERS = { start: -1, end: -2 } as const;

interface Clients {
  publish(number: number): void;
  close(): Promise<unknown>;
}

interface System {
  readonly name: string;
  readonly server: "nats" | "redis";
  open(publisherPort: number, subscriberPort: number, receive: (number: number) => void): Promise<Clients>;
}

const SYSTEMS: readonly System[] = [
  {
    name: "Rollcall",
    server: "nats",
    async open(publisherPort, subscriberPort, receive) {
      const start = (name: string, port: number) =>
        startNode({ cluster: "losses", name, bus: natsBus({ servers: `nats://127.0.0.1:${port}` }) });
      const nodes = [
        await start("publisher", publisherPort),
        await start("subscriber", subscriberPort),
      ] as const;
      const pubsub = createPubSub(nodes[0]);
      createPubSub(nodes[1]).subscribe(TOPIC, (number) => receive(Number(number)));
      return {
        publish: (number) => pubsub.broadcast(TOPIC, number),
        close: () => Promise.all(nodes.map((node) => node.stop())),
      };
    },
  },
  {
    name: "plain NATS",
    server: "nats",
    async open(publisherPort, subscriberPort, receive) {
      const options = { reconnectTimeWait: RECONNECT_MS, reconnectJitter: 0, maxReconnectAttempts: -1 };
      const publisher = await connect({ servers: `127.0.0.1:${publisherPort}`, ...options });
      const subscriber = await connect({ servers: `127.0.0.1:${subscriberPort}`, ...options });
      subscriber.subscribe(TOPIC, { callback: (_error, message) => receive(Number(message.string())) });
      return {
        publish: (number) => publisher.publish(TOPIC, String(number)),
        close: () => Promise.all([publisher.close(), subscriber.close()]),
      };
    },
  },
  {
    name: "Redis pub-sub",
    server: "redis",
    async open(publisherPort, subscriberPort, receive) {
      const open = (port: number) =>
        new Redis({ host: "127.0.0.1", port, protocol: 2 }).on("error", () => {});
      const [publisher, subscriber] = [open(publisherPort), open(subscriberPort)];
      subscriber.on("message", (_topic, text) => receive(Number(text)));
      await subscriber.subscribe(TOPIC);
      return {
        publish: (number) => void publisher.publish(TOPIC, String(number)).catch(() => undefined),
        close: () => Promise.all([publisher.quit(), subscriber.quit()]),
      };
    },
  },
];

/** The publisher uses the first server, and the subscriber the last. */
interface Stage {
  readonly first: ServerProcess;
  readonly last: ServerProcess;
  readonly cluster: NatsCluster | undefined;
  readonly proxy: TcpProxy;
}

interface Fault {
  readonly name: string;
  /** Redis takes part only with one. */
  readonly servers: number;
  inject(stage: Stage): Promise<void>;
}

const FAULTS: readonly Fault[] = [
  {
    name: `the subscriber's connection drops data for ${DROP_MS} ms, and is reset`,
    servers: 1,
    async inject({ proxy }) {
      proxy.stall();
      await sleep(DROP_MS);
      proxy.cut();
      proxy.heal();
    },
  },
  {
    name: `the route between two servers drops data for ${DROP_MS} ms, and is reset`,
    servers: 2,
    async inject({ cluster }) {
      cluster?.cut(0, 1, "stall");
      await sleep(DROP_MS);
      cluster?.cut(0, 1, "reset");
      cluster?.heal(0, 1);
    },
  },
  {
    name: "the subscriber's server, one of three, is killed",
    servers: 3,
    async inject({ first, last, proxy }) {
      proxy.redirect(first.port);
      await last.kill();
    },
  },
  {
    name: "the only server is killed, and started again at once",
    servers: 1,
    async inject({ first }) {
      await first.kill();
      await first.run();
    },
  },
];

// Debian puts servers where the PATH of an ordinary user does not look.
process.env["PATH"] = [process.env["PATH"] ?? "", "/usr/sbin", "/usr/local/bin"].join(delimiter);

const { values } = parseArgs({ options: { quick: { type: "boolean", default: false } } });
const messages = values.quick ? 100 : 1_000;

console.log(
  `| messages lost, of ${messages.toLocaleString("en")} | ${SYSTEMS.map(({ name }) => name).join(" | ")} |`,
);
console.log(`| --- |${" --: |".repeat(SYSTEMS.length)}`);
for (const fault of FAULTS) {
  const figures: (number | "–")[] = [];
  for (const system of SYSTEMS)
    figures.push(system.server === "redis" && fault.servers > 1 ? "–" : await countLost(system, fault));
  console.log(`| ${fault.name} | ${figures.join(" | ")} |`);
  if (figures[0] !== 0) process.exitCode = 1;
}
// Node.js 20 never ends by itself once the proxy has reset a socket that was closing.
process.exit();

async function countLost(system: System, fault: Fault): Promise<number> {
  await using cluster =
    fault.servers > 1 ? await startNatsCluster({ size: fault.servers, proxied: true }) : undefined;
  await using only = cluster
    ? undefined
    : await (system.server === "nats" ? NatsServer : RedisServer).start();
  const [first, last] = [cluster?.servers[0] ?? only, cluster?.servers.at(-1) ?? only];
  if (first === undefined || last === undefined) throw new Error("No server was started.");
  await using proxy = await TcpProxy.start(last.port);
  const received: number[] = [];
  const clients = await system.open(first.port, proxy.port, (number) => received.push(number));
  const repeatUntilReceived = async (marker: number): Promise<void> => {
    for (const endsAtMs = performance.now() + RECOVERY_MS; !received.includes(marker); await sleep(20)) {
      if (performance.now() > endsAtMs) throw new Error(`${system.name} delivers nothing: ${fault.name}.`);
      clients.publish(marker);
    }
  };
  try {
    await repeatUntilReceived(MARKERS.start);
    let injected: Promise<void> | undefined;
    const beganMs = performance.now();
    for (let number = 1; number <= messages; number += 1) {
      if (number === messages / 4) injected = fault.inject({ first, last, cluster, proxy });
      clients.publish(number);
      // The rate must not depend on how late timers are.
      const earlyMs = beganMs + number * EVERY_MS - performance.now();
      if (earlyMs > 0) await sleep(earlyMs);
    }
    await injected;
    await repeatUntilReceived(MARKERS.end);
  } finally {
    await clients.close();
  }
  const numbers = received.filter((number) => number > 0);
  if (numbers.some((number, index) => number <= (numbers[index - 1] ?? 0)))
    throw new Error(`${system.name} doubled or reordered a message: ${fault.name}.`);
  return messages - numbers.length;
}
