import { once } from "node:events";
import { createServer, type Server } from "node:http";
import { createRequire } from "node:module";
import type { AddressInfo } from "node:net";
import { serve } from "@hono/node-server";
import fastify from "fastify";
import { Hono } from "hono";
import { afterAll, beforeAll, expect, test } from "vitest";
import { WebSocketServer } from "ws";
import { createChannels } from "../../../../src/channels.ts";
import type { ClusterNode } from "../../../../src/index.ts";
import { ChannelsFixture } from "../../../support/channels/channels-fixture.ts";
import { RawPoller } from "../../../support/channels/raw-poller.ts";
import { RawSocket } from "../../../support/channels/raw-socket.ts";
import { connectByName } from "../../../support/channels/rooms.ts";

/** Loaded with `require`, because it has no type declarations. */
const express = createRequire(import.meta.url)("express");

const HOST = "127.0.0.1";
const HEARTBEAT = [null, "1", "phoenix", "heartbeat", {}] as const;

let fixture: ChannelsFixture;
let node: ClusterNode;

beforeAll(async () => {
  fixture = await ChannelsFixture.open();
  ({ node } = await fixture.start());
});

afterAll(() => fixture[Symbol.asyncDispose]());

/** Each starts a server whose page is "page", and passes it to `attach`. */
const SERVERS: Record<string, (attach: (server: Server) => Server) => Server | Promise<Server>> = {
  "node:http, with its request listener added after the channels": (attach) =>
    attach(createServer())
      .on("request", (_request, response) => response.end("page"))
      .listen(0, HOST),
  Express: (attach) =>
    attach(
      express()
        .use(express.json())
        .get("/", (_request: unknown, response: { send(text: string): void }) => response.send("page"))
        .listen(0, HOST),
    ),
  async Fastify(attach) {
    const app = fastify().get("/", () => "page");
    attach(app.server);
    await app.listen({ port: 0, host: HOST });
    return app.server;
  },
  Hono(attach) {
    const { fetch } = new Hono().get("/", (context) => context.text("page"));
    return attach(serve({ fetch, port: 0, hostname: HOST, overrideGlobalObjects: false }) as Server);
  },
};

test.each(Object.entries(SERVERS))(
  "channels work alongside other routes and WebSockets on one HTTP server: %s",
  async (_name, start) => {
    await using app = createChannels(node, { connect: connectByName });
    const server = await start((server) => app.attach(server).attach(server) && server);
    if (!server.listening) await once(server, "listening");
    new WebSocketServer({ server, path: "/other" }).on("connection", (socket) => socket.send("[]"));
    const address = `${HOST}:${(server.address() as AddressInfo).port}`;
    expect(await (await fetch(`http://${address}/`)).text()).toBe("page");
    await using client = await RawSocket.open(`ws://${address}/socket`);
    client.send(...HEARTBEAT);
    expect(await client.take()).toHaveLength(1);
    const poller = await RawPoller.open(`http://${address}/socket`);
    await poller.post(HEARTBEAT);
    expect(await poller.take()).toHaveLength(1);
    await using other = await RawSocket.openUrl(`ws://${address}/other`);
    expect(other.closed).toBeUndefined();
    await using rival = createChannels(node, { connect: connectByName });
    expect(() => rival.attach(server)).toThrow("already serves /socket");
    server.close().closeAllConnections();
  },
);
