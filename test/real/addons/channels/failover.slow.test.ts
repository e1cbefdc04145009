import type { Duplex } from "node:stream";
import { LongPoll } from "phoenix";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { z } from "zod";
import { ChannelsFixture } from "../../../support/channels/channels-fixture.ts";
import {
  PhoenixClient,
  type PhoenixTransport,
  PresenceView,
} from "../../../support/channels/phoenix-client.ts";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NodeProcess } from "../../../support/processes/node-process.ts";

let fixture: ChannelsFixture;

beforeEach(async () => {
  fixture = await ChannelsFixture.open();
});

afterEach(async () => {
  await fixture[Symbol.asyncDispose]();
});

/** An in-memory replacement for the browser's Web Storage. */
function memoryStorage(): { readonly kept: Map<string, string>; getItem(key: string): string | null } {
  const kept = new Map<string, string>();
  return Object.assign(
    { setItem: (key: string, value: string) => kept.set(key, value) },
    { kept, getItem: (key: string) => kept.get(key) ?? null },
  );
}

describe("the phoenix client", () => {
  test("the phoenix client's heartbeats keep its connection open beyond the idle timeout", async () => {
    const { url } = await fixture.start({ limits: { idleMs: 1_000 } });
    using client = new PhoenixClient(url, "websocket", { heartbeatIntervalMs: 100 });
    let beats = 0;
    client.socket.onMessage((message) => {
      if ((message as { readonly topic: string }).topic === "phoenix") beats += 1;
    });
    await client.join("room:1");
    await eventually(() => beats > 15);
    expect([client.opened, client.closed]).toEqual([1, []]);
  });

  test("the phoenix client reconnects and rejoins when heartbeats are not answered", async () => {
    const { port, app } = await fixture.start();
    await using proxy = await TcpProxy.start(port);
    using client = new PhoenixClient(`ws://127.0.0.1:${proxy.port}/socket`, "websocket", {
      heartbeatIntervalMs: 100,
    });
    const ann = await client.join("room:1");
    proxy.stallOpen();
    await eventually(() => ann.joins === 2);
    expect(await ann.push("echo", { again: true })).toEqual({
      status: "ok",
      response: { value: { again: true } },
    });
    proxy.heal();
    await eventually(() => app.stats().channels === 1);
  });

  test("the phoenix client falls back to long polling if WebSockets are blocked, and remembers that", async () => {
    const { server, app, url } = await fixture.start();
    server.removeAllListeners("upgrade");
    const sessionStorage = memoryStorage();
    const options = { longPollFallbackMs: 2_000, sessionStorage };
    using client = new PhoenixClient(url, "websocket", options);
    const ann = await client.join("room:1");
    expect(await ann.push("echo", { n: 1 })).toEqual({ status: "ok", response: { value: { n: 1 } } });
    expect(app.stats()).toMatchObject({ webSockets: 0, longPolls: 1 });
    expect([...sessionStorage.kept]).toEqual([["phx:fallback:LongPoll", "true"]]);
    using next = new PhoenixClient(url, "websocket", options);
    await next.join("room:1");
    expect(next.socket["transport" as keyof typeof next.socket]).toBe(LongPoll);
  });

  test("the phoenix client falls back to long polling when a WebSocket opens too slowly", async () => {
    const { server, app, url } = await fixture.start();
    const unanswered: Duplex[] = [];
    server.removeAllListeners("upgrade").on("upgrade", (_request, tcp: Duplex) => {
      unanswered.push(tcp.on("error", () => {}));
    });
    using client = new PhoenixClient(url, "websocket", {
      longPollFallbackMs: 100,
      sessionStorage: memoryStorage(),
    });
    await client.join("room:1");
    expect(app.stats()).toMatchObject({ webSockets: 0, longPolls: 1 });
    expect(unanswered).toHaveLength(1);
    for (const tcp of unanswered) tcp.destroy();
  });

  test("the phoenix client sends its auth token over both WebSocket and long polling", async () => {
    const seen: unknown[] = [];
    const { url } = await fixture.start({
      connect({ params, token }) {
        seen.push({ params, token });
        return { id: "ann" };
      },
    });
    const options = { authToken: "s3cret", params: { user: { id: 7 }, token: "own" } };
    for (const transport of ["websocket", "longpoll"] as const) {
      using client = new PhoenixClient(url, transport, options);
      await client.join("room:1");
    }
    const expected = { token: "s3cret", params: { "user[id]": "7", token: "own" } };
    expect(seen).toEqual([expected, expected]);
  });

  test("the phoenix client retries a timed-out join, and ends up joined once", async () => {
    const joining: (() => void)[] = [];
    const { app, url } = await fixture.start();
    app.channel("slow", {
      accepts: { x: z.object({ n: z.number() }) },
      emits: {},
      join: () => new Promise((resolve) => joining.push(() => resolve(true))),
      on: { x: (input) => input },
    });
    using client = new PhoenixClient(url, "websocket", { timeout: 150 });
    const joined = client.join("slow");
    await eventually(() => joining.length === 2);
    joining[1]?.();
    const ann = await joined;
    joining[0]?.();
    expect(await ann.push("x", { n: 1 })).toEqual({ status: "ok", response: { value: { n: 1 } } });
    expect(app.stats().channels).toBe(1);
  });
});

