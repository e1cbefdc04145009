// Needs: go, gcc, nats.go
import { readFileSync } from "node:fs";
import { basename, resolve } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { DEBIAN_GOPATH } from "../../../../scripts/test-needs.ts";
import { createPubSub, natsBus, startNode } from "../../../../src/index.ts";
import { Programs } from "../../../support/docs/sample-runner.ts";
import { eventually } from "../../../support/eventually.ts";
import { OsProcess } from "../../../support/processes/os-process.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

const NODE = `
import { setTimeout as sleep } from "node:timers/promises";
import { connect } from "nats";
import { createPubSub, defineService, natsBus, startNode } from "rollcall";
import { createBridge } from "rollcall/nats";

const [servers, name] = process.argv.slice(2);
const node = await startNode({ cluster: "shop", name, bus: natsBus({ servers }) });
// "echo" is a call, so that no retry hides a failure. It is slow, so that a drain finds requests under way.
const Pricing = defineService("pricing", {
  reads: { quote: (_context, item) => ({ item, cents: 120 }) },
  calls: { echo: (_context, number) => sleep(20, { number, node: name }) },
});
await node.serve(Pricing);
const topics = createPubSub(node);
const bridge = createBridge(node, { connection: await connect({ servers }) });
process.on("SIGTERM", () => node.drain().then(() => process.exit(0)));
await bridge.expose(Pricing, { methods: ["quote", "echo"] });
await bridge.feed("orders", "orders.>", (order) => topics.broadcast("orders", order));
console.log("ready");
`;

let programs: Programs;
let nats: NatsServer;

beforeAll(async () => {
  programs = new Programs("go-client");
  nats = await NatsServer.start();
});

afterAll(async () => {
  programs.end();
  await nats[Symbol.asyncDispose]();
});

/** Builds in GOPATH mode, which needs no network, and starts the program. */
async function runGo(source: string): Promise<OsProcess> {
  const binary = resolve(programs.folder, basename(source, ".go"));
  const env = {
    ...process.env,
    GO111MODULE: "off",
    GOPATH: DEBIAN_GOPATH,
    GOCACHE: resolve(".tmp/go-cache"),
  };
  const build = new OsProcess(["build", "-ldflags=-s -w", "-o", binary, source], { env }, ["go"]);
  expect(await build.ended(), build.output).toBe(0);
  return new OsProcess([], { env: { NATS_URL: nats.url } }, [binary]);
}

async function startServer(name: string): Promise<OsProcess> {
  const server = programs.run(name, NODE, nats.url, name);
  await server.says(/^ready$/m);
  return server;
}

test("a Go client loses no request or message while three nodes are replaced, and the documented program works", async () => {
  await using subscriber = await startNode({ cluster: "shop", bus: natsBus({ servers: nats.url }) });
  const orders: unknown[] = [];
  createPubSub(subscriber).subscribe("orders", (order) => void orders.push(order));
  const oldServers = await Promise.all(["old-0", "old-1", "old-2"].map(startServer));
  await subscriber.settled();

  await using client = await runGo("test/real/addons/nats/go-client.go");
  await client.says("discovered pricing map[echo:pricing.echo quote:pricing.quote]");
  for (const [index, old] of oldServers.entries()) {
    await client.says(`answered by old-${index}`);
    old.signal("SIGTERM");
    expect(await old.ended(), old.output).toBe(0);
    await startServer(`new-${index}`);
    await client.says(`answered by new-${index}`);
  }
  client.child.stdin?.end();
  expect(await client.ended(), client.output).toBe(0);

  const published = Number(/published (\d+)/.exec(client.stdout)?.[1]);
  expect(published).toBeGreaterThan(0);
  await eventually(() => orders.length >= published, {
    what: () => `${published} orders, not ${orders.length}`,
  });
  // A feed that moves may briefly reorder.
  const sorted = orders.splice(0).sort((a, b) => Number(a) - Number(b));
  expect(sorted).toEqual(Array.from({ length: published }, (_, index) => index));

  const [, sample = ""] = /^```go\n(.*?)^```/ms.exec(readFileSync("docs/other-languages.md", "utf8")) ?? [];
  await using documented = await runGo(programs.write("main.go", sample));
  expect(await documented.ended(), documented.output).toBe(0);
  expect(documented.stdout).toBe("120\n");
  await eventually(() => orders.length > 0);
  expect(orders).toEqual([{ item: "apple" }]);
});
