import { once } from "node:events";
import { get } from "node:http";
import { expect, test } from "vitest";
import { WebSocket } from "ws";
import { ChannelsFixture, type ChannelsNode } from "../../../support/channels/channels-fixture.ts";

/** Each starts a connection attempt, and returns the function that gives it up. */
function openWebSocket({ url }: ChannelsNode): () => void {
  const socket = new WebSocket(`${url}/websocket?vsn=2.0.0`).on("error", () => {});
  return () => socket.terminate();
}

function openPolling({ http }: ChannelsNode): () => void {
  const request = get(`${http}/longpoll?vsn=2.0.0`).on("error", () => {});
  return () => request.destroy();
}

type End = (giveUp: () => void, server: ChannelsNode) => unknown;

test.each<[string, typeof openPolling, End, number, number]>([
  ["a WebSocket client gives up", openWebSocket, (giveUp) => giveUp(), 600_000, 0],
  ["a polling client gives up", openPolling, (giveUp) => giveUp(), 600_000, 0],
  ["the server drains", openWebSocket, (_giveUp, { app }) => app.drain(), 600_000, 0],
  ["the connectMs timeout expires", openWebSocket, () => {}, 20, 1],
])(
  "the channel server aborts authentication if the connection attempt ends: %s",
  async (_label, open, end, connectMs, logged) => {
    await using fixture = await ChannelsFixture.open();
    let onStarted = (_signal: AbortSignal): void => {};
    const started = new Promise<AbortSignal>((resolve) => {
      onStarted = resolve;
    });
    const server = await fixture.start({
      limits: { connectMs },
      async connect({ signal }) {
        onStarted(signal);
        await once(signal, "abort");
        throw signal.reason;
      },
    });
    const giveUp = open(server);
    const signal = await started;
    expect(signal.aborted).toBe(false);
    await end(giveUp, server);
    await expect.poll(() => server.app.stats().refused.connect, { timeout: 10_000 }).toBe(1);
    expect([signal.aborted, server.problems.length]).toEqual([true, logged]);
  },
);
