import { once } from "node:events";
import { createServer, get } from "node:http";
import type { AddressInfo } from "node:net";
import { text } from "node:stream/consumers";
import { expect, test, vi } from "vitest";
import { WebSocket } from "ws";
import { z } from "zod";
import { createChannels } from "../../../src/channels.ts";
import { connect } from "../../../src/channels-client.ts";
import { type ClusterNode, fileObjects } from "../../../src/index.ts";
import { simulate } from "../../../src/testing.ts";

function chat(node: ClusterNode) {
  return createChannels(node, { connect: () => ({ id: "ann" }), store: fileObjects(".tmp/never-written") })
    .channel("room:*", {
      history: true,
      join: () => true,
      accepts: { say: z.object({ line: z.string() }) },
      emits: { said: z.object({ line: z.string() }) },
      on: {
        async say(message, { broadcast }) {
          await broadcast("said", message);
          return node.name;
        },
      },
    })
    .attach(createServer().listen(3000));
}

test.each([
  ["the default transport", {}],
  ["ws", { transport: WebSocket }],
])("a channel client fails over alike in each run of a seed: %s", async (_, options) => {
  const run = async (): Promise<unknown> => {
    const heard = new Map<string, number>();
    await simulate({
      seed: "chat",
      setup: chat,
      async workload(sim) {
        const room = connect<ReturnType<typeof chat>>("http://127.0.0.1:3000/socket", options).channel(
          "room:1",
        );
        room.on("said", ({ line }) => heard.set(line, sim.nowMs));
        const first = await room.push("say", { line: "before" });
        sim.kill(first);
        await sim.sleep(15_000);
        expect(await room.push("say", { line: "after" })).not.toBe(first);
        await sim.sleep(1_000);
      },
    });
    expect([...heard.keys()]).toEqual(["before", "after"]);
    return heard;
  };
  expect(await run()).toEqual(await run());
});

test("a node's HTTP server pauses and ends with it", async () => {
  let url = "";
  await simulate({
    seeds: 2,
    nodes: 1,
    async setup() {
      const server = createServer(async (request, response) => response.end(`got ${await text(request)}`));
      await once(server.listen(0), "listening");
      url = `http://127.0.0.1:${(server.address() as AddressInfo).port}/`;
    },
    async workload(sim) {
      expect(await (await fetch(url, { method: "POST", body: "tea" })).text()).toBe("got tea");
      for (const _ of [1, 2]) expect(await text((await once(get(url), "response"))[0])).toBe("got ");
      sim.pause("n1");
      const waiting = fetch(url);
      await expect(fetch(url, { signal: AbortSignal.timeout(500) })).rejects.toMatchObject({
        name: "TimeoutError",
      });
      sim.kill("n1");
      await expect(waiting).rejects.toMatchObject({ cause: { code: "ECONNRESET" } });
      await expect(fetch(url)).rejects.toMatchObject({ cause: { code: "ECONNREFUSED" } });
    },
  });
});

test("a fetch of a real server fails the seed even if it is caught, unless fetch is stubbed", async ({
  onTestFinished,
}) => {
  const server = createServer((_, response) => response.end());
  onTestFinished(() => void server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const request = async () => void (await fetch(url));
  const run = () => simulate({ seeds: 1, nodes: 1, workload: () => request().catch(() => {}) });
  await expect(run()).rejects.toThrow(`fetch in a simulation cannot reach ${url}.`);
  const stub = vi.spyOn(globalThis, "fetch").mockResolvedValue(new Response());
  onTestFinished(() => stub.mockRestore());
  await run();
  expect(stub).toHaveBeenCalledOnce();
});

test("fetch follows redirects and reads data URLs", async () => {
  const workload = async (): Promise<void> => {
    createServer(async (request, response) => {
      const { method, socket, url = "" } = request;
      if (url === "/")
        response.end(`${method} ${await text(request)} ${(socket.address() as AddressInfo).port}`);
      else response.writeHead(Number(url.slice(1)) || 302, { location: url === "/loop" ? url : "/" }).end();
    }).listen(3000);
    const post = (path: string, more: RequestInit = {}) =>
      fetch(`http://localhost:3000/${path}`, { method: "POST", body: "a", ...more });
    expect(await (await post("303")).text()).toBe("GET  3000");
    expect(await (await post("307")).text()).toBe("POST a 3000");
    expect(await post("302")).toMatchObject({ redirected: true, url: "http://localhost:3000/" });
    expect(await post("302", { redirect: "manual" })).toMatchObject({ status: 302 });
    await expect(post("302", { redirect: "error" })).rejects.toThrow("fetch failed");
    await expect(post("loop")).rejects.toThrow("fetch failed");
    expect(await (await fetch("data:,hi")).text()).toBe("hi");
  };
  await simulate({ seeds: 1, nodes: 1, workload });
});

test("an idle socket times out in virtual time", async () => {
  await simulate({
    seeds: 1,
    nodes: 1,
    withinMs: 60_000,
    async workload(sim) {
      createServer((_, response) => void setTimeout(() => response.write("a"), 2_000)).listen(3000);
      const sinceMs = sim.nowMs;
      await once(get("http://localhost:3000").setTimeout(3_000), "timeout");
      expect(sim.nowMs - sinceMs).toBeCloseTo(5_000, -2);
    },
  });
});
