import { once } from "node:events";
import { createConnection, type Socket } from "node:net";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { embeddedBusWithLimits } from "../../../src/bus/embedded/bus.ts";
import type { BrokerLimits } from "../../../src/bus/embedded/limits.ts";
import type { Bus } from "../../../src/bus/port.ts";
import { busFromEnvironment, embeddedBus, natsBus, optionsFromEnvironment } from "../../../src/index.ts";
import { pack } from "../../../src/kernel/values/msgpack.ts";
import { rollcallInProcess } from "../../support/cli/in-process.ts";
import { eventually } from "../../support/eventually.ts";
import { answerTo, BUS_KEY } from "../../support/network/bus-key.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { TcpProxy } from "../../support/network/tcp-proxy.ts";
import { SilentServer } from "../../support/servers/silent-server.ts";

const WRONG_KEY = {
  code: "UNAUTHORIZED",
  message: expect.stringMatching(/same account.*ROLLCALL_BUS_KEY.*another port/),
};

async function join(bus: Bus, name = "node@1"): Promise<BusPeer> {
  const peer = await BusPeer.connect(bus, name);
  onTestFinished(() => peer.connection.close());
  return peer;
}

async function startHost(limits: Partial<BrokerLimits> = {}): Promise<{ host: BusPeer; port: number }> {
  const port = await freePort();
  const bus = embeddedBusWithLimits(port, limits, undefined, () => BUS_KEY);
  return { host: await join(bus, "host@1"), port };
}

/** Connects without a key. `rest` resolves with all that follows the greeting, when the host has closed the connection. */
async function greeted(port: number): Promise<{ socket: Socket; greeting: string; rest: Promise<string> }> {
  const socket = createConnection({ host: "127.0.0.1", port }).on("error", () => undefined);
  onTestFinished(() => void socket.destroy());
  const greeting = String(await once(socket, "data"));
  const chunks: unknown[] = [];
  socket.on("data", (chunk) => chunks.push(chunk));
  const rest = new Promise<string>((resolve) => socket.on("close", () => resolve(chunks.join(""))));
  return { socket, greeting, rest };
}

describe("where the key of the embedded bus comes from", () => {
  test("a node with another key is refused, with the remedies", async () => {
    const { port } = await startHost();
    await expect(join(embeddedBus({ port }))).rejects.toMatchObject(WRONG_KEY);
    await expect(join(embeddedBus({ port, key: "another key" }))).rejects.toMatchObject(WRONG_KEY);
    const leaseLink = embeddedBus({ port }).connectAsClient(new BusPeer("leases").options());
    await expect(leaseLink).rejects.toMatchObject(WRONG_KEY);
  });

  test("ROLLCALL_BUS_KEY counts everywhere, unless the option is given", async () => {
    const { port } = await startHost();
    const variables = { ROLLCALL_BUS_PORT: `${port}`, ROLLCALL_BUS_KEY: `\ufeff${BUS_KEY}\r\n` };
    await join(optionsFromEnvironment(variables).bus, "a@1");
    await join(busFromEnvironment(variables), "b@1");
    expect(await rollcallInProcess(["nodes"], variables)).toMatchObject({ code: 0 });
    onTestFinished(() => void vi.unstubAllEnvs());
    vi.stubEnv("ROLLCALL_BUS_KEY", BUS_KEY);
    await join(embeddedBus({ port }), "c@1");
    vi.stubEnv("ROLLCALL_BUS_KEY", "another key");
    await join(embeddedBus({ port, key: variables.ROLLCALL_BUS_KEY }), "d@1");
  });

  test("a short key is refused, and not shown", () => {
    expect(() => embeddedBus({ key: "pin\r\n" })).toThrow("embeddedBus.key is a string of 5 characters.");
    for (const read of [optionsFromEnvironment, busFromEnvironment])
      expect(() => read({ ROLLCALL_BUS_KEY: "pin" })).toThrow(
        "ROLLCALL_BUS_KEY is a string of 3 characters.",
      );
  });
});

