import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import { build, type Rollup } from "vite";
import { expect, test, vi } from "vitest";
import { connect } from "../../../../../src/channels-client.ts";
import { advance, failure, scripted } from "./scripted-server.ts";

const ignore = () => {};

test("the browser client's bundle is at most 13 kB gzipped and imports nothing", async () => {
  const input = fileURLToPath(new URL("../../../../../src/channels-client.ts", import.meta.url));
  const { output } = (await build({
    configFile: false,
    logLevel: "silent",
    build: { write: false, rollupOptions: { input, preserveEntrySignatures: "strict", external: /^node:/ } },
  })) as Rollup.RollupOutput;
  expect(output[0].exports).toContain("connect");
  expect(output[0].imports).toEqual([]);
  expect(gzipSync(output[0].code).length).toBeLessThanOrEqual(13_000);
});

test.each([
  ["/socket", "wss://localhost/socket/websocket?team=a&vsn=2.2.0"],
  ["socket/", "wss://localhost/app/socket/websocket?team=a&vsn=2.2.0"],
  ["http://127.0.0.1:81/s?b=1", "ws://127.0.0.1:81/s/websocket?b=1&team=a&vsn=2.2.0"],
  ["wss://127.0.0.1", "wss://127.0.0.1/websocket?team=a&vsn=2.2.0"],
])("the browser client resolves %s to a WebSocket URL", async (url, endpoint) => {
  const { client, attempt } = scripted({ params: { team: "a" } }, url);
  vi.stubGlobal("location", { href: "https://localhost/app/" });
  client.live("a").subscribe(ignore);
  expect((await attempt()).url).toBe(endpoint);
});

test("the browser client's URL omits null and undefined parameters, and writes nested ones as a[b]=c", async () => {
  const params = { token: null, team: undefined, page: 0, user: { tags: ["a", "b"] } };
  const { client, attempt } = scripted({ params: params as never });
  client.live("a").subscribe(ignore);
  expect(decodeURIComponent(new URL((await attempt()).url).search)).toBe(
    "?page=0&user[tags][0]=a&user[tags][1]=b&vsn=2.2.0",
  );
});

test.each([undefined, null, 42])(
  "the browser client converts the non-string topic %s to a string when it joins",
  async (topic) => {
    const { client, accept } = scripted();
    const room = client.channel(topic as unknown as string);
    room.subscribe(ignore);
    expect((await accept()).frames).toMatchObject([{ topic: String(topic) }]);
    expect(room.get().status).toBe("live");
  },
);

test("the browser client throws for an invalid URL", () => {
  for (const url of [[], "localhost:3000", "http://"]) expect(() => connect(url)).toThrow(TypeError);
});

test("the browser client opens no socket and sets no timer during server-side rendering", () => {
  const { client, sockets } = scripted({}, "/socket");
  expect(client.live("a").get()).toEqual({ status: "stale" });
  client.channel("b").on("said", ignore);
  expect([sockets.length, vi.getTimerCount()]).toEqual([0, 0]);
});

test("each connection attempt gets a fresh token, even after token() throws or hangs", async () => {
  const token = vi
    .fn<() => string | Promise<string>>()
    .mockRejectedValueOnce(new Error("offline"))
    .mockReturnValueOnce(new Promise(ignore))
    .mockResolvedValueOnce("ann")
    .mockReturnValueOnce("zoë?");
  const { client, accept } = scripted({ token });
  client.live("a").subscribe(ignore);
  const first = await accept();
  expect(first.protocols).toEqual(["phoenix", `base64url.bearer.phx.${btoa("ann")}`]);
  first.close();
  const second = await accept();
  expect(second.protocols).toEqual([
    "phoenix",
    `base64url.bearer.phx.${btoa("zo%C3%AB%3F").replace("=", "")}`,
  ]);
  expect(second.url).not.toContain("zo");
});

test("closing the client while it waits for an auth token leaves no socket or timer", async () => {
  let give = (_token: string) => {};
  const { client, sockets } = scripted({ token: () => new Promise((resolve) => (give = resolve)) });
  const pushed = failure(client.channel("a").push("say", {}));
  client.close();
  give("late");
  await advance(0);
  expect([sockets.length, vi.getTimerCount()]).toEqual([0, 0]);
  expect(await pushed).toMatchObject({ outcome: "none", code: "CLOSED" });
  expect(await failure(client.channel("a").push("say", {}))).toMatchObject({ code: "CLOSED" });
});

test("the browser client reconnects after a random delay, which grows to at most 2 s during an outage", async () => {
  const { client, accept, attempt } = scripted();
  client.live("a").subscribe(ignore);
  const delays = async (before: () => Promise<{ close(): void }>) => {
    const found: number[] = [];
    for (let count = 0; count < 40; count++) {
      (await before()).close();
      const closedMs = Date.now();
      await attempt();
      found.push(Date.now() - closedMs);
    }
    return { max: Math.max(...found), distinct: new Set(found).size };
  };
  const afterKill = await delays(async () => {
    const socket = await accept();
    await advance(5_000);
    return socket;
  });
  expect(afterKill.max).toBeLessThanOrEqual(500);
  expect(afterKill.distinct).toBeGreaterThan(20);
  const inOutage = await delays(attempt);
  expect(inOutage.max).toBeGreaterThan(1_000);
  expect(inOutage.max).toBeLessThanOrEqual(2_010);
});

test("the browser client tries its URLs in turn, even if one never answers", async () => {
  const { client, sockets, attempt, accept } = scripted({}, ["ws://127.0.0.1:1", "ws://127.0.0.1:2"]);
  client.live("a").subscribe(ignore);
  await attempt();
  await advance(4_001);
  (await accept()).close();
  await attempt();
  expect(sockets.map(({ url }) => new URL(url).port)).toEqual(["1", "2", "1"]);
});

test("a WebSocket error without a close event ends the connection attempt", async () => {
  const { client, sockets, attempt } = scripted({}, ["ws://127.0.0.1:1", "ws://127.0.0.1:2"]);
  client.live("a").subscribe(ignore);
  (await attempt()).onerror();
  await advance(1);
  expect(sockets).toHaveLength(2);
});

test("the browser client marks a silent connection as stale and replaces it", async () => {
  const { client, sockets, accept } = scripted();
  const room = client.channel("a");
  room.subscribe(ignore);
  await accept();
  await advance(30_600);
  expect([room.get().status, sockets.length]).toEqual(["stale", 2]);
});
