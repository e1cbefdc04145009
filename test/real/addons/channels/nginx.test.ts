// Needs: nginx

import { readFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, expect, test } from "vitest";
import { ChannelsFixture, type ChannelsNode } from "../../../support/channels/channels-fixture.ts";
import { RawPoller } from "../../../support/channels/raw-poller.ts";
import { RawSocket } from "../../../support/channels/raw-socket.ts";
import { eventually } from "../../../support/eventually.ts";
import { firstResponse, placeFor, ServerProcess } from "../../../support/servers/server-process.ts";

const [, RECIPE = ""] = /```nginx\n(.*?)```/s.exec(readFileSync("docs/channels.md", "utf8")) ?? [];

/** A real nginx that runs the guide's recipe, with the test's addresses and paths. */
class Nginx extends ServerProcess {
  static async start(upstreams: readonly ChannelsNode[]): Promise<Nginx> {
    const nginx = new Nginx(await placeFor("nginx"));
    const ports = upstreams.map(({ port }) => port);
    return nginx.begin(
      RECIPE.replaceAll(/server \S+:3000/g, () => `server 127.0.0.1:${ports.shift()}`)
        .replace("listen 80", `listen 127.0.0.1:${nginx.port}`)
        .replace("/var/log/nginx", nginx.directory),
    );
  }

  protected override command(configFile: string): readonly [string, ...string[]] {
    return ["nginx", "-p", this.directory, "-c", configFile];
  }

  protected override configuration(recipe: string): readonly string[] {
    const folders = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"].map(
      (name) => `${name}_temp_path ${name};`,
    );
    const main = "daemon off; master_process off; pid nginx.pid; error_log stderr; events {}";
    return [main, "http {", "access_log off;", ...folders, recipe, "}"];
  }

  protected override async answers(): Promise<boolean> {
    return (await firstResponse(this.port, "not HTTP\r\n\r\n")) !== undefined;
  }
}

let fixture: ChannelsFixture;
let nginx: Nginx;
/** Has a port, which `Host $host` would drop. */
let origin: string;

beforeAll(async () => {
  fixture = await ChannelsFixture.open();
  nginx = await Nginx.start([await fixture.start(), await fixture.start()]);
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
