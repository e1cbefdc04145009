import { execFile } from "node:child_process";
import { once } from "node:events";
import { cp, readFile, rm, symlink, writeFile } from "node:fs/promises";
import { request } from "node:http";
import { connect } from "node:net";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { promisify } from "node:util";
import { beforeAll, expect, test } from "vitest";
import { WebSocket } from "ws";
import { DocReader } from "../../support/docs/doc-reader.ts";
import { documentedSettings } from "../../support/docs/doc-samples.ts";
import { eventually } from "../../support/eventually.ts";
import { PackedArchive } from "../../support/package/packed-archive.ts";

/** The plain object that the guide advises in place of a handle without a definition. */
const REMOTE_PRICES = `import { type ClusterNode, serviceNamed } from "rollcall";
import type { Prices } from "./prices.js";

export function remotePrices(node: ClusterNode) {
  const { quote } = node.service(serviceNamed<typeof Prices>("prices"));
  return { quote };
}`;

let archive: PackedArchive;
let frameworks: string;

beforeAll(async () => {
  archive = await PackedArchive.create();
  return () => archive.remove();
});

beforeAll(async () => {
  frameworks = await archive.newFolder();
  await cp("scripts/frameworks", frameworks, { recursive: true });
  await promisify(execFile)(
    "npm",
    ["ci", "--prefer-offline", "--ignore-scripts", "--no-audit", "--no-fund"],
    {
      cwd: frameworks,
    },
  );
});

async function openGuide(): Promise<DocReader> {
  const reader = await DocReader.open(archive, "docs/guides/frameworks.md");
  for (const name of ["@nestjs", "graphql", "graphql-ws"]) {
    const link = join(reader.folder, "node_modules", name);
    await rm(link, { force: true });
    await symlink(join(frameworks, "node_modules", name), link);
  }
  const compilerOptions = { ...documentedSettings().compilerOptions, experimentalDecorators: true };
  await writeFile(join(reader.folder, "tsconfig.json"), JSON.stringify({ compilerOptions }));
  await writeFile(join(reader.folder, "package.json"), '{ "type": "module" }');
  // `printed-programs.slow.test.ts` runs cluster.mjs.
  for (const file of ["prices.ts", "nest.ts", "fastify.ts", "express.mjs", "cluster.mjs"])
    await reader.save(file);
  await writeFile(join(reader.folder, "remote-prices.ts"), REMOTE_PRICES);
  await cp("examples/graphql-subscriptions/graphql.mjs", join(reader.folder, "graphql.mjs"));
  return reader;
}

async function edit({ folder }: DocReader, file: string, before: string, after: string): Promise<void> {
  const code = await readFile(join(folder, file), "utf8");
  expect(code).toContain(before);
  await writeFile(join(folder, file), code.replace(before, after));
}

async function start(reader: DocReader, file: string, printedPort = 3001) {
  const port = await reader.port(printedPort);
  const program =
    file === "graphql.mjs"
      ? reader.shell(`node ${file} ${port}`)
      : reader.start(`npx tsx ${file} ${printedPort}`);
  await program.says(/^ready$/m);
  return { program, port };
}

function isClosed(port: number): Promise<boolean> {
  const socket = connect(port, "127.0.0.1");
  return once(socket, "connect")
    .then(
      () => false,
      () => true,
    )
    .finally(() => socket.destroy());
}

test("the framework guide's programs compile", async () => {
  await using reader = await openGuide();
  expect(reader.unused).toEqual([]);
  const compiler = reader.shell("npx tsc --noEmit");
  expect(await compiler.ended(), compiler.output).toBe(0);
});

test.each([
  ["nest.ts", "handle"],
  ["nest.ts", "wrapper"],
  ["fastify.ts", "handle"],
  ["fastify.ts", "wrapper"],
])("%s answers its last request through a %s, then drains", async (file, injected) => {
  await using reader = await openGuide();
  if (injected === "wrapper") {
    await edit(reader, file, `// ${file}`, 'import { remotePrices } from "./remote-prices.js";');
    await edit(reader, file, "node.service(Prices)", "remotePrices(node)");
  }
  const { program, port } = await start(reader, file);
  // The body is held back, so that the handler calls the service during the shutdown.
  const last = request(`http://127.0.0.1:${port}/quote`, {
    method: "POST",
    headers: { "content-type": "application/json", expect: "100-continue" },
  });
  const [[socket]] = await Promise.all([once(last, "socket"), once(last, "continue")]);
  program.signal("SIGTERM");
  await eventually(() => isClosed(port));
  const [response] = await once(last.end('{ "fruit": "apple" }'), "response");
  expect(await text(response), program.output).toBe("12");
  if (file === "fastify.ts") expect(response.headers.connection).toBe("close");
  socket.destroy();
  await program.says("drained");
  // Nest raises the signal again after its hooks.
  expect(await program.ended(), program.output).toBe(file === "nest.ts" ? "SIGTERM" : 0);
});

test("Fastify drains before a plugin closes its database", async () => {
  await using reader = await openGuide();
  const plugin =
    'app.register(async (scope) => void scope.addHook("onClose", async () => console.log("pool closed")));';
  await edit(reader, "fastify.ts", "app.decorate", `${plugin}\napp.decorate`);
  const { program } = await start(reader, "fastify.ts");
  program.signal("SIGTERM");
  await program.says("pool closed");
  expect(program.output).toMatch(/drained.*pool closed/s);
});

