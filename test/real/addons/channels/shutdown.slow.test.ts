import { afterEach, beforeEach, expect, test } from "vitest";
import { ChannelsFixture, type ChannelsNode } from "../../../support/channels/channels-fixture.ts";
import { RawPoller } from "../../../support/channels/raw-poller.ts";
import { RawSocket } from "../../../support/channels/raw-socket.ts";
import { addSlow } from "../../../support/channels/rooms.ts";
import { eventually } from "../../../support/eventually.ts";

const REPLY = ["1", "2", "slow", "phx_reply", { status: "ok", response: {} }];
const RESTART = { code: 1012, reason: "restart" };

let fixture: ChannelsFixture;
let staged: ChannelsNode;
let running: (() => void)[];

beforeEach(async () => {
  fixture = await ChannelsFixture.open();
  running = [];
  staged = await fixture.start({ limits: { closeMs: 600_000 } });
  addSlow(staged.app, running);
});

afterEach(async () => {
  finishHandlers();
  await fixture[Symbol.asyncDispose]();
});

function finishHandlers(): void {
  for (const finish of running.splice(0)) finish();
}

/** Returns a client whose handler is running. */
async function busyClient(): Promise<RawSocket> {
  const client = await RawSocket.open(staged.url);
  const before = running.length;
  client.send("1", "1", "slow", "phx_join", {});
  client.send("1", "2", "slow", "do", {});
  await client.take();
  await eventually(() => running.length > before);
  return client;
}

async function expectToWaitForHandlers(...calls: readonly Promise<void>[]): Promise<void> {
  const settled: number[] = [];
  const all = calls.map((call, index) => call.then(() => settled.push(index)));
  await new Promise((resolve) => setImmediate(resolve));
  expect(settled).toEqual([]);
  expect(staged.app.stats().channels).toBe(running.length);
  finishHandlers();
  await Promise.all(all);
  expect(staged.app.stats().channels).toBe(0);
}

test.each(["drain", "close"] as const)(
  "the channel server's %s() waits for running handlers even if their client has disconnected",
  async (call) => {
    await (await busyClient())[Symbol.asyncDispose]();
    await expectToWaitForHandlers(staged.app[call]());
  },
);

test.each([
  ["drain", "close"],
  ["close", "drain"],
  ["drain", "drain"],
] as const)(
  "the channel server waits for running handlers when %s() and %s() are called concurrently",
  async (first, second) => {
    await busyClient();
    await busyClient();
    await expectToWaitForHandlers(staged.app[first](), staged.app[second]());
  },
);

test("node.drain() lets a running channel handler reply before the WebSocket is closed", async () => {
  const client = await busyClient();
  await expectToWaitForHandlers(staged.node.drain(), staged.app.drain());
  expect(await client.whenClosed()).toEqual(RESTART);
  expect(client.frames).toEqual([REPLY]);
});

test("a draining channel server waits for a long-polling client to fetch its last reply", async () => {
  const client = await RawPoller.open(staged.http);
  await client.post(["1", "1", "slow", "phx_join", {}], ["1", "2", "slow", "do", {}]);
  await client.take();
  const draining = staged.app.drain();
  finishHandlers();
  expect(await client.take()).toEqual([REPLY]);
  await draining;
  expect(await client.poll()).toMatchObject({ status: 410 });
});

test("node.drain() closes all channel sockets within a short deadline", async () => {
  const clients = await Promise.all(Array.from({ length: 20 }, () => RawSocket.open(staged.url)));
  const draining = staged.node.drain({ deadlineMs: 90 });
  // The deadline leaves time for only one batch.
  await eventually(() => staged.app.stats().closed.restart > 0);
  expect(staged.app.stats().closed.restart).toBe(20);
  await draining;
  for (const client of clients) expect(await client.whenClosed()).toEqual(RESTART);
});

test("a second node.drain() with a short deadline closes the remaining sockets in one batch", async () => {
  await Promise.all(Array.from({ length: 20 }, () => RawSocket.open(staged.url)));
  const drains = [staged.node.drain(), staged.node.drain({ deadlineMs: 190 })];
  // The first drain has already closed a tenth.
  await eventually(() => staged.app.stats().closed.restart > 2);
  expect(staged.app.stats().closed.restart).toBe(20);
  await Promise.all(drains);
});
