import { createConnection, type Socket } from "node:net";
import { connect, type NatsConnection } from "nats";
import { afterEach, beforeEach, describe, expect, test } from "vitest";
import { embeddedBusWithLimits } from "../../../src/bus/embedded/bus.ts";
import type { BrokerLimits } from "../../../src/bus/embedded/limits.ts";
import { eventually } from "../../support/eventually.ts";
import { admittedSocket, answerTo, BUS_KEY, proxyForPlainClients } from "../../support/network/bus-key.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { testOnLinux } from "../../support/optional.ts";

const disposables: AsyncDisposable[] = [];
let port: number;
beforeEach(async () => {
  port = await freePort();
});
afterEach(async () => {
  for (const disposable of disposables.splice(0).reverse()) await disposable[Symbol.asyncDispose]();
});

async function startHost(limits: Partial<BrokerLimits> = {}): Promise<BusPeer> {
  const peer = await BusPeer.connect(
    embeddedBusWithLimits(port, limits, undefined, () => BUS_KEY),
    "host@1",
  );
  disposables.push({ [Symbol.asyncDispose]: () => peer.connection.close() });
  return peer;
}

async function connectClient(name: string, options: object = {}): Promise<NatsConnection> {
  const proxy = await proxyForPlainClients(port);
  disposables.push(proxy);
  const client = await connect({ servers: `127.0.0.1:${proxy.port}`, name, ...options });
  disposables.push({ [Symbol.asyncDispose]: () => client.close() });
  return client;
}

/** A raw TCP connection, for input that no real client would send. */
class RawClient {
  text = "";
  closed = false;
  readonly socket: Socket;

  static async admitted(): Promise<RawClient> {
    return new RawClient(await admittedSocket(port));
  }

  constructor(socket = createConnection({ host: "127.0.0.1", port })) {
    this.socket = socket;
    this.socket.on("data", (chunk) => {
      this.text += chunk.toString("latin1");
    });
    this.socket.on("error", () => undefined);
    this.socket.on("close", () => {
      this.closed = true;
    });
    disposables.push({ [Symbol.asyncDispose]: async () => void this.socket.destroy() });
  }

  async says(text: string): Promise<void> {
    await eventually(() => this.text.includes(text), { what: () => JSON.stringify(this.text) });
  }
}

describe("the embedded broker speaks the part of core NATS that nodes use", () => {
  test('the embedded broker supports request-reply and "no responders"', async () => {
    await startHost();
    const [a, b] = [await connectClient("a"), await connectClient("b")];
    b.subscribe("echo", { callback: (_, message) => void message.respond(message.data) });
    await b.flush();
    expect((await a.request("echo", "hello")).string()).toBe("hello");
    await expect(a.request("nobody", "x", { timeout: 1_000 })).rejects.toMatchObject({ code: "503" });
  });

  test("the embedded broker does not echo a client's own messages", async () => {
    const host = await startHost();
    await host.listen("t");
    const raw = await RawClient.admitted();
    raw.socket.write("SUB t 1\r\nPUB t 4\r\nmine\r\nPING\r\n");
    await raw.says("PONG");
    await eventually(() => host.texts.includes("mine"));
    expect(raw.text).not.toContain("MSG");
  });

  test("the embedded broker's wildcard `>` matches one or more subject segments, and `*` exactly one", async () => {
    await startHost();
    const raw = await RawClient.admitted();
    raw.socket.write("CONNECT {}\r\nSUB a.> 1\r\nSUB a.*.c 2\r\nSUB a.b* 3\r\nPING\r\n");
    await raw.says("PONG");
    const client = await connectClient("sender");
    for (const subject of ["a", "a.b", "a.b.c", "a.bx", "b.a", "a.b*", "a.last"]) client.publish(subject);
    await raw.says("MSG a.last");
    const delivered = [...raw.text.matchAll(/MSG (\S+) (\d) 0/g)].map((match) => `${match[1]} ${match[2]}`);
    expect(delivered.sort()).toEqual([
      "a.b 1",
      "a.b* 1",
      "a.b* 3",
      "a.b.c 1",
      "a.b.c 2",
      "a.bx 1",
      "a.last 1",
    ]);
  });
});

