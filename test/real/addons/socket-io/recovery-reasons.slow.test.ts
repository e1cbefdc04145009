import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { adapterOf } from "../../../../src/socket-io.ts";
import { eventually, pause, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { dropAndWait, flushed, type Host, RecoveryFixture, socketOf, statsOf } from "./recovery-fixture.ts";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats[Symbol.asyncDispose]());

/** Long enough for a session to outlast a reconnect or a handover. */
const DURATION_MS = 1_500;

const lasting = (duration: unknown) => ({
  server: {
    connectionStateRecovery: { maxDisconnectionDuration: duration as number, skipMiddlewares: false },
  },
});

/** Resolves with the `next` function of the first recovered socket. Other sockets pass. */
function holdInMiddleware({ io }: Host): Promise<(error?: Error) => void> {
  let isHeld = false;
  return new Promise((resolve) =>
    io.use((socket, next) => {
      if (isHeld || !socket.recovered) return next();
      isHeld = true;
      resolve(next);
    }),
  );
}

describe.concurrent("the duration of a session", () => {
  test('a Socket.IO server that refuses to recover an expired session records "expired" as the reason', async () => {
    await using fixture = new RecoveryFixture(nats.url, lasting(1));
    const [a, b] = await fixture.pair();
    const [staying, moving] = [await fixture.client(a), await fixture.client(a)];
    for (const client of [staying, moving]) await client.drop();
    await eventually(() => statsOf(a).sessions === 0);
    expect([await staying.connect(a), await moving.connect(b)]).toEqual([false, false]);
    for (const host of [a, b]) expect(statsOf(host).refusedRecoveries).toEqual({ expired: 1 });
  });

  test("a Socket.IO session still expires after a closing server transfers it to another server", async () => {
    await using fixture = new RecoveryFixture(nats.url, lasting(DURATION_MS));
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    await fixture.close(a);
    await pause(DURATION_MS + 10);
    expect(await client.move(b)).toBe(false);
  });

  test("transferring a Socket.IO session to another server does not restart its maxDisconnectionDuration", async () => {
    await using fixture = new RecoveryFixture(nats.url, lasting(DURATION_MS));
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    await dropAndWait(client, a);
    const remainingMs = DURATION_MS / 3;
    await pause(DURATION_MS - remainingMs);
    await fixture.close(a);
    await pause(remainingMs + 10);
    expect(await client.connect(b)).toBe(false);
  });

  test("an expired Socket.IO session is removed even if an older session has more time left", async () => {
    const options = lasting(DURATION_MS);
    await using fixture = new RecoveryFixture(nats.url, options);
    const a = await fixture.server();
    Object.assign(options, lasting(10 * WAIT_TIMEOUT_MS));
    const b = await fixture.server();
    await fixture.linked();
    await dropAndWait(await fixture.client(b), b);
    await fixture.client(a);
    await fixture.close(a);
    await eventually(() => adapterOf(b.io).stats().sessions === 1);
  });

  test.for(["pingInterval", "pingTimeout"])(
    "a Socket.IO client recovers events older than maxDisconnectionDuration if a long %s hid its broken connection",
    async (option) => {
      const shortMs = 300;
      const pings = { pingInterval: shortMs, pingTimeout: shortMs, [option]: WAIT_TIMEOUT_MS };
      await using fixture = new RecoveryFixture(nats.url, {
        server: { ...lasting(shortMs).server, ...pings },
      });
      const host = await fixture.server();
      await using proxy = await TcpProxy.start(host.port);
      const client = await fixture.client(proxy);
      proxy.hideClientCloses();
      proxy.stall();
      await client.drop();
      host.io.emit("note", "missed");
      // Longer than the two short times together, plus the 100 ms between the server's checks for old events.
      await pause(2 * shortMs + 300);
      expect([await client.connect(host), client.notes]).toEqual([true, ["missed"]]);
    },
  );

  test("a reconnect that a middleware rejects does not extend a Socket.IO session", async () => {
    await using fixture = new RecoveryFixture(nats.url, lasting(DURATION_MS));
    const host = await fixture.server();
    const held = holdInMiddleware(host);
    await using proxy = await TcpProxy.start(host.port);
    const client = await fixture.client(proxy);
    // The server does not see the drop, so the duration starts only when the client is back.
    proxy.hideClientCloses();
    proxy.stall();
    await client.drop();
    client.dial(host);
    const next = await held;
    await pause(DURATION_MS + 10);
    const rejected = new Promise((resolve) => client.socket.once("connect_error", resolve));
    next(new Error("not now"));
    await rejected;
    expect(await client.move(host)).toBe(false);
    expect(statsOf(host).refusedRecoveries).toEqual({ expired: 1 });
  });

  test("a Socket.IO session still expires when maxDisconnectionDuration is given as a string", async () => {
    await using fixture = new RecoveryFixture(nats.url, lasting("1"));
    const host = await fixture.server();
    const client = await fixture.client(host);
    await dropAndWait(client, host);
    await pause(10);
    expect(await client.connect(host)).toBe(false);
    expect(statsOf(host).refusedRecoveries).toEqual({ expired: 1 });
  });

  test.for(["600000", Infinity])(
    "a Socket.IO client recovers its session on any server if maxDisconnectionDuration is %o",
    async (duration) => {
      await using fixture = new RecoveryFixture(nats.url, lasting(duration));
      const [a, b] = await fixture.pair();
      const client = await fixture.client(a);
      for (const [round, to] of [a, b].entries()) {
        await dropAndWait(client, a);
        a.io.emit("note", round);
        expect(await client.connect(to)).toBe(true);
      }
      expect(client.notes).toEqual([0, 1]);
    },
  );
});