describe("the host of the embedded bus", () => {
  test.each(["PING\r\n", "SUB > 1\r\n", "PUB t 8000000\r\n", "CONNECT {}\r\nPUB t 1\r\nx\r\n"])(
    "accepts no command before the proof: %j",
    async (command) => {
      const { host, port } = await startHost();
      await host.listen("t");
      const { greeting, rest, socket } = await greeted(port);
      socket.write(command);
      expect(await rest).toMatch(/^-ERR 'Authorization Violation[^\n]*\n$/);
      expect(greeting).not.toMatch(/proof|host@1/);
      await host.connection.flush();
      expect(host.texts).toEqual([]);
    },
  );

  test("refuses a proof of another role or connection", async () => {
    const { port } = await startHost();
    const [first, second] = [await greeted(port), await greeted(port)];
    second.socket.write(answerTo(second.greeting, first.socket));
    first.socket.write(answerTo(first.greeting, first.socket, "host"));
    for (const { rest } of [first, second]) expect(await rest).toMatch(/^-ERR 'Authorization Violation/);
  });

  test("refuses a handshake that is relayed, and a plain NATS client", async () => {
    const { port } = await startHost();
    await using relay = await TcpProxy.start(port);
    await expect(join(embeddedBus({ port: relay.port, key: BUS_KEY }))).rejects.toMatchObject(WRONG_KEY);
    await expect(join(natsBus({ servers: `127.0.0.1:${port}` }))).rejects.toThrow(/only Rollcall nodes/);
  });

  test("drops the oldest unproven connection, so that a node gets in", async () => {
    const { port } = await startHost({ clients: 2, connectMs: 60_000 });
    const oldest = await greeted(port);
    await greeted(port);
    await join(embeddedBus({ port, key: BUS_KEY }));
    expect(await oldest.rest).toBe("");
  });

  test("keeps its limit when several clients are in their handshake", async () => {
    const { port } = await startHost({ clients: 2 });
    const [first, second] = [await greeted(port), await greeted(port)];
    first.socket.write(answerTo(first.greeting, first.socket));
    await once(first.socket, "data");
    second.socket.write(answerTo(second.greeting, second.socket));
    expect(await second.rest).toContain("maximum connections exceeded");
  });
});

describe("a stranger on the port of the embedded bus", () => {
  const info = { server_id: "x", max_payload: 1_024, rollcall_broker: 2, nonce: "n" };
  const line = (fields: object): string => `INFO ${JSON.stringify({ ...info, ...fields })}\r\n`;

  test.each([
    ["accepts every login", line({}), () => "MSG t 3 1\r\nx\r\nPONG\r\n"],
    [
      "returns the node's proof",
      line({}),
      (sent: string) => `${line(JSON.parse(sent.split(/[ \r]/)[1] ?? ""))}PONG\r\n`,
    ],
    ["is a NATS server", line({ rollcall_broker: undefined }), () => "PONG\r\n"],
  ])("running nodes do not join one that %s, say why, and recover", async (_, greeting, reply) => {
    const { host, port } = await startHost();
    const node = await join(embeddedBus({ port, key: BUS_KEY }));
    await node.listen("t");
    const leases = new BusPeer("leases");
    leases.attach(await embeddedBus({ port, key: BUS_KEY }).connectAsClient(leases.options()));
    onTestFinished(() => leases.connection.close());
    // The node leaves the port to a successor that never comes.
    host.connection.publish("$ROLLCALL.SUCCESSION", pack(["absent@1"]));
    await host.connection.close();
    const received: string[] = [];
    const stranger = await SilentServer.start({
      port,
      greeting,
      reply: (sent) => (received.push(sent) > 0 ? reply(sent) : ""),
    });
    await eventually(() => node.warnings.length > 0 && stranger.connections > 10);
    expect(node.warnings).toEqual([expect.stringContaining(`Cannot join the embedded bus on port ${port}`)]);
    expect([node.connection.epoch, leases.connection.epoch, node.texts]).toEqual([1, 1, []]);
    for (const sent of received)
      expect(sent).toMatch(/^CONNECT \{"nonce":"[\w-]{22}","proof":"[\w-]{43}"\}\r\nPING\r\n$/);
    await stranger[Symbol.asyncDispose]();
    await eventually(() => node.connection.connected && leases.connection.connected);
  });
});