test("Express passes on an error's status, and its ws clients share a topic across servers", async () => {
  await using reader = await openGuide();
  const ports = [await reader.port(3001), await reader.port(3002)];
  const servers = [3001, 3002].map((port) => reader.start(`node express.mjs ${port}`));
  for (const server of servers) await server.says(/^ready$/m);
  const get = (fruit: string) => fetch(`http://127.0.0.1:${ports[0]}/stock/${fruit}`);
  expect(await (await get("apple")).json()).toBe(3);
  expect((await get("pear")).status).toBe(404);

  const [ann, bob] = ports.map((port) => new WebSocket(`ws://127.0.0.1:${port}`)) as [WebSocket, WebSocket];
  await Promise.all([once(ann, "open"), once(bob, "open")]);
  const heard: string[] = [];
  bob.on("message", (data) => heard.push(String(data)));
  ann.send("x".repeat(600_000));
  await servers[0]?.says("messageBytes");
  // Ann's server learns of Bob's subscription a moment after he has connected.
  await eventually(() => {
    ann.send("hello");
    return heard.length > 0;
  });
  expect(heard[0]).toBe("hello");

  for (const server of servers) {
    server.signal("SIGTERM");
    expect(await server.ended(), server.output).toBe(0);
  }
});

const SUBSCRIPTION = 'subscription { said(room: "lobby") }';

/** Connects a GraphQL client, and sends one operation. */
async function operate(port: number, query: string): Promise<WebSocket> {
  const socket = new WebSocket(`ws://127.0.0.1:${port}`, "graphql-transport-ws");
  await once(socket, "open");
  socket.send(JSON.stringify({ type: "connection_init" }));
  await once(socket, "message");
  socket.send(JSON.stringify({ type: "subscribe", id: "1", payload: { query } }));
  return socket;
}

/** Answers each line of input with the node's counts, once the other nodes know its subscriptions. */
const PRINT_COUNTS = `const idle = node.stats().processes;
process.stdin.on("data", async (line) => {
  const { subscriptions, processes } = node.stats();
  await node.settled();
  console.log(String(line).trim(), subscriptions, "subscriptions,", processes - idle, "processes");
});`;

async function startCounted(reader: DocReader, file = "graphql.mjs") {
  await edit(reader, file, "const pubsub", `${PRINT_COUNTS}\nconst pubsub`);
  const { program, port } = await start(reader, file);
  let round = 0;
  const hasSubscribers = (count: number) =>
    eventually(
      async () => {
        round += 1;
        program.type(`#${round}`);
        await program.says(new RegExp(`#${round} .*\n`));
        // The subscribers of a PubSub share one more process, which checks the routing of other nodes.
        const processes = count === 0 ? 0 : count + 1;
        return program.lines.includes(`#${round} ${count} subscriptions, ${processes} processes`);
      },
      { what: () => `${count} subscribers, not ${program.lines.at(-1)}` },
    );
  return { program, port, hasSubscribers };
}

test("server-sent events end when their client leaves, and before the drain", async () => {
  await using reader = await openGuide();
  const route = 'app.get("/say", async () => String(pubsub.broadcast("news", "hello")));';
  await edit(reader, "fastify.ts", "const streams", `${route}\nconst streams`);
  const { program, port, hasSubscribers } = await startCounted(reader, "fastify.ts");
  const get = (path: string) => fetch(`http://127.0.0.1:${port}/${path}`);
  const [leaving, staying] = [await get("news"), await get("news")];
  await hasSubscribers(2);
  await get("say");
  const event = await staying.body?.getReader().read();
  expect(new TextDecoder().decode(event?.value)).toBe('data: "hello"\n\n');
  await leaving.body?.cancel();
  await hasSubscribers(1);
  program.signal("SIGTERM");
  await program.says("drained");
});

test("a GraphQL subscriber gets another node's broadcast, and that node drains", async () => {
  await using reader = await openGuide();
  const other = await start(reader, "graphql.mjs", 3002);
  const { port, hasSubscribers } = await startCounted(reader);
  await operate(other.port, SUBSCRIPTION);
  const received = once(await operate(port, SUBSCRIPTION), "message");
  await hasSubscribers(1);
  await operate(other.port, 'mutation { say(room: "lobby", text: "hello") }');
  expect(JSON.parse(`${(await received)[0]}`).payload).toEqual({ data: { said: "hello" } });
  other.program.signal("SIGTERM");
  expect(await other.program.ended(), other.program.output).toBe(0);
});

test("the GraphQL server exits despite silent clients, and tells others to reconnect", async () => {
  await using reader = await openGuide();
  const { program, port } = await start(reader, "graphql.mjs");
  const withoutRequest = connect(port, "127.0.0.1").on("error", () => {});
  const silent = await operate(port, SUBSCRIPTION);
  silent.pause();
  const closed = once(await operate(port, SUBSCRIPTION), "close");
  program.signal("SIGTERM");
  expect(await program.ended(), program.output).toBe(0);
  expect((await closed)[0]).toBe(1001);
  silent.terminate();
  withoutRequest.destroy();
});

test("1,000 GraphQL clients of a quiet topic leave no subscription or process", async () => {
  await using reader = await openGuide();
  const { port, hasSubscribers } = await startCounted(reader);
  const clients: WebSocket[] = [];
  // Batches stay within the server's backlog of connections.
  while (clients.length < 1_000)
    clients.push(...(await Promise.all(Array.from({ length: 100 }, () => operate(port, SUBSCRIPTION)))));
  await hasSubscribers(1_000);
  for (const [index, client] of clients.entries()) client[index % 2 === 0 ? "close" : "terminate"]();
  await hasSubscribers(0);
});
