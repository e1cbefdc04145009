import { createServer } from "node:http";
import { Server } from "socket.io";
import { io as connect } from "socket.io-client";
import { expect, test } from "vitest";
import { WebSocket } from "ws";
import { z } from "zod";
import {
  answeredErrorsOf,
  describeUnanswered,
} from "../../../../src/addons/http/page/model/application-rows.js";
import { applicationView } from "../../../../src/addons/http/routes/application.ts";
import { createChannels } from "../../../../src/channels.ts";
import { connect as connectChannels } from "../../../../src/channels-client.ts";
import { startService } from "../../../../src/http.ts";
import {
  checked,
  defineObject,
  defineService,
  embeddedBus,
  natsBus,
  startNode,
} from "../../../../src/index.ts";
import { createAdapter, createEmitter } from "../../../../src/socket-io.ts";
import { eventually } from "../../../support/eventually.ts";
import { ServiceFixture } from "../../../support/http/service-fixture.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { startNatsCluster } from "../../../support/servers/nats-server.ts";

const tokens = (["write", "admin"] as const).map((scope) => ({ scope, token: `${scope}-token-of-the-test` }));

test("/v1/application sums all nodes, and names rooms only to an admin", async () => {
  await using fixture = await ServiceFixture.start();
  const { node, service } = await fixture.serve({ tokens });
  const { node: other } = await fixture.serve();
  const Mail = defineService("mail", { calls: { send: () => Promise.reject(new Error("full")) } });
  const Cart = defineObject("constructor", { state: () => 0, calls: { touch: () => 1 } });
  for (const each of [node, other]) each.serve(Mail);
  other.host(Cart);
  for (const each of [node, other]) await expect(each.service(Mail).send()).rejects.toThrow("full");
  await node.object(Cart, "a").touch();

  const port = await freePort();
  const io = new Server(createServer().listen(port, "127.0.0.1"), { adapter: createAdapter(other) });
  const client = connect(`http://127.0.0.1:${port}`, { transports: ["websocket"], reconnection: false });
  await eventually(() => client.connected);
  // This name has the form of a socket's id.
  io.socketsJoin(["lobby", "general-discussion-1"]);
  io.to(["lobby", "general-discussion-1"]).emit("news");
  io.to(String(client.id)).emit("news");
  createEmitter(node).to("lobby").emit("news");

  const get = (scope: string) =>
    fetch(`${service.url}/v1/application`, {
      headers: { authorization: `Bearer ${scope}-token-of-the-test` },
    });
  const viewOf = async (scope: string) => applicationView.parse(await (await get(scope)).json());
  await eventually(async () => (await viewOf("admin")).nodes.every(({ status }) => status === "counted"));
  const body = await (await get("admin")).json();
  expect(applicationView.parse(body)).toEqual(body);
  const rooms = [
    { name: "general-discussion-1", clients: 1, messages: { total: 1 } },
    { name: "lobby", clients: 1, messages: { total: 2 } },
  ];
  expect(body).toMatchObject({
    services: [{ name: "mail", instances: 2, calls: { total: 2 }, errors: { total: 2 } }],
    objects: [{ name: "constructor", active: 1, calls: { total: 1 } }],
    clients: [{ kind: "socket.io", clients: 1, messages: { total: 3 }, partial: false, rooms }],
  });
  expect((await viewOf("write")).clients).toMatchObject([{ clients: 1, roomCount: 2, rooms: null }]);
  expect((await get("unknown")).status).toBe(401);
  await io.close();
  await eventually(async () => (await viewOf("admin")).clients[0]?.nodeCount === 1);
});

test("/v1/application counts calls that no instance answers", async () => {
  await using fixture = await ServiceFixture.start();
  const { node, service } = await fixture.serve();
  for (let index = 0; index < 201; index += 1)
    node.serve(defineService(`job${index}`, { calls: { run: () => 1 } }));
  const Missing = defineService("missing", { calls: { run: () => 1 } });
  const Cart = defineObject("cart", { state: () => 0, calls: { touch: () => 1 } });
  await expect(node.service(Missing, { timeoutMs: 20 }).run()).rejects.toThrow();
  await expect(node.object(Cart, "a", { timeoutMs: 20 }).touch()).rejects.toThrow();
  const timeout = { code: "TIMEOUT", firstNodes: [node.id], errors: { total: 1 } };
  expect(await (await fetch(`${service.url}/v1/application`)).json()).toMatchObject({
    unanswered: [
      { target: "service", names: ["missing"], ...timeout },
      { target: "object", names: ["cart"], ...timeout },
    ],
    nodes: [{ services: 201 }],
  });
});

test("a call that fails after its timeout counts as one error", async () => {
  await using fixture = await ServiceFixture.start();
  const { node, service } = await fixture.serve();
  let gate: Promise<unknown> = Promise.resolve();
  const calls = { run: () => gate.then(() => Promise.reject(new Error("broken"))) };
  const Mail = defineService("mail", { calls });
  const Cart = defineObject("cart", { state: () => 0, calls });
  node.serve(Mail);
  node.host(Cart);
  const callBoth = () => Promise.allSettled([node.service(Mail).run(), node.object(Cart, "a").run()]);
  await callBoth();
  let open = (): void => undefined;
  gate = new Promise<void>((resolve) => {
    open = resolve;
  });
  const brief = { timeoutMs: 250 };
  const cart = node.object(Cart, "a", brief);
  // The object's second call expires in its queue.
  await Promise.allSettled([node.service(Mail, brief).run(), cart.run(), cart.run()]);
  open();
  await callBoth();
  const view = applicationView.parse(await (await fetch(`${service.url}/v1/application`)).json());
  expect([...view.services, ...view.objects].map((row) => answeredErrorsOf(row).total)).toEqual([2, 2]);
  expect(view.unanswered.map(({ errors }) => errors.total)).toEqual([1, 2]);
  expect(JSON.stringify(view.unanswered.map((row) => describeUnanswered(row as never)))).toMatch(
    /calling.*mail.*calling.*cart/,
  );
});

