import { once } from "node:events";
import { createServer } from "node:http";
import { Worker } from "node:worker_threads";
import { expect, onTestFinished, test } from "vitest";
import { z } from "zod";
import { createChannels } from "../../../src/channels.ts";
import { connect } from "../../../src/channels-client.ts";
import { type ClusterNode, defineService, embeddedBus, type Pid, startNode } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";

async function start(port: number): Promise<ClusterNode> {
  const node = await startNode({ cluster: "recipes", bus: embeddedBus({ port }) });
  onTestFinished(() => node.stop());
  return node;
}

test("a loop over watchNodes() waits for three nodes", async () => {
  const port = await freePort();
  const node = await start(port);
  const waitForThree = async () => {
    for await (const _ of node.watchNodes()) if (node.nodes().length >= 3) break;
    return node.nodes();
  };
  const [nodes] = await Promise.all([waitForThree(), start(port).then(() => start(port))]);
  expect(nodes).toHaveLength(3);
});

test("a caller uploads a stream by passing its pid", async () => {
  const port = await freePort();
  const [server, caller] = [await start(port), await start(port)];
  const Files = defineService("files", {
    calls: {
      async upload(_context, pid: Pid) {
        let text = "";
        for await (const part of server.streams.read<string>(pid)) text += part;
        return text;
      },
    },
  });
  server.serve(Files);
  expect(await caller.service(Files).upload(caller.streams.spawn(["a", "b"]).pid)).toBe("ab");
});

test("a worker thread starts its own node", async () => {
  const port = await freePort();
  const node = await start(port);
  const program = `import(${JSON.stringify(new URL("../../../dist/index.js", import.meta.url))}).then(async (rollcall) => {
    const node = await rollcall.startNode({ cluster: "recipes", bus: rollcall.embeddedBus({ port: ${port} }) });
    await node.names.register("double", node.spawn((number) => 2 * number));
    await node.settled();
    require("node:worker_threads").parentPort.postMessage("ready");
  });`;
  const worker = new Worker(program, { eval: true });
  onTestFinished(async () => void (await worker.terminate()));
  await once(worker, "message");
  expect(await node.call({ name: "double" }, 21)).toBe(42);
});

test("a channel app without attach() reaches the clients of another node", async () => {
  const port = await freePort();
  const appOn = (node: ClusterNode) =>
    createChannels(node, { connect: () => ({ id: "ann" }) }).channel("room:*", {
      emits: { said: z.object({ line: z.string() }) },
      join: () => true,
    });
  const [app, workerApp] = [appOn(await start(port)), appOn(await start(port))];
  const [server, httpPort] = [createServer(), await freePort()];
  app.attach(server);
  await once(server.listen(httpPort, "127.0.0.1"), "listening");
  const client = connect(`http://127.0.0.1:${httpPort}/socket`);
  onTestFinished(() => {
    client.close();
    server.close();
  });
  const room = client.channel("room:1");
  const said = new Promise((resolve) => room.on("said", resolve));
  await eventually(() => room.get().status === "live");
  await workerApp.to("room:1").broadcast("said", { line: "done" });
  expect(await said).toEqual({ line: "done" });
});
