import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { eventually, WAIT_TIMEOUT_MS } from "../../../support/eventually.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { dropAndWait, type Host, RecoveryFixture, welcome } from "./recovery-fixture.ts";

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats[Symbol.asyncDispose]());

const WITH_CLEANUP = { server: { cleanupEmptyChildNamespaces: true } };

function parentsOf({ io }: Host) {
  return {
    shops: io.of(/^\/shop-/).on("connection", welcome),
    teams: io.of(/^\/team-/).on("connection", welcome),
  };
}

describe.concurrent("a parent namespace", () => {
  test("a Socket.IO parent namespace's emits are replayed to an offline client whose child namespace was removed", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_CLEANUP);
    const host = await fixture.server();
    const { shops, teams } = parentsOf(host);
    await fixture.client(host, "/shop-1");
    const client = await fixture.client(host, "/team-1");
    await client.drop();
    await eventually(() => !host.io._nsps.has("/team-1"));
    teams.emit("note", "all teams");
    teams.to("room").emit("note", "its room");
    teams.to("other").emit("note", "another room");
    teams.except("room").emit("note", "excepted");
    teams.volatile.emit("note", "volatile");
    shops.emit("note", "another parent");
    expect(await client.connect(host)).toBe(true);
    expect(client.notes).toEqual(["all teams", "its room"]);
  });

  test("a Socket.IO parent namespace's emits are replayed only once to a reconnecting client", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_CLEANUP);
    const host = await fixture.server();
    const { teams } = parentsOf(host);
    const [client] = [await fixture.client(host, "/team-1"), await fixture.client(host, "/team-1")];
    await client.drop();
    await eventually(() => host.io.of("/team-1").sockets.size === 1);
    teams.emit("note", "all teams");
    teams.to("room").emit("note", "its room");
    expect(await client.connect(host)).toBe(true);
    expect(client.notes).toEqual(["all teams", "its room"]);
  });

  test("a Socket.IO parent namespace's emits are replayed to a client whose previous server shut down", async () => {
    await using fixture = new RecoveryFixture(nats.url, WITH_CLEANUP);
    const [a, b] = await fixture.pair();
    parentsOf(a);
    const { teams } = parentsOf(b);
    const client = await fixture.client(a, "/team-1");
    await fixture.close(a);
    expect(b.io._nsps.has("/team-1")).toBe(false);
    teams.emit("note", "after the deploy");
    expect(await client.move(b)).toBe(true);
    expect(client.notes).toEqual(["after the deploy"]);
  });
});

test("a parent namespace's emits do not reach Socket.IO namespaces that only other servers have", async () => {
  await using fixture = new RecoveryFixture(nats.url);
  const [a, b] = await fixture.pair();
  const [{ teams }] = [parentsOf(a), parentsOf(b)];
  const client = await fixture.client(b, "/team-1");
  teams.emit("note", "before the child exists");
  const child = a.io.of("/team-1");
  teams.emit("note", "after");
  await eventually(() => client.notes.length > 0);
  expect(client.notes).toEqual(["after"]);
  expect([(await child.allSockets()).size, (await child.fetchSockets()).length]).toEqual([1, 1]);
});

test("a recovered Socket.IO client does not get missed broadcasts that asked for an acknowledgement", async () => {
  await using fixture = new RecoveryFixture(nats.url);
  const host = await fixture.server();
  const client = await fixture.client(host);
  await dropAndWait(client, host);
  await host.io.timeout(WAIT_TIMEOUT_MS).emitWithAck("note", "acknowledged");
  host.io.emit("note", "plain");
  expect([await client.connect(host), client.notes]).toEqual([true, ["plain"]]);
});
