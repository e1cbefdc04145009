import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { connect, nkeys } from "nats";
import { afterEach, describe, expect, test } from "vitest";
import { natsBus } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { BusPeer } from "../../support/network/bus-peer.ts";
import { freePort } from "../../support/network/free-port.ts";
import { makeCertificates } from "../../support/servers/certificates.ts";
import { makeOperatorSetup } from "../../support/servers/nats-jwt.ts";
import { NatsServer, type NatsServerOptions } from "../../support/servers/nats-server.ts";
import { SilentServer } from "../../support/servers/silent-server.ts";

const disposables: AsyncDisposable[] = [];
afterEach(async () => {
  for (const disposable of disposables.splice(0).reverse()) await disposable[Symbol.asyncDispose]();
});

async function startServer(options?: NatsServerOptions): Promise<NatsServer> {
  const server = await NatsServer.start(options);
  disposables.push(server);
  return server;
}

async function connectPeer(...parameters: Parameters<typeof BusPeer.connect>): Promise<BusPeer> {
  const peer = await BusPeer.connect(...parameters);
  disposables.push({ [Symbol.asyncDispose]: () => peer.connection.close() });
  return peer;
}

/** Checks that the bus works by sending one message between two peers. */
async function expectDelivery(bus: ReturnType<typeof natsBus>): Promise<void> {
  const [a, b] = [await connectPeer(bus, "a"), await connectPeer(bus, "b")];
  await b.listen("t.x");
  a.publish("t.x", "through");
  await eventually(() => b.texts.includes("through"));
}

describe("options", () => {
  test.each([
    [{ servers: [] }, "natsBus.servers"],
    [{ servers: ["a:1", "b:99999"] }, "natsBus.servers[1]"],
    [{ servers: "ws://x:1" }, "natsBus.servers"],
    [{ servers: "a b" }, "natsBus.servers"],
    [{ nkeySeed: "UAAA" }, "natsBus.nkeySeed"],
    [{ credentials: "no creds" }, "natsBus.credentials"],
    [{ credentialsFile: "/nonexistent/x.creds" }, "natsBus.credentialsFile"],
    [{ pass: "p" }, "natsBus.pass"],
    [{ token: "t", user: "u" }, "natsBus"],
    [{ connection: {} }, "natsBus.connection"],
    [{ advisories: "a.*" }, "natsBus.advisories"],
    [{ inboxPrefix: "a..b" }, "natsBus.inboxPrefix"],
    [{ dialTimeoutMs: 1 }, "natsBus.dialTimeoutMs"],
    [{ server: "x" }, "natsBus.server"],
    [null, "natsBus"],
  ])("the NATS adapter rejects the invalid options %j with an error that names %s", (options, path) => {
    const make = (): unknown => Reflect.apply(natsBus, undefined, [options]);
    expect(make).toThrow(expect.objectContaining({ code: "INVALID_ARGUMENT", path }));
  });

  test("an error about an invalid NATS secret does not reveal it", () => {
    expect(() => natsBus({ nkeySeed: "SUsecret" })).not.toThrow(/SUsecret/);
    expect(() => natsBus({ credentials: "secret" })).not.toThrow(/secret/);
  });
});

