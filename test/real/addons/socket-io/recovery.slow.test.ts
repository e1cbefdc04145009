import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { dropAndWait, flushed, RecoveryFixture, statsOf } from "./recovery-fixture.ts";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats[Symbol.asyncDispose]());

describe.concurrent("a sender that does not answer", () => {
  test("Socket.IO clients recover their sessions while an emitter is stalled, and later get its events once", async () => {
    await using proxy = await TcpProxy.start(nats.port);
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const [moving, away] = [await fixture.client(a), await fixture.client(a)];
    fixture.stream((await fixture.emitter("/", `nats://127.0.0.1:${proxy.port}`)).to("room"));
    await eventually(() => moving.numbers.size + away.numbers.size === 2);
    proxy.stall();
    await away.drop();
    expect(await moving.move(b)).toBe(true);
    await fixture.close(a);
    proxy.heal();
    await fixture.traffic();
    expect(await away.connect(b)).toBe(true);
    await fixture.expectComplete(moving, away);
  });

  test("a delayed socketsLeave() disconnects only the recovered Socket.IO clients that it targets", async () => {
    await using proxy = await TcpProxy.start(nats.port);
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const [selected, other] = [await fixture.client(a), await fixture.client(a)];
    const emitter = await fixture.emitter("/", `nats://127.0.0.1:${proxy.port}`);
    proxy.stall();
    emitter.in(selected.id).socketsLeave("room");
    emitter.to(other.id).emit("note", "late");
    expect(await Promise.all([selected.move(b), other.move(b)])).toEqual([true, true]);
    proxy.heal();
    await eventually(() => selected.socket.disconnected && other.notes.length === 1);
    expect([await selected.move(b), other.socket.connected]).toEqual([false, true]);
    expect(statsOf(b).refusedRecoveries).toEqual({ events: 1 });
  });

  test("a Socket.IO client that switched servers is disconnected if a dying emitter's event reached only its old server", async () => {
    await using proxy = await TcpProxy.start(nats.port);
    await using fixture = new RecoveryFixture(nats.url, { failureDetection: { disconnectGraceMs: 200 } });
    const [a, b] = await fixture.pair();
    const [moving, staying] = [await fixture.client(a), await fixture.client(a)];
    const emitter = await fixture.emitter("/", `nats://127.0.0.1:${proxy.port}`);
    await emitter.flushed();
    proxy.holdReplies();
    expect(await moving.move(b)).toBe(true);
    emitter.to("room").emit("note", "last");
    await eventually(() => staying.notes.length === 1);
    proxy.cut();
    await eventually(() => moving.socket.disconnected);
    expect([moving.notes, await moving.move(b)]).toEqual([[], false]);
  });
});

describe.concurrent("a deploy", () => {
  test("a draining node's Socket.IO emits still reach clients that have moved to another server", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    const finish = async (): Promise<void> => {
      await eventually(() => client.socket.disconnected);
      await client.connect(b);
      // Longer than a closing server waits for further emits.
      await sleep(1_200);
      a.io.to("room").emit("note", "done");
    };
    a.node.spawn(() => undefined, { onNotice: ({ kind }) => kind === "draining" && finish() });
    await a.node.drain();
    await flushed(b);
    expect([client.socket.recovered, fixture.errors]).toEqual([true, []]);
    await eventually(() => client.notes.length === 1);
    expect(await client.move(a)).toBe(false);
  });

  test("replacing all Socket.IO servers loses no session", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const old = await fixture.pair();
    const clients = await Promise.all([...old, ...old].map((host) => fixture.client(host)));
    for (const from of [...old, (await fixture.emitter()).to("room")]) fixture.stream(from);
    const away = clients.slice(2);
    for (const client of away) await client.drop();
    const fresh = await Promise.all([fixture.server(), fixture.server()]);
    await fixture.linked();
    for (const [index, host] of old.entries()) {
      // The client races the handover of its session.
      const [, recovered] = await Promise.all([
        fixture.close(host),
        clients[index]?.move(fresh[index] ?? host),
      ]);
      expect(recovered).toBe(true);
    }
    for (const client of away) expect(await client.connect(fresh[0])).toBe(true);
    await fixture.expectComplete(...clients);
  });
});

describe.concurrent("recovery is refused", () => {
  test("Socket.IO recovery is refused for an expired session, which leaks nothing", async () => {
    const server = { connectionStateRecovery: { maxDisconnectionDuration: 50 } };
    await using fixture = new RecoveryFixture(nats.url, {
      server: { ...server, pingInterval: 100, pingTimeout: 2_000 },
    });
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    await dropAndWait(client, a);
    b.io.to("room").emit("note", "missed");
    await eventually(() => statsOf(a).sessions + statsOf(a).recoveryBytes === 0);
    a.io.to("room").emit("note", "for nobody");
    expect(statsOf(a).recoveryBytes).toBe(0);
    expect(await client.connect(b)).toBe(false);
    expect(client.notes).toEqual([]);
  });
});