describe("the embedded broker with misbehaving clients", () => {
  test.each([
    ["an HTTP request", "GET / HTTP/1.1\r\nHost: localhost\r\n\r\n", "Unknown Protocol Operation"],
    ["a payload longer than declared", "PUB t 5\r\nabcdefgh\r\n", "Parser Error"],
    ["an overlong command line", `PUB ${"x".repeat(10_000)}`, "Maximum Control Line Exceeded"],
    ["an oversized payload", "PUB t 9000000\r\n", "Maximum Payload Violation"],
    ["a CONNECT with invalid JSON", "CONNECT {nonsense\r\n", "Parser Error"],
    [
      "binary garbage",
      Buffer.from([0, 255, 254, 10, 13, 10]).toString("latin1"),
      "Unknown Protocol Operation",
    ],
  ])(
    "the embedded broker answers invalid input with an error and drops only that client: %s",
    async (_label, garbage, error) => {
      const host = await startHost();
      await host.listen("t.ok");
      const raw = await RawClient.admitted();
      raw.socket.write(Buffer.from(garbage, "latin1"));
      await raw.says(`-ERR '${error}'`);
      await eventually(() => raw.closed);
      const client = await connectClient("good");
      client.publish("t.ok", "fine");
      await eventually(() => host.texts.includes("fine"));
      expect(host.connection.epoch).toBe(1);
    },
  );

  test("the embedded broker rejects a forged advisory and keeps the connection", async () => {
    await startHost();
    const raw = await RawClient.admitted();
    raw.socket.write("CONNECT {}\r\nPUB $ROLLCALL.DISCONNECT 0\r\n\r\nPING\r\n");
    await raw.says("PONG");
    expect(raw.text.match(/-ERR '[^']*/g)).toEqual([
      '-ERR \'Permissions Violation for Publish to "$ROLLCALL.DISCONNECT"',
    ]);
    expect(raw.closed).toBe(false);
  });

  test("the embedded broker disconnects a slow consumer at the buffer limit, with a warning", async () => {
    const host = await startHost({ pendingBytes: 1_000_000 });
    const raw = await RawClient.admitted();
    raw.socket.write('CONNECT {"name":"sleeper@1"}\r\nSUB t.flood 1\r\nPING\r\n');
    await raw.says("PONG");
    raw.socket.pause();
    const client = await connectClient("good");
    const chunk = new Uint8Array(100_000);
    // The kernel's own buffers take some megabytes before anything waits in the broker.
    await eventually(async () => {
      client.publish("t.flood", chunk);
      await client.flush();
      return host.warnings.length > 0;
    });
    expect(host.warnings).toEqual([
      expect.stringMatching(/disconnected sleeper@1, .*\d{7,} bytes were waiting/),
    ]);
    await eventually(() => host.advisories.includes("sleeper@1"));
    await host.listen("t.ok");
    client.publish("t.ok", "fine");
    await eventually(() => host.texts.includes("fine"));
  });

  test("the embedded broker enforces a client's buffer limit in the middle of a burst", async () => {
    const host = await startHost({ pendingBytes: 1_000_000 });
    const raw = await RawClient.admitted();
    const subscriptions = Array.from({ length: 500 }, (_, index) => `SUB t.many ${index}\r\n`).join("");
    raw.socket.write(`CONNECT {"name":"flooder@1"}\r\n${subscriptions}PING\r\n`);
    await raw.says("PONG");
    (await RawClient.admitted()).socket.write("PUB t.many 0\r\n\r\n".repeat(3_000));
    await eventually(() => raw.closed);
    const [warning = ""] = host.warnings;
    const left = Number(/disconnected flooder@1, .*\((\d+) bytes were waiting/.exec(warning)?.[1]);
    expect(left).toBeGreaterThan(1_000_000);
    expect(left).toBeLessThan(1_001_000);
  });

  test("the embedded broker limits clients and subscriptions, and its errors name the limit", async () => {
    await startHost({ clients: 3, subscriptionsPerClient: 10 });
    const greedy = await RawClient.admitted();
    greedy.socket.write(
      `CONNECT {}\r\n${Array.from({ length: 11 }, (_, index) => `SUB t ${index}\r\n`).join("")}`,
    );
    await greedy.says("-ERR 'maximum subscriptions exceeded'");
    await eventually(() => greedy.closed);
    await RawClient.admitted();
    await RawClient.admitted();
    const fourth = new RawClient();
    await fourth.says("-ERR 'maximum connections exceeded'");
    await eventually(() => fourth.closed);
  });

  test("the embedded broker drops clients that never send CONNECT, but keeps idle ones", async () => {
    await startHost({ clients: 4, connectMs: 300 });
    const quiet = await RawClient.admitted();
    const idle = [new RawClient(), new RawClient()];
    idle[1]?.socket.write("CONNECT ");
    for (const client of idle) await client.says("-ERR 'no CONNECT within 300 ms'");
    await eventually(() => idle.every((client) => client.closed));
    await new RawClient().says("INFO");
    expect([quiet.closed, quiet.text]).toEqual([false, expect.not.stringContaining("-ERR")]);
  });

  test("the embedded broker accepts a CONNECT that arrived while its event loop was blocked", async () => {
    await startHost({ connectMs: 200 });
    const raw = new RawClient();
    await raw.says("INFO");
    raw.socket.write(`${answerTo(raw.text, raw.socket)}PING\r\n`);
    // Blocks the event loop, so that the timer fires before the socket is read.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 400);
    await raw.says("PONG");
    const later = new RawClient();
    await later.says("-ERR 'no CONNECT within 200 ms'");
    expect([raw.closed, raw.text]).toEqual([false, expect.not.stringContaining("-ERR")]);
  });

  test("the embedded broker ignores commands that follow a rejected one in the same packet", async () => {
    const host = await startHost({ subscriptionsPerClient: 10 });
    await host.listen("t.ok");
    const unreadable = await RawClient.admitted();
    unreadable.socket.write('CONNECT {\r\nCONNECT {"name":"node@1"}\r\nSUB t.gone 1\r\nPUB t.ok 2\r\nno\r\n');
    const greedy = await RawClient.admitted();
    const tooMany = Array.from({ length: 11 }, (_, index) => `SUB t ${index}\r\n`).join("");
    greedy.socket.write(`CONNECT {}\r\n${tooMany}SUB t.gone 11\r\n`);
    await eventually(() => unreadable.closed && greedy.closed);
    // A leaked subscription would answer probes for a dead node, so its name would stay taken.
    host.connection.probe("t.gone");
    await eventually(() => host.noResponders.includes("t.gone"));
    await (await connectClient("node@1")).close();
    await eventually(() => host.advisories.includes("node@1"));
    expect(host.texts).toEqual([]);
  });

  testOnLinux("the embedded broker listens on 127.0.0.1 only", async () => {
    await startHost();
    const socket = createConnection({ host: "127.0.0.2", port });
    const outcome = await new Promise((resolve) => {
      socket.once("connect", () => resolve("connected"));
      socket.once("error", (error) => resolve(error));
    });
    socket.destroy();
    expect(outcome).toMatchObject({ code: "ECONNREFUSED" });
  });
});

describe("disconnect advisories of the embedded broker", () => {
  test("the embedded NATS broker reports a client as gone only when its last connection closes", async () => {
    const host = await startHost();
    const [first, second] = [await connectClient("peer@1"), await connectClient("peer@1")];
    const other = await connectClient("other@1");
    await first.close();
    await other.close();
    await eventually(() => host.advisories.includes("other@1"));
    expect(host.advisories).toEqual(["other@1"]);
    await second.close();
    await eventually(() => host.advisories.includes("peer@1"));
    expect(host.advisories).toEqual(["other@1", "peer@1"]);
  });
});
