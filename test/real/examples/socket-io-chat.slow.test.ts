import { readFileSync } from "node:fs";
import { createConnection } from "node:net";
import { io as connect, type Socket } from "socket.io-client";
import { afterAll, beforeAll, test } from "vitest";
import { Programs } from "../../support/docs/sample-runner.ts";
import { eventually } from "../../support/eventually.ts";
import { freePort } from "../../support/network/free-port.ts";
import { OsProcess } from "../../support/processes/os-process.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats?.[Symbol.asyncDispose]());

/** Runs a server program, and connects a client to it. The client retries until the server listens. */
async function serve(program: string, cluster: string) {
  const port = await freePort();
  const server = new OsProcess([program], {
    env: { ...process.env, NATS_URL: nats.url, ROLLCALL_CLUSTER: cluster, PORT: `${port}` },
  });
  const url = `http://127.0.0.1:${port}`;
  const client = connect(url, {
    transports: ["websocket"],
    reconnectionDelayMax: 100,
    reconnectionDelay: 100,
  });
  const said: unknown[] = [];
  client.on("said", (message) => said.push(message));
  const dispose = (): Promise<void> => {
    client.close();
    return server.kill();
  };
  return { server, url, client, said, [Symbol.asyncDispose]: dispose };
}

const connected = (client: Socket) => eventually(() => client.connected);

test.concurrent("a client of the Socket.IO chat example recovers its session on another server", async ({
  expect,
}) => {
  await using ann = await serve("examples/socket-io-chat/server.js", "example");
  await using bob = await serve("examples/socket-io-chat/server.js", "example");
  await Promise.all([connected(ann.client), connected(bob.client)]);
  expect(await (await fetch(ann.url)).text()).toContain("<title>Chat</title>");
  const [annName, bobName] = [ann, bob].map(({ client }) => `guest-${client.id?.slice(0, 4)}`);
  ann.client.emit("say", { not: "text" }).emit("say", "hello");
  await eventually(() => ann.said.length === 1 && bob.said.length === 1);

  ann.server.signal("SIGTERM");
  expect(await ann.server.ended()).toBe(0);
  bob.client.emit("say", "missed");
  await eventually(() => bob.said.length === 2);
  // As a load balancer would, send the next attempt to the other server.
  Object.assign(ann.client.io, { uri: bob.url });
  await connected(ann.client);
  expect(ann.client.recovered).toBe(true);
  ann.client.emit("say", "back");
  await eventually(() => ann.said.length === 3);
  expect(ann.said).toEqual([
    { name: annName, text: "hello" },
    { name: bobName, text: "missed" },
    { name: annName, text: "back" },
  ]);
});

test.concurrent("the first Socket.IO program in the docs runs as printed", async ({
  expect,
  onTestFinished,
}) => {
  const programs = new Programs("socket-io");
  onTestFinished(() => programs.end());
  const code = /```js\n([\s\S]*?)```/.exec(readFileSync("docs/socket-io.md", "utf8"))?.[1] ?? "";
  const program = programs.write("server.mjs", code);
  await using ann = await serve(program, "docs");
  await using bob = await serve(program, "docs");
  await Promise.all([connected(ann.client), connected(bob.client)]);
  ann.client.emit("say", "hello");
  await eventually(() => bob.said.length > 0);
  expect(bob.said).toEqual(["hello"]);
  for (const { server } of [ann, bob]) server.signal("SIGINT");
  expect(await Promise.all([ann.server.ended(), bob.server.ended()])).toEqual([0, 0]);
});

test.concurrent("the Socket.IO chat example shuts down beside a silent connection", async ({
  expect,
  onTestFinished,
}) => {
  await using ann = await serve("examples/socket-io-chat/server.js", "silent");
  await connected(ann.client);
  const silent = createConnection(Number(new URL(ann.url).port), "127.0.0.1").on("error", () => {});
  onTestFinished(() => void silent.destroy());
  // The server accepts connections in order, so it has the silent one when this is answered.
  await fetch(ann.url);
  ann.server.signal("SIGTERM");
  expect(await ann.server.ended()).toBe(0);
});
