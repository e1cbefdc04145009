import { beforeAll, expect, onTestFinished, test } from "vitest";
import { launch } from "../../../src/api/launch.ts";
import { createPubSub, defineObject, defineService, natsBus } from "../../../src/index.ts";
import { SystemRandom } from "../../../src/kernel/system-random.ts";
import { monotonicNow } from "../../../src/kernel/time/clock.ts";
import { realClock } from "../../../src/kernel/time/real-clock.ts";
import { parseOptions } from "../../../src/node/options.ts";
import { eventually } from "../../support/eventually.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
  return () => nats[Symbol.asyncDispose]();
});

/** To the node, a jump of its clock is the same as a blocked event loop. */
async function start() {
  let blockedMs = 0;
  const monotonicMs = () => monotonicNow(realClock) + blockedMs;
  const clock = {
    ...realClock,
    monotonicMs,
    now: () => ({ ...realClock.now(), monotonicMs: monotonicMs() }),
  };
  const warnings: object[] = [];
  const warn = (details: object, message: string) => {
    if (message.includes("event loop")) warnings.push(details);
  };
  const logger = { debug() {}, info() {}, warn, error() {} };
  const settings = parseOptions({
    cluster: "stalls",
    logger,
    failureDetection: { discoveryMs: 50 },
    limits: { callMs: 60_000 },
  });
  const node = await launch(settings, {
    clock,
    random: new SystemRandom(),
    host: "test",
    bus: natsBus({ servers: nats.url }),
  });
  onTestFinished(() => node.stop());
  const block = (ms: unknown): void => {
    blockedMs += Number(ms);
  };
  const stalls = async () => (await node.inspect({ windowMs: 0, limit: 100 })).stalls;
  return { block, node, stalls, warnings };
}

test("a stall names its callback, and warns once", async () => {
  const { block, node, stalls, warnings } = await start();
  const Cart = defineObject("cart", { state: () => ({}), calls: { add: () => block(3_000) } });
  const Shop = defineService("shop", { calls: { buy: () => block(2_000) } });
  node.host(Cart);
  node.serve(Shop);
  await node.object(Cart, "ann").add();
  await node.service(Shop).buy();
  await node.call(node.spawn(block), 4_000);
  expect((await stalls()).map(({ callback }) => callback)).toEqual(["handler", "cart.add", "shop.buy"]);
  for (let index = 0; index < 10; index += 1) await node.call(node.spawn(block), 1_000);
  expect(await stalls()).toHaveLength(10);
  await node.stop();
  expect(warnings).toMatchObject([{ kind: "object", label: "cart", key: "ann", callback: "cart.add" }]);
});

test("shorter handlers do not add up to a stall", async () => {
  const { block, node, stalls } = await start();
  const process = node.spawn(block);
  for (const run of [
    [0, 0, 500, 500],
    [0, 0, 0, 500, 500],
  ])
    await Promise.all(run.map((ms) => node.call(process, ms)));
  expect(await stalls()).toEqual([]);
});

test("a window times each of many listeners", async () => {
  const { block, node } = await start();
  const pubsub = createPubSub(node);
  for (let index = 0; index < 40; index += 1) pubsub.subscribe("news", index === 3 ? block : () => {});
  const inspection = node.inspect();
  pubsub.broadcast("news", 1_500);
  const { busiest, stalls } = await inspection;
  expect([busiest[0], ...stalls]).toMatchObject([
    { label: "block", runs: 1 },
    { label: "block", topic: "news" },
  ]);
});

test.each(["runs on", "stops"])("a node that %s warns of a stall after an await", async (next) => {
  const { block, node, stalls, warnings } = await start();
  await node.call(
    node.spawn(async (ms) => block(await ms)),
    4_000,
  );
  if (next === "stops") await node.stop();
  else expect(await stalls()).toEqual([]);
  await eventually(() => warnings.length > 0);
  expect(warnings).toEqual([{ stallMs: expect.any(Number) }]);
});

test("a stall names a stream, and a method whose middleware has awaited", async () => {
  const { block, node, stalls } = await start();
  const Shop = defineService("shop", {
    calls: { buy: () => block(3_000) },
    streams: {
      async *list() {
        yield 1;
        block(1_000);
      },
    },
  });
  node.serve(Shop, { around: (_context, _call, next) => Promise.resolve().then(next) });
  await node.service(Shop).buy();
  for await (const item of node.service(Shop).list()) expect(item).toBe(1);
  expect((await stalls()).map(({ callback }) => callback)).toEqual(["shop.buy", "shop.list"]);
});

test("a named stall does not hide a longer one of other code", async () => {
  const { block, node, warnings } = await start();
  const process = node.spawn(async () => {
    block(2_000);
    block(await Promise.resolve(4_000));
  });
  await node.call(process, null);
  await node.stop();
  expect(warnings).toMatchObject([{ callback: "handler" }, { stallMs: expect.any(Number) }]);
});

test("a stall is found in a backlog of fast messages", async () => {
  const { block, node, stalls } = await start();
  const process = node.spawn(block);
  for (let index = 0; index < 30; index += 1) node.send(process, index === 20 ? 1_000 : 0);
  await node.call(process, 0);
  expect(await stalls()).toMatchObject([{ label: "block" }]);
});

test("a stall names the stream whose source caused it", async () => {
  const { block, node, stalls, warnings } = await start();
  const stream = node.streams.spawn(async function* () {
    await node.names.waitFor("export");
    yield 1;
    block(2_000);
  });
  await node.names.register("export", stream);
  for await (const item of node.streams.read(stream)) expect(item).toBe(1);
  for (const rows of [await stalls(), warnings])
    expect(rows).toMatchObject([{ label: "stream", pid: stream.pid, names: ["export"] }]);
});
