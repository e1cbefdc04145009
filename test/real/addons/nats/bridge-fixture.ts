import { inspect } from "node:util";
import { connect as connectV3 } from "@nats-io/transport-node";
import { connect, type Msg, type NatsConnection } from "nats";
import { afterAll, afterEach, beforeAll, describe } from "vitest";
import { z } from "zod";
import {
  type ClusterNode,
  checked,
  defineError,
  defineService,
  InvalidArgumentError,
  type NodeOptions,
  natsBus,
  startNode,
} from "../../../../src/index.ts";
import { type BridgeLimits, createBridge } from "../../../../src/nats.ts";
import { eventually } from "../../../support/eventually.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

const CONFIG = `max_payload: 65536
no_auth_user: node
accounts {
  NODES { users: [{ user: node, password: x }] }
  APPS { users: [
    { user: app, password: x }
    { user: inboxless, password: x, permissions: { subscribe: ["orders"], publish: { deny: [">"] } } }
    { user: mute, password: x, permissions: { publish: { deny: [">"] } } }
    { user: limited, password: x, permissions: { subscribe: { deny: ["shop.echo"] }, publish: { deny: ["tax.>"] } } }
  ] }
}`;
const SoldOut = defineError<string>("SOLD_OUT");
export const held: (() => void)[] = [];
export const hold = () => new Promise<void>((resolve) => held.push(resolve));
export const release = () => held.splice(0).map((resolve) => resolve());
export const Shop = defineService("shop", {
  calls: {
    echo: ({ meta }, ...args: unknown[]) => ({ args, meta }),
    quote: checked(z.string(), (_context, item) => {
      throw new InvalidArgumentError("item", item, `in\r\nstöck ${"x".repeat(300)}`);
    }),
    dated: checked(z.date().optional(), () => new Date(0)),
    buy: (_context, size: number) => Promise.reject(new SoldOut("x".repeat(size))),
    large: (_context, size: number) => "x".repeat(size),
    hold,
    unlisted: () => 1,
  },
  streams: {
    async *items() {
      yield 1;
    },
  },
});
export const methods = ["echo", "quote", "dated", "buy", "large", "hold"] as const;

// `describeBridge` sets these two before the tests.
export let server: NatsServer;
export let client: NatsConnection;
export const cleanups: (() => Promise<unknown>)[] = [];
export const nodes: ClusterNode[] = [];
export const log: string[] = [];
const write = (details: object, message: string) => log.push(`${message} ${inspect(details)}`);
const logger = { debug: write, info: write, warn: write, error: write };
export const request = (subject: string, body: string | Uint8Array = "", more = {}) =>
  client.request(subject, body, { timeout: 60_000, ...more });
export const ask = async <T>(subject: string, body = "") => (await request(subject, body)).json<T>();
export const range = (length: number) => Array.from({ length }, (_, index) => index);

export async function respond(subject: string, answer: (message: Msg) => unknown): Promise<void> {
  const subscription = client.subscribe(subject, { callback: (_error, message) => answer(message) });
  cleanups.push(() => subscription.drain());
  await client.flush();
}

export const failureDetection = {
  discoveryMs: 30,
  heartbeatMs: 100,
  suspectAfterMs: 500,
  deadAfterMs: 1_000,
};

/** Defines the same tests for each NATS client. They share one server. */
export function describeBridge(tests: (starters: ReturnType<typeof startersWith>) => void): void {
  beforeAll(async () => {
    server = await NatsServer.start({ config: CONFIG });
    client = await connect({ servers: server.url, user: "app", pass: "x" });
  });
  afterEach(async () => {
    release();
    for (const cleanup of cleanups.splice(0).reverse()) await cleanup();
    log.length = 0;
    nodes.length = 0;
  });
  afterAll(async () => {
    await client.close();
    await server[Symbol.asyncDispose]();
  });

  describe("the bridge with nats", () => tests(startersWith(connect)));
  describe("the bridge with @nats-io/transport-node", () => tests(startersWith(connectV3)));
}

function startersWith(open: typeof connect | typeof connectV3) {
  async function start(
    options: { node?: Partial<NodeOptions>; limits?: BridgeLimits; user?: string; port?: number } = {},
  ) {
    const { limits, port = server.port, user = "app" } = options;
    const connection = await open({
      servers: `127.0.0.1:${port}`,
      user,
      pass: "x",
      maxReconnectAttempts: -1,
      reconnectTimeWait: 20,
    });
    const node = await startNode({
      cluster: "bridged",
      failureDetection: { discoveryMs: 30 },
      bus: natsBus({ servers: server.url }),
      ...options.node,
    });
    cleanups.push(
      () => connection.close(),
      () => node.stop(),
    );
    nodes.push(node);
    // Discovery is short, so on a busy machine a node may start before it has found the others.
    const peers = nodes.filter(({ cluster }) => cluster === node.cluster);
    node.groups.join("started", node.spawn());
    await eventually(() => peers.length === 1 || node.groups.count("started") > 1);
    return { node, connection, bridge: createBridge(node, { connection, logger, limits }) };
  }

  async function startShop(options?: Parameters<typeof start>[0]) {
    const started = await start(options);
    started.node.serve(Shop);
    return { ...started, intake: await started.bridge.expose(Shop, { methods }) };
  }

  return { start, startShop };
}
