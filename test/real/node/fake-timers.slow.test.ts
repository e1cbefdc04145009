import { afterEach, describe, expect, onTestFinished, test, vi } from "vitest";
import { type Bus, type ClusterNode, embeddedBus, natsBus, startNode } from "../../../src/index.ts";
import { freePort } from "../../support/network/free-port.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const JUMP_MS = 60_000;

afterEach(() => void vi.useRealTimers());

async function onEmbeddedBus(): Promise<() => Bus> {
  const port = await freePort();
  return () => embeddedBus({ port });
}

async function onNats(): Promise<() => Bus> {
  const server = await NatsServer.start();
  onTestFinished(() => server[Symbol.asyncDispose]());
  return () => natsBus({ servers: server.url });
}

describe.each([
  ["the embedded bus", onEmbeddedBus],
  ["NATS", onNats],
])("%s", (bus, open) => {
  test(`fake timers in a test do not affect nodes running on ${bus}`, async () => {
    const busOf = await open();
    const nodes: ClusterNode[] = [];
    onTestFinished(async () => {
      await Promise.all(nodes.map((node) => node.stop()));
    });
    const start = async (name: string) => {
      const node = await startNode({ cluster: "fake-timers", name, bus: busOf() });
      nodes.push(node);
      return node;
    };
    const [a, b] = [await start("a"), await start("b")];
    const echo = b.spawn((message) => message);
    const silent = b.spawn(() => new Promise(() => undefined));

    // Fakes every timer function, as Jest does.
    vi.useFakeTimers({ toFake: [...EVERYTHING] });
    expect(await a.call(echo, "during")).toBe("during");
    await expect(a.call(silent, "?", { timeoutMs: 50 })).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(await (await start("c")).call(echo, "started during")).toBe("started during");
    vi.advanceTimersByTime(JUMP_MS);
    expect(await a.call(echo, new Date(5))).toEqual(new Date(5));
    vi.useRealTimers();

    expect(await a.call(echo, "after")).toBe("after");
    await expect(a.call(silent, "?", { timeoutMs: 50 })).rejects.toMatchObject({ code: "TIMEOUT" });
    expect(a.nodes().map(({ name, state }) => [name, state])).toEqual([
      ["a", "up"],
      ["b", "up"],
      ["c", "up"],
    ]);
  });
});

const EVERYTHING = [
  "setTimeout",
  "clearTimeout",
  "setInterval",
  "clearInterval",
  "setImmediate",
  "clearImmediate",
  "Date",
  "performance",
  "hrtime",
  "queueMicrotask",
] as const;