describe("the first connect", () => {
  test("connecting to closed NATS ports fails, and the error names each server", async () => {
    const [first, second] = [await freePort(), await freePort()];
    const failure = BusPeer.connect(
      natsBus({ servers: [`nats://u:hush@127.0.0.1:${first}`, `127.0.0.1:${second}`] }),
      "a",
    );
    await expect(failure).rejects.toMatchObject({ code: "BUS_CLOSED", cause: expect.any(AggregateError) });
    await expect(failure).rejects.toThrow(
      new RegExp(`127.0.0.1:${first}.*ECONNREFUSED.*127.0.0.1:${second}.*Check that`),
    );
    await expect(failure).rejects.not.toThrow(/hush/);
  });

  test("the NATS connect error names an unreachable host name and the reason", async () => {
    const failure = BusPeer.connect(natsBus({ servers: `localhost:${await freePort()}` }), "a");
    await expect(failure).rejects.toThrow(/localhost:\d+ \(.*ECONNREFUSED/);
  });

  test("a NATS connect to a port that never answers times out and leaks no socket", async () => {
    const silent = await SilentServer.start();
    disposables.push(silent);
    const failure = BusPeer.connect(
      natsBus({ servers: `127.0.0.1:${silent.port}`, dialTimeoutMs: 100 }),
      "a",
    );
    await expect(failure).rejects.toThrow(/no answer within 100 ms/);
    await eventually(() => silent.open === 0);
  });

  test("the connect error says when the listener is not a NATS server", async () => {
    const http = await SilentServer.start({ greeting: "HTTP/1.1 400 Bad Request\r\n\r\n" });
    disposables.push(http);
    const failure = BusPeer.connect(natsBus({ servers: `127.0.0.1:${http.port}` }), "a");
    await expect(failure).rejects.toThrow(/not a NATS server/);
  });

  test("the connect error includes the NATS server's own error message", async () => {
    const other = await SilentServer.start({ greeting: "-ERR 'maximum connections exceeded'\r\n" });
    disposables.push(other);
    const failure = BusPeer.connect(natsBus({ servers: `127.0.0.1:${other.port}` }), "node@1");
    await expect(failure).rejects.toThrow(/refuses connections: maximum connections exceeded/);
  });

  test("aborting a NATS connect rejects with the signal's reason and leaks no socket", async () => {
    const silent = await SilentServer.start();
    disposables.push(silent);
    const controller = new AbortController();
    const failure = BusPeer.connect(natsBus({ servers: `127.0.0.1:${silent.port}` }), "a", {
      signal: controller.signal,
    });
    await eventually(() => silent.open === 1);
    const reason = new Error("changed my mind");
    controller.abort(reason);
    await expect(failure).rejects.toBe(reason);
    await eventually(() => silent.open === 0);
  });

  test("aborting a NATS connect during the handshake rejects and closes the socket", async () => {
    const info = {
      server_id: "X",
      server_name: "x",
      version: "2.9.0",
      proto: 1,
      max_payload: 1_024,
      client_id: 1,
    };
    let heard = "";
    const slow = await SilentServer.start({
      greeting: `INFO ${JSON.stringify(info)}\r\n`,
      reply: (data) => {
        heard += data;
        return "";
      },
    });
    disposables.push(slow);
    const controller = new AbortController();
    const failure = BusPeer.connect(natsBus({ servers: `127.0.0.1:${slow.port}` }), "a", {
      signal: controller.signal,
    });
    await eventually(() => heard.includes("PING"));
    controller.abort(new Error("enough"));
    await expect(failure).rejects.toThrow("enough");
    slow.say("PONG\r\n");
    await eventually(() => slow.open === 0);
  });

  test("a client can fail over to a NATS server that was down when the client first connected", async () => {
    const port = await freePort();
    const up = await startServer();
    const servers = [`127.0.0.1:${port}`, `127.0.0.1:${await freePort()}`, up.url];
    const peer = await connectPeer(natsBus({ servers }), "a");
    await up.kill();
    await startServer({ port });
    await eventually(() => peer.connection.epoch === 2 && peer.connection.connected);
    await peer.connection.flush();
  });
});

describe("credentials", () => {
  test("a NATS password works as an option or in the URL, and a wrong one throws UnauthorizedError", async () => {
    const server = await startServer({ config: "authorization { user: shop, password: s3cret }" });
    for (const options of [{}, { user: "shop", pass: "wrong" }, { token: "shop" }]) {
      const failure = BusPeer.connect(natsBus({ servers: server.url, ...options }), "a");
      await expect(failure).rejects.toMatchObject({ code: "UNAUTHORIZED", cause: expect.any(Error) });
    }
    await expectDelivery(natsBus({ servers: server.url, user: "shop", pass: "s3cret" }));
    await expectDelivery(natsBus({ servers: `nats://shop:s3cret@127.0.0.1:${server.port}` }));
  });

  test("a NATS token works as an option or in the URL", async () => {
    const server = await startServer({ config: "authorization { token: t0ken }" });
    await expectDelivery(natsBus({ servers: server.url, token: "t0ken" }));
    await expectDelivery(natsBus({ servers: `nats://t0ken@127.0.0.1:${server.port}` }));
    const failure = BusPeer.connect(natsBus({ servers: server.url, token: "wrong" }), "a");
    await expect(failure).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  });

  test("NKey login works with permissions limited to one inbox prefix", async () => {
    const pair = nkeys.createUser();
    const allowed = '["t.>", "_INBOX_shop.>"]';
    const server = await startServer({
      config: `authorization { users: [ { nkey: ${pair.getPublicKey()},
        permissions: { publish: ${allowed}, subscribe: ${allowed} } } ] }`,
    });
    const nkeySeed = new TextDecoder().decode(pair.getSeed());
    const bus = natsBus({ servers: server.url, nkeySeed, inboxPrefix: "_INBOX_shop" });
    await expectDelivery(bus);
    const peer = await connectPeer(bus, "c");
    peer.connection.probe("t.nobody");
    await eventually(() => peer.noResponders.includes("t.nobody"));
    const other = new TextDecoder().decode(nkeys.createUser().getSeed());
    const failure = BusPeer.connect(natsBus({ servers: server.url, nkeySeed: other }), "a");
    await expect(failure).rejects.toMatchObject({ code: "UNAUTHORIZED" });
  });

  test("NATS credentials can be given as text or as a file path", async () => {
    const setup = makeOperatorSetup();
    const server = await startServer({ config: setup.serverConfig });
    const path = join(server.directory, "user.creds");
    writeFileSync(path, setup.creds);
    await expectDelivery(natsBus({ servers: server.url, credentials: setup.creds }));
    await expectDelivery(natsBus({ servers: server.url, credentialsFile: path }));
  });
});

describe("TLS", () => {
  test("a NATS server with a private CA is accepted only when that CA is configured", async () => {
    const server = await NatsServer.start();
    disposables.push(server);
    const files = makeCertificates(server.directory);
    await server.kill();
    await server.configure(`tls { cert_file: "${files.cert}", key_file: "${files.key}" }`);
    await server.run();
    await expectDelivery(natsBus({ servers: `tls://localhost:${server.port}`, tls: { caFile: files.ca } }));
    const failure = BusPeer.connect(natsBus({ servers: `tls://localhost:${server.port}` }), "a");
    await expect(failure).rejects.toMatchObject({ code: "BUS_CLOSED", cause: expect.any(Error) });
    await expect(failure).rejects.toThrow(/certificate/);
  });
});

describe("a user-supplied NATS connection", () => {
  test("close() leaves a user-supplied NATS connection open, and removes the bus's subscriptions", async () => {
    const server = await startServer();
    const connection = await connect({ servers: server.url });
    try {
      const peer = await connectPeer(natsBus({ connection }), "a");
      await peer.listen("t.x");
      await peer.connection.close();
      expect(connection.isClosed()).toBe(false);
      await connection.flush();
      await expect(connection.request("t.x", undefined, { timeout: 1_000 })).rejects.toMatchObject({
        code: "503",
      });
    } finally {
      await connection.close();
    }
  });

  test("a NATS connection closed by the user is reported as closed, not as a login failure", async () => {
    const server = await startServer();
    const connection = await connect({ servers: server.url });
    const peer = await connectPeer(natsBus({ connection }), "a");
    await connection.close();
    await eventually(() => peer.statusKinds.includes("closed"));
    expect(peer.statuses).toEqual([{ kind: "disconnected" }, { kind: "closed", unauthorized: false }]);
  });

  test("natsBus rejects a user-supplied connection that is already closed", async () => {
    const server = await startServer();
    const connection = await connect({ servers: server.url });
    await connection.close();
    await expect(BusPeer.connect(natsBus({ connection }), "a")).rejects.toMatchObject({ code: "BUS_CLOSED" });
  });

  test("draining a user-supplied NATS connection throws no error", async () => {
    const server = await startServer();
    const connection = await connect({ servers: server.url });
    const peer = await connectPeer(natsBus({ connection }), "a");
    const drained = connection.drain();
    peer.connection.subscribe("t.late");
    peer.publish("t.x", "x");
    await drained;
    expect(peer.publish("t.x", "x")).toBe(false);
    await eventually(() => peer.statusKinds.includes("closed"));
  });
});