test("a client's failed call to a live object counts as one error", async () => {
  await using fixture = await ServiceFixture.start();
  const { node, service } = await fixture.serve();
  const Cart = defineObject("cart", {
    state: () => 0,
    reads: { total: (state) => state },
    calls: {
      fail: checked(z.object({}), () => Promise.reject(new Error("full"))),
      notJson: checked(z.object({}), () => Number.NaN),
    },
  });
  node.host(Cart);
  const port = await freePort();
  await using server = createServer().listen(port, "127.0.0.1");
  await using app = createChannels(node, { connect: () => ({ id: "ann" }) })
    .live("cart:*", Cart, { join: () => true, read: "total", calls: ["fail", "notJson"] })
    .attach(server);
  const client = connectChannels<typeof app>(`http://127.0.0.1:${port}/socket`, { transport: WebSocket });
  const cart = client.live("cart:a");
  await Promise.allSettled([cart.calls.fail({}), cart.calls.fail({}), cart.calls.notJson({})]);
  client.close();
  expect(await (await fetch(`${service.url}/v1/application`)).json()).toMatchObject({
    objects: [{ errors: { total: 2 } }],
    clients: [{ errors: { total: 1 } }],
  });
  expect(app.stats().errors).toBe(3);
});

test("a failing history names its room only to an admin", async () => {
  await using fixture = await ServiceFixture.start();
  const { node, service } = await fixture.serve({ tokens });
  const History = defineObject("rollcall.history.chat", {
    state: () => 0,
    onStart: () => Promise.reject(new Error("cannot read room:private")),
    calls: { touch: () => 1 },
  });
  node.host(History);
  await expect(node.object(History, "room:private").touch()).rejects.toThrow();
  for (const path of ["application", "objects"])
    for (const { scope, token } of tokens) {
      const response = await fetch(`${service.url}/v1/${path}`, {
        headers: { authorization: `Bearer ${token}` },
      });
      const text = await response.text();
      expect(text).toContain('"times":');
      expect(text.includes("room:private")).toBe(scope === "admin");
    }
});

async function firstLossAfter(url: string, fault: () => unknown): Promise<string> {
  const { body } = await fetch(`${url}/v1/watch/lost-nodes`);
  await fault();
  let text = "";
  for await (const chunk of body ?? []) {
    text += Buffer.from(chunk);
    if (/"cause":"(?!left).*\n/.test(text)) break;
  }
  return text;
}

/** Starts an OS process with this many nodes on an embedded bus. */
async function startProgram(nodes: number, port: number, options: object): Promise<OsProcess> {
  const source = `import { embeddedBus, startNode } from "rollcall";
    for (let count = 0; count < ${nodes}; count += 1)
      await startNode({ ...${JSON.stringify(options)}, bus: embeddedBus({ port: ${port} }) });
    console.log("started");`;
  const program = new OsProcess(["--input-type=module", "-e", source]);
  await program.says("started");
  return program;
}

test("a node that ends with the embedded bus's host has gone away", async () => {
  const port = await freePort();
  const failureDetection = { heartbeatMs: 100, suspectAfterMs: 1_000, busGraceMs: 1_500 };
  const options = { cluster: "together", failureDetection };
  await using program = await startProgram(2, port, options);
  await using near = await startNode({ ...options, bus: embeddedBus({ port }) });
  const service = await startService(near, { port: 0, tokens: false });
  await using _closing = { [Symbol.asyncDispose]: () => service.close({ deadlineMs: 100 }) };
  await eventually(() => near.nodes().length === 3);
  expect(await firstLossAfter(service.url, () => program.kill())).toMatch(/"wentAway":true/);
});

test("a node that hangs on the embedded bus has not gone away", async () => {
  const port = await freePort();
  const failureDetection = { heartbeatMs: 100, suspectAfterMs: 400, deadAfterMs: 1_000 };
  const options = { cluster: "hanging", failureDetection };
  await using near = await startNode({ ...options, bus: embeddedBus({ port }) });
  await using program = await startProgram(1, port, options);
  const service = await startService(near, { port: 0, tokens: false });
  await using _closing = { [Symbol.asyncDispose]: () => service.close({ deadlineMs: 100 }) };
  await eventually(() => near.nodes().length === 2);
  const text = await firstLossAfter(service.url, () => program.signal("SIGSTOP"));
  expect(text).toContain('"cause":"silent"');
  expect(text).not.toContain("wentAway");
});

test("a node behind a broken NATS route has not gone away", async () => {
  await using nats = await startNatsCluster({ size: 2, proxied: true });
  const failureDetection = {
    heartbeatMs: 100,
    suspectAfterMs: 3_000,
    disconnectGraceMs: 200,
    busGraceMs: 500,
  };
  const start = (index: number) =>
    startNode({
      cluster: "split",
      bus: natsBus({ servers: nats.servers[index]?.url ?? "" }),
      failureDetection,
    });
  await using near = await start(0);
  await using _far = await start(1);
  const service = await startService(near, { port: 0, tokens: false });
  await using _closing = { [Symbol.asyncDispose]: () => service.close({ deadlineMs: 100 }) };
  await eventually(() => near.nodes().length === 2);
  const text = await firstLossAfter(service.url, () => nats.cut(0, 1));
  expect(text).toContain('"cause":"disconnected"');
  expect(text).not.toContain("wentAway");
});