describe.concurrent("the reason of a refusal", () => {
  test('a Socket.IO recovery refused because of disconnectSockets() is recorded with the reason "disconnected"', async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const [staying, moving, spared] = [
      await fixture.client(a),
      await fixture.client(a),
      await fixture.client(a),
    ];
    for (const client of [staying, moving, spared]) await dropAndWait(client, a);
    b.io.except(spared.id).disconnectSockets();
    await flushed(b);
    expect([await staying.connect(a), await moving.connect(b), await spared.connect(b)]).toEqual([
      false,
      false,
      true,
    ]);
    for (const host of [a, b]) expect(statsOf(host).refusedRecoveries).toEqual({ disconnected: 1 });
  });

  test("a Socket.IO server records why it cannot recover a session that a closing server could not transfer", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    socketOf(a, client).data = { user: new (class User {})() };
    await fixture.close(a);
    expect(await client.move(b)).toBe(false);
    expect(statsOf(b).refusedRecoveries).toEqual({ data: 1 });
  });

  test('recovering a Socket.IO session that no server has any more is refused with the reason "unknown"', async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [stopped, last] = await fixture.pair();
    const clients = [await fixture.client(stopped), await fixture.client(last)];
    await stopped.node.stop();
    await eventually(() => statsOf(last).servers === 0);
    await fixture.close(last);
    const fresh = await fixture.server();
    for (const client of clients) expect(await client.move(fresh)).toBe(false);
    expect(statsOf(fresh).refusedRecoveries).toEqual({ unknown: 2 });
  });

  test("Socket.IO session recovery is refused if the session's rooms change while it moves between servers", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    await using proxy = await TcpProxy.start(a.port);
    const client = await fixture.client(proxy);
    // The old socket closes when the new server asks for its rooms. The join comes before that server asks for the events.
    socketOf(a, client).on("disconnect", () => setImmediate(() => a.io.local.socketsJoin("late")));
    proxy.hideClientCloses();
    proxy.stall();
    expect(await client.move(b)).toBe(false);
    expect(statsOf(b).refusedRecoveries).toEqual({ interrupted: 1 });
  });

  test.for([
    ["socketsJoin", "other"],
    ["socketsLeave", "room"],
  ] as const)(
    "%s() aborts a Socket.IO session recovery that is still waiting in middleware",
    async ([command, room]) => {
      await using fixture = new RecoveryFixture(nats.url, lasting(undefined));
      const host = await fixture.server();
      const held = holdInMiddleware(host);
      const client = await fixture.client(host);
      await client.drop();
      client.dial(host);
      const next = await held;
      host.io[command](room);
      next();
      await eventually(() => client.socket.connected || client.socket.io.engine.readyState === "closed");
      expect(client.socket.connected).toBe(false);
      expect(statsOf(host).refusedRecoveries).toEqual({ interrupted: 1 });
      expect(await client.connect(host)).toBe(false);
    },
  );

  test("a socketsJoin() or socketsLeave() that changes nothing does not abort a Socket.IO session recovery", async () => {
    await using fixture = new RecoveryFixture(nats.url, lasting(undefined));
    const host = await fixture.server();
    const held = holdInMiddleware(host);
    const client = await fixture.client(host);
    await client.drop();
    client.dial(host);
    const next = await held;
    host.io.socketsJoin("room");
    host.io.socketsLeave("other");
    next();
    await eventually(() => client.socket.connected || client.socket.io.engine.readyState === "closed");
    expect([client.socket.connected, client.socket.recovered]).toEqual([true, true]);
  });

  test("the oldest Socket.IO sessions are evicted when offline clients' data exceeds the memory limit", async () => {
    const recoveryBytes = 100_000;
    await using fixture = new RecoveryFixture(nats.url, { adapter: { recoveryBytes } });
    const host = await fixture.server();
    const clients = await Promise.all([1, 2, 3].map(() => fixture.client(host)));
    for (const client of clients) {
      socketOf(host, client).data = { draft: Buffer.alloc(40_000) };
      await dropAndWait(client, host);
    }
    expect(statsOf(host).recoveryBytes).toBeGreaterThan(80_000);
    expect(statsOf(host).recoveryBytes).toBeLessThanOrEqual(recoveryBytes);
    expect(await Promise.all(clients.map((client) => client.connect(host)))).toEqual([false, true, true]);
    expect(statsOf(host).refusedRecoveries).toEqual({ recoveryBytes: 1 });
  });
});
