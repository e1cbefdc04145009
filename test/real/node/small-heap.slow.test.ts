import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { describe, expect, test } from "vitest";
import { freePort } from "../../support/network/free-port.ts";

const HEAP_MIB = 96;

/** Runs a program with default limits and a small heap. It fails if the heap runs out. */
async function run(program: string, semiSpaceMib = 16): Promise<Record<string, number>> {
  const source = `
    import { getHeapSpaceStatistics } from "node:v8";
    import { createPubSub, defineObject, embeddedBus, startNode } from "rollcall";
    const warnings = [];
    const logger = { debug() {}, info() {}, warn: (_fields, text) => warnings.length < 10 && warnings.push(text), error() {} };
    const node = await startNode({ cluster: "small", bus: embeddedBus({ port: ${await freePort()} }), logger });
    const turn = () => new Promise(setImmediate);
    const stuck = node.spawn(() => new Promise(() => {}));
    const pages = () => getHeapSpaceStatistics().filter((space) => !space.space_name.startsWith("new_"))
      .reduce((sum, space) => sum + space.space_size, 0) / 2 ** 20 / ${HEAP_MIB};
    const report = (more) => (gc(), console.log(JSON.stringify({
      dropped: node.stats().messages.mailboxFull, heap: process.memoryUsage().heapUsed / 2 ** 20 / ${HEAP_MIB}, pages: pages(), ...more })));
    ${program}
    await node.stop();`;
  const sizes = [`--max-old-space-size=${HEAP_MIB}`, `--max-semi-space-size=${semiSpaceMib}`];
  const flags = [...sizes, "--expose-gc", "--input-type=module", "--eval", source];
  return JSON.parse((await promisify(execFile)(process.execPath, flags)).stdout);
}

test.each([
  ["Buffers", "Buffer.alloc(500_000)"],
  ["objects with a Buffer", "{ name: 'file', content: Buffer.alloc(500_000) }"],
])("a mailbox takes %s of twice the heap's size", async (_kind, message) => {
  const program = `for (let sent = 0; sent < 400; sent += 1) node.send(stuck, ${message}); report();`;
  expect(await run(program)).toMatchObject({ dropped: 0 });
});

/** Each of these sets up receivers that hang, and defines `send(id, text)`. */
const BACKLOGS = {
  mailboxes: `
    const workers = Array.from({ length: 100 }, () => node.spawn(hang));
    const send = (id, text) => node.send(workers[id % 100], { text });`,
  "mailboxes with emoji": `
    const workers = Array.from({ length: 100 }, () => node.spawn(hang));
    const send = (id, text) => node.send(workers[id % 100], { text: text + "🙂" });`,
  "calls to objects": `
    const Slow = defineObject("slow", { state: () => ({}), calls: { work: (_self, _text) => hang() } });
    await node.host(Slow);
    const send = (id, text) => node.object(Slow, String(id % 100), { timeoutMs: 60_000 }).work(text).catch(() => {});`,
  "readers of topics": `
    const pubsub = createPubSub(node);
    globalThis.readers = Array.from({ length: 100 }, (_, id) => pubsub.messages("topic" + id));
    const send = (id, text) => pubsub.broadcast("topic" + (id % 100), { text });`,
};

// The young generation of 3 × 64 MiB is that of Node.js 24.
describe.each(Object.entries(BACKLOGS))("a backlog in %s", (_kind, setUp) => {
  const flood = `
    const hang = () => new Promise(() => {});
    ${setUp}
    for (let id = 0; id < 5_000; id += 1) {
      send(id, String(id).padEnd(20_000));
      if (id % 20 === 0) await turn();
    }`;
  const allocate = (mib: number) =>
    `globalThis.own = Array.from({ length: ${mib * 128} }, () => new Array(1_024).fill(0));`;

  test("takes no memory that the program holds", async () => {
    // With its code, the program holds two thirds of the heap. Near 80 %, V8 can give up on the flood's garbage alone.
    const { heap } = await run(`${allocate(48)} ${flood} report(); process.exit();`, 64);
    expect(heap).toBeLessThan(0.8);
  });

  test("leaves room for what the program needs later", async () => {
    const { heap } = await run(`${flood} ${allocate(38)} report(); process.exit();`, 64);
    expect(heap).toBeLessThan(0.85);
  });
});

test.each([
  [1, 0.4],
  [10, 0.5],
  [200, 0.5],
])("%i stuck handlers neither fill the heap nor cost another process its burst", async (count, mostHeap) => {
  const { full, handled, dropped } = await run(`
    const flooded = Array.from({ length: ${count} }, () => node.spawn(() => new Promise(() => {})));
    for (let id = 0; id < 600_000; id += 1) {
      node.send(flooded[id % ${count}], { id });
      if (id % 10_000 === 0) await turn();
    }
    gc();
    const full = process.memoryUsage().heapUsed / 2 ** 20 / ${HEAP_MIB};
    let handled = 0;
    const healthy = node.spawn(() => void (handled += 1));
    for (let id = 0; id < 25_000; id += 1) node.send(healthy, { id });
    for (let before = -1; handled > before; await turn(), await turn()) before = handled;
    report({ full, handled });`);
  expect(dropped).toBeGreaterThan(0);
  expect(full).toBeLessThan(mostHeap);
  expect(handled).toBe(25_000);
});

