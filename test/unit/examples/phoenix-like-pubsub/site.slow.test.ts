import { createServer, type Server } from "node:http";
import { afterEach, expect, test } from "vitest";
import { openSite } from "../../../../examples/phoenix-like-pubsub/site.ts";
import { embeddedBus } from "../../../../src/index.ts";
import { PhoenixClient } from "../../../support/channels/phoenix-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { freePort } from "../../../support/network/free-port.ts";
import { portOf, sendRequest } from "./http-client.ts";

const VISITOR = { id: "0123456789abcdef" };
const JOINING = { name: "Ann", rating: null };

const opened: AsyncDisposable[] = [];
afterEach(async () => {
  for (const site of opened.splice(0)) await site[Symbol.asyncDispose]();
});

async function listening(): Promise<Server> {
  const server = createServer();
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  return server;
}

/** Starts two nodes of one cluster. */
async function openTwo() {
  const servers = [await listening(), await listening()] as const;
  const bus = embeddedBus({ port: await freePort() });
  const ports = servers.map(portOf);
  const sites: AsyncDisposable[] = [];
  for (const [index, server] of servers.entries()) {
    const name = `talk-${index + 1}`;
    const site = await openSite({
      name,
      cluster: "t",
      bus,
      server,
      host: "127.0.0.1",
      ports,
      nowMs: () => 0,
    });
    sites.push(site);
    opened.push(site);
  }
  const [first] = sites;
  if (first === undefined) throw new Error("unreachable");
  const origins = ports.flatMap((port) => [`http://127.0.0.1:${port}`, `http://localhost:${port}`]);
  return { servers, first, ports, origins };
}

test("the example's page may connect to all nodes of its cluster, and to no other server", async () => {
  const { origins, ports, servers } = await openTwo();
  const policy = String((await sendRequest(servers[1], "/")).headers["content-security-policy"]);
  const [, sources = ""] = /connect-src ([^;]*)/.exec(policy) ?? [];
  const expected = ["'self'", ...origins.flatMap((origin) => [origin, origin.replace("http", "ws")])];
  expect(sources.split(" ").sort()).toEqual(expected.sort());
  const site = JSON.parse((await sendRequest(servers[1], "/site.json")).body) as {
    readonly origins: string[];
  };
  expect({ ...site, origins: [...site.origins].sort() }).toEqual({
    ...{ node: "talk-2", ports, origins: [...origins].sort() },
  });
  expect(await sendRequest(servers[0], "/nothing")).toMatchObject({ status: 404 });
  expect(await sendRequest(servers[0], "/", "POST")).toMatchObject({ status: 405 });
});

test("the pub-sub example refuses visitors with an invalid id or a foreign origin", async () => {
  const { ports, servers } = await openTwo();
  const status = async (query: string, origin: string): Promise<unknown> => {
    const { body } = await sendRequest(servers[0], `/socket/longpoll?vsn=2.0.0${query}`, "GET", { origin });
    return (JSON.parse(body) as { readonly status: number }).status;
  };
  const known = `http://localhost:${ports[1]}`;
  // In Phoenix long polling, status 410 starts a new session.
  expect(await status(`&id=${VISITOR.id}`, known)).toBe(410);
  expect(await status(`&id=${VISITOR.id}`, "http://evil.example")).toBe(403);
  expect(await status(`&id=${VISITOR.id}`, `http://evil.example:${ports[0]}`)).toBe(403);
  expect(await status("&id=short", known)).toBe(403);
  expect(await status("", known)).toBe(403);
});

test("the pub-sub example lists both of its nodes as present until they leave", async () => {
  const { first, ports, servers } = await openTwo();
  const urls = ports.map((port) => `ws://127.0.0.1:${port}/socket`);
  using ann = new PhoenixClient(urls[1] ?? "", "websocket", { params: VISITOR });
  const following = ann.socket.channel("nodes");
  let nodes: string[] = [];
  following.on("nodes", ({ names }: { names: string[] }) => {
    nodes = names;
  });
  following.join();
  await ann.join("talk:main", JOINING);
  await eventually(() => nodes.sort().join() === "talk-1,talk-2");
  // The example has a single talk, and clients cannot open another.
  for (const topic of ["other", "talk:other"])
    await expect(ann.join(topic, JOINING)).rejects.toThrow("unmatched topic");
  await first[Symbol.asyncDispose]();
  await eventually(() => nodes.join() === "talk-2");
  expect(servers[0].listening).toBe(false);
});