describe.each<PhoenixTransport>(["websocket", "longpoll"])("the phoenix client over %s", (transport) => {
  test(`over ${transport}, the phoenix client rejoins on another node when its node drains`, async () => {
    const leaving = await fixture.start();
    const staying = await fixture.start();
    const proxy = await TcpProxy.start(leaving.port);
    using client = new PhoenixClient(`ws://127.0.0.1:${proxy.port}/socket`, transport);
    const ann = await client.join("room:1");
    await leaving.app.drain();
    await eventually(() => leaving.app.stats().channels === 0);
    await using _next = await moved(proxy, staying.port);
    await eventually(() => ann.joins === 2);
    expect(await ann.push("echo", { moved: true })).toEqual({
      status: "ok",
      response: { value: { moved: true } },
    });
    expect(ann.closes).toBe(0);
  });

  test(`over ${transport}, the phoenix client rejoins after its node is killed, and presence converges`, async () => {
    const staying = await fixture.start({ limits: { pollMs: 1_500 } });
    const script = new URL("../../../support/channels/channels-server.ts", import.meta.url);
    await using doomed = new NodeProcess("doomed", script, [String(fixture.busPort), "doomed"]);
    const { port } = await doomed.saw("serving");
    const proxy = await TcpProxy.start(Number(port));
    using annClient = new PhoenixClient(`ws://127.0.0.1:${proxy.port}/socket`, transport);
    using bobClient = new PhoenixClient(staying.url, transport, { params: { user: "bob" } });
    const ann = annClient.socket.channel("lobby", { as: "on" });
    const annSees = new PresenceView(ann);
    const bob = bobClient.socket.channel("lobby", { as: "on" });
    const bobSees = new PresenceView(bob);
    const room = await annClient.join("room:1");
    ann.join();
    bob.join();
    const both = { ann: ["on"], bob: ["on"] };
    const agree = (): boolean =>
      [annSees, bobSees].every(({ shown }) => JSON.stringify(sorted(shown)) === JSON.stringify(both));
    await eventually(agree);

    doomed.signal("SIGKILL");
    await using _next = await moved(proxy, staying.port);
    await eventually(() => room.joins === 2);
    await eventually(() => bobSees.log.some((line) => line.startsWith("ann left")));
    await eventually(agree, { what: () => JSON.stringify([annSees.shown, bobSees.shown]) });
    expect(staying.presence.list("lobby")["ann"]?.metas).toHaveLength(1);
    expect(await room.push("echo", { alive: true })).toEqual({
      status: "ok",
      response: { value: { alive: true } },
    });
  });
});

/** Points the same address at another server, as a load balancer does when a server is gone. */
async function moved(proxy: TcpProxy, to: number): Promise<TcpProxy> {
  const { port } = proxy;
  await proxy[Symbol.asyncDispose]();
  return TcpProxy.start(to, port);
}

function sorted(record: Readonly<Record<string, unknown>>): Record<string, unknown> {
  return Object.fromEntries(Object.entries(record).sort());
}