test("a long list of numbers as an object's key gets HTTP 400", async () => {
  const { status } = await run(`
    const { startService } = await import("rollcall/http");
    const service = await startService(node, { port: 0, tokens: false, logger });
    const body = JSON.stringify({ to: { object: "list", key: Array(500_000).fill(1) }, message: { call: "todos" } });
    const { status } = await fetch(service.url + "/v1/call", { method: "POST", headers: { "content-type": "application/json" }, body });
    report({ status });
    await service.close();`);
  expect(status).toBe(400);
});

test.each([
  ["strings", 40, '{ filter: "€".padEnd(8_000) }', true],
  ["nested values", 10, "{ filter: Array(2_600).fill({}) }", true],
  ["sparse objects", 5, "{ filter: Array(200).fill({ 34: { 34: { 34: { 34: { 34: 0 } } } } }) }", true],
  // These fit in the heap, although their estimate exceeds the share of joins.
  ["lists of records", 10, "{ items: Array.from({ length: 100 }, (_, id) => ({ id, v: 1 })) }", false],
  ["numbers as keys", 40, "{ 1000: 1, 2400: 1 }", false],
])(
  "guests who join with large %s leave room for other clients",
  async (_kind, guests, params, refusesGuests) => {
    const { heap, ...seen } = await run(`
    const { randomUUID } = await import("node:crypto");
    const { once } = await import("node:events");
    const { WebSocket } = await import("ws");
    const { z } = await import("zod");
    const { createChannels } = await import("rollcall/channels");
    const server = (await import("node:http")).createServer().listen(0, "127.0.0.1");
    await once(server, "listening");
    // Each guest has its own id, because the joins of a user with many connections wait while memory is short.
    const app = createChannels(node, { logger, connect: () => ({ id: randomUUID() }) })
      .channel("room:*", { join: () => true, emits: { news: z.object({}) } })
      .attach(server);
    const visit = (topics, params) => new Promise((resolve, reject) => {
      const socket = new WebSocket("ws://127.0.0.1:" + server.address().port + "/socket/websocket?vsn=2.0.0");
      const statuses = [];
      socket.on("message", (text) => statuses.push(JSON.parse(text)[4].status) === topics && resolve({ socket, statuses }));
      socket.on("close", () => reject(new Error("The server closed a connection.")));
      socket.on("open", () => {
        for (let ref = 0; ref < topics; ref += 1) socket.send(JSON.stringify([ref, ref, "room:" + ref, "phx_join", params]));
      });
    });
    const early = await visit(1, {});
    const guests = await Promise.all(Array.from({ length: ${guests} }, () => visit(100, ${params})));
    // Refused frames that survived a collection count as live until the next one.
    gc();
    await turn();
    const late = await visit(100, { token: "x".repeat(1_000) });
    const [[news]] = await Promise.all([once(early.socket, "message"), app.to("room:0").broadcast("news", {})]);
    const isRefused = ({ statuses }) => statuses.includes("error");
    report({ refusesGuests: guests.some(isRefused), refusesSmall: isRefused(late), event: JSON.parse(news)[3] });
    server.close();`);
    expect(seen).toMatchObject({ refusesGuests, refusesSmall: false, event: "news" });
    expect(heap).toBeLessThan(0.83);
  },
);

test("with --max-heap-size, a channel server admits joins to a half-empty heap", async () => {
  const source = `
    import { once } from "node:events";
    import { createServer } from "node:http";
    import { embeddedBus, startNode } from "rollcall";
    import { createChannels } from "rollcall/channels";
    import { WebSocket } from "ws";
    globalThis.catalog = Array.from({ length: 12_800 }, (_, row) => new Array(1_024).fill(row));
    const node = await startNode({ cluster: "small", bus: embeddedBus({ port: ${await freePort()} }) });
    const server = createServer();
    createChannels(node, { connect: ({ params }) => ({ id: params.name }) })
      .channel("doc:*", { join: () => true })
      .attach(server);
    await once(server.listen(0, "127.0.0.1"), "listening");
    let admitted = 0;
    for (let user = 0; user < 300; user += 1) {
      const socket = new WebSocket("ws://127.0.0.1:" + server.address().port + "/socket/websocket?vsn=2.0.0&name=" + user);
      await once(socket, "open");
      socket.send(JSON.stringify(["1", "1", "doc:" + user, "phx_join", { filter: "x".repeat(user * 20) }]));
      if (JSON.parse(await once(socket, "message").then(([text]) => text))[4].status === "ok") admitted += 1;
    }
    process.stdout.write("admitted " + admitted, () => process.exit());`;
  const flags = ["--max-heap-size=256", "--input-type=module", "--eval", source];
  expect((await promisify(execFile)(process.execPath, flags)).stdout).toMatch(/admitted 300$/);
});
