import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { ChannelsFixture } from "../../../support/channels/channels-fixture.ts";
import { RawPoller } from "../../../support/channels/raw-poller.ts";
import { RawSocket } from "../../../support/channels/raw-socket.ts";
import { eventually } from "../../../support/eventually.ts";
import { Nginx } from "../../../support/servers/nginx.ts";

let fixture: ChannelsFixture;
let nginx: Nginx;
/** Has a port, which `Host $host` would drop. */
let origin: string;

beforeAll(async () => {
  fixture = await ChannelsFixture.open();
  const ports = [await fixture.start(), await fixture.start()].map(({ port }) => port);
  nginx = await Nginx.start("docs/channels.md", (recipe, { directory, port }) =>
    recipe
      .replaceAll(/server \S+:3000/g, () => `server 127.0.0.1:${ports.shift()}`)
      .replace("listen 80", `listen 127.0.0.1:${port}`)
      .replace("/var/log/nginx", directory),
  );
  origin = `http://127.0.0.1:${nginx.port}`;
});

afterAll(async () => {
  await nginx[Symbol.asyncDispose]();
  await fixture[Symbol.asyncDispose]();
});

test("behind the documented nginx config, a same-origin WebSocket connects and a cross-origin one is refused", async () => {
  const open = (origin: string) =>
    RawSocket.open(`ws://127.0.0.1:${nginx.port}/socket`, { headers: { origin } });
  await using client = await open(origin);
  client.send("1", "1", "room:1", "phx_join", {});
  expect(await client.take()).toMatchObject([["1", "1", "room:1", "phx_reply", { status: "ok" }]]);
  await expect(open("http://evil.example")).rejects.toThrow("HTTP 403");
});

test("the documented nginx config keeps a long-polling client on one server, and forwards a 2 MB batch", async () => {
  const client = new RawPoller(`${origin}/socket`);
  expect(await client.begin({ headers: { origin } })).toMatchObject({ status: 410 });
  const heartbeat = JSON.stringify([null, "1", "phoenix", "heartbeat", {}]);
  for (const padding of [0, 0, 2_000_000]) {
    expect(await client.postText(heartbeat + " ".repeat(padding))).toEqual({ status: 200 });
    expect(await client.take()).toHaveLength(1);
  }
});

test("the documented nginx config keeps tokens out of the access log", async () => {
  const client = new RawPoller(`${origin}/socket`, "vsn=2.0.0&token=s3cret&");
  await client.begin();
  await fetch(`${origin}/socket/longpoll?token=${client.token}`, { method: "OPTIONS" });
  const log = () => readFileSync(join(nginx.directory, "channels.log"), "utf8");
  await eventually(() => log().includes("OPTIONS /socket/longpoll"));
  expect(log()).not.toMatch(/s3cret|phx-poll/);
});
