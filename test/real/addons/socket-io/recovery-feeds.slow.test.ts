import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { adapterIn, type Client, type Host, RecoveryFixture } from "./recovery-fixture.ts";

const SHARED = { adapter: { sharedFeeds: ["note"] } };

let nats: NatsServer;
beforeAll(async () => {
  nats = await NatsServer.start();
});
afterAll(() => nats[Symbol.asyncDispose]());

function feed({ io }: Host, items: string): void {
  for (const item of items) io.local.to("room").emit("note", item);
}

async function expectItems(client: Client, { io }: Host, items: string): Promise<void> {
  io.emit("note", ".");
  await eventually(() => client.notes.includes("."));
  expect(client.notes.join("").split(".")[0]).toBe(items);
}

describe.concurrent("a feed that Socket.IO servers pass on with io.local", () => {
  test.for([
    ["the new server is behind", "1234", "12", "345", "12345"],
    ["the new server is ahead", "12", "1234", "5", "12345"],
    ["the new server began later", "123", "34", "5", "12345"],
  ] as const)("has no gap or repeat after a move: %s", async ([, onOld, onNew, later, expected]) => {
    await using fixture = new RecoveryFixture(nats.url, SHARED);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    feed(a, onOld);
    feed(b, onNew);
    expect(await client.move(b)).toBe(true);
    feed(b, later);
    await expectItems(client, b, expected);
  });

  test("has no repeat if the client moves on before its new server has caught up", async () => {
    await using fixture = new RecoveryFixture(nats.url, SHARED);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    feed(a, "123");
    feed(b, "1");
    expect([await client.move(b), await client.move(a), await client.move(b)]).toEqual([true, true, true]);
    feed(b, "234");
    await expectItems(client, b, "1234");
  });

  test("has no gap if the old server stops passing it on before it closes", async () => {
    await using fixture = new RecoveryFixture(nats.url, SHARED);
    const [a, b] = await fixture.pair();
    const clients = [await fixture.client(a), await fixture.client(a)];
    feed(a, "1");
    feed(b, "12");
    await fixture.close(a);
    feed(b, "3");
    for (const client of clients) expect(await client.move(b)).toBe(true);
    await Promise.all(clients.map((client) => expectItems(client, b, "123")));
  });

  test("does not prevent a recovery unless it is in sharedFeeds", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    feed(b, "1");
    expect(await client.move(b)).toBe(true);
  });

  test("is exact with sharedFeeds, or else refused and counted", async () => {
    await using fixture = new RecoveryFixture(nats.url, SHARED);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    a.io.local.emit("undeclared");
    feed(a, "123");
    feed(b, "1");
    expect(await client.move(b)).toBe(true);
    feed(b, "234");
    feed(a, "45");
    expect(await client.move(a)).toBe(true);
    await eventually(() => client.notes.includes("5"));
    expect(client.notes.join("")).toBe("12345");
    feed(a, "5");
    expect(await client.move(b)).toBe(false);
    expect(adapterIn(b.io).stats().refusedRecoveries).toEqual({ interrupted: 1 });
  });

  test("is not compared unless it is in sharedFeeds", async () => {
    await using fixture = new RecoveryFixture(nats.url);
    const [a, b] = await fixture.pair();
    const client = await fixture.client(a);
    feed(b, "p");
    b.io.local.to("other").emit("note", "other room");
    b.io.local.except("room").emit("note", "excepted");
    await adapterIn(b.io).allRooms();
    feed(a, "a");
    expect(await client.move(b)).toBe(true);
    feed(b, "aq");
    await expectItems(client, b, "aaq");
  });
});
