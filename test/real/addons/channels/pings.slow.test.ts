import { once } from "node:events";
import { expect, test } from "vitest";
import { WebSocket } from "ws";
import { ChannelsFixture } from "../../../support/channels/channels-fixture.ts";

/** Sends numbered pings in one write. */
async function sendPings(url: string, count: number): Promise<WebSocket> {
  const client = new WebSocket(`${url}/websocket?vsn=2.0.0&token=ann`).on("error", () => {});
  const [[{ socket }]] = await Promise.all([once(client, "upgrade"), once(client, "open")]);
  socket.cork();
  for (let number = 1; number <= count; number += 1) client.ping(String(number));
  socket.uncork();
  return client;
}

test("the channel server answers only the first 60 and the last of a burst of WebSocket pings", async () => {
  await using fixture = await ChannelsFixture.open();
  const client = await sendPings((await fixture.start()).url, 100);
  const pongs: number[] = [];
  await new Promise<void>((resolve) => {
    client.on("close", () => resolve());
    client.on("pong", (data) => {
      pongs.push(Number(data));
      if (Number(data) === 100) resolve();
    });
  });
  client.terminate();
  expect(pongs).toEqual([...Array.from({ length: 60 }, (_, index) => index + 1), 100]);
});

test("the channel server closes a WebSocket that floods it with pings", async () => {
  await using fixture = await ChannelsFixture.open();
  const { app, url } = await fixture.start();
  const [code] = await once(await sendPings(url, 20_000), "close");
  expect([code, app.stats().closed.flooding]).toEqual([1008, 1]);
});
