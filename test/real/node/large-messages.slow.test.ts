import { expect, onTestFinished, test } from "vitest";
import {
  type ClusterNode,
  createPubSub,
  embeddedBus,
  type NodeOptions,
  natsBus,
  startNode,
} from "../../../src/index.ts";
import { simulate } from "../../../src/testing.ts";
import { freePort } from "../../support/network/free-port.ts";
import { ROUTINGS } from "../../support/routings.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const MIB = 1_048_576;
const LARGEST = Buffer.alloc(8 * MIB - 4_096, "large");
const limits = { messageBytes: 8 * MIB };

async function start(options: Omit<NodeOptions, "cluster">): Promise<ClusterNode> {
  const node = await startNode({ cluster: "large", ...options });
  onTestFinished(() => node.stop());
  return node;
}

async function expectLargestToArrive(a: ClusterNode, b: ClusterNode): Promise<void> {
  const echo = b.spawn((message) => message);
  expect(LARGEST.equals((await a.call(echo, LARGEST)) as Buffer)).toBe(true);
  for (const routing of ROUTINGS) {
    const options = { name: routing, routing };
    const sender = createPubSub(a, options);
    await using messages = createPubSub(b, options).messages("files");
    await b.settled();
    sender.broadcast("files", LARGEST);
    expect(LARGEST.equals((await messages.next()).value as Buffer)).toBe(true);
  }
}

async function busWith(config: string) {
  const server = await NatsServer.start({ config });
  onTestFinished(() => server[Symbol.asyncDispose]());
  return natsBus({ servers: server.url });
}

test("NATS carries the largest message with the manual's settings", async () => {
  const options = {
    bus: await busWith("max_payload: 8MB\nmax_pending: 256MB"),
    limits: { ...limits, outboundBytes: 256 * MIB },
  };
  await expectLargestToArrive(await start(options), await start(options));
});

test("higher settings allow no message above 8 MiB, and an answer needs its own node's limit", async () => {
  const bus = await busWith("max_payload: 16MB");
  const a = await start({ bus, limits: { messageBytes: 16 * MIB } });
  const report = (await start({ bus })).spawn(() => LARGEST);
  await expect(a.call(report, Buffer.alloc(8 * MIB))).rejects.toThrow("too large for the bus");
  await expect(a.call(report, "small")).rejects.toThrow("messageBytes");
});

test("the embedded bus carries the largest message, whichever node hosts it", async () => {
  const bus = embeddedBus({ port: await freePort() });
  const host = await start({ bus });
  const [a, b] = [await start({ bus, limits }), await start({ bus, limits })];
  await expectLargestToArrive(a, b);
  await host.stop();
  await expectLargestToArrive(await start({ bus, limits }), await start({ bus, limits }));
});

test("the simulated bus follows limits.messageBytes", () =>
  simulate({
    seeds: 1,
    nodes: 2,
    options: { limits },
    async workload(sim) {
      await expectLargestToArrive(...(sim.nodes as [ClusterNode, ClusterNode]));
    },
  }));
