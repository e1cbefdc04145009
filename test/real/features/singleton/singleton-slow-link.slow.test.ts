import { expect, test } from "vitest";
import { natsBus, startNode } from "../../../../src/index.ts";
import { deferred } from "../../../../src/runtime/waiting/waits.ts";
import { TcpProxy } from "../../../support/network/tcp-proxy.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

test("a draining node waits until its cluster singleton's state has reached the successor over a slow link", async () => {
  await using server = await NatsServer.start();
  await using proxy = await TcpProxy.start(server.port);
  const start = (name: string, port: number) =>
    startNode({ cluster: "slow-link", name, bus: natsBus({ servers: `127.0.0.1:${port}` }) });
  await using leaving = await start("leaving", proxy.port);
  await using staying = await start("staying", server.port);
  const state = "x".repeat(400_000);
  const started = deferred<void>();
  leaving.singleton("job", () => {
    started.resolve();
    return { stop: () => state };
  });
  await started.promise;
  const received = deferred<string | undefined>();
  staying.singleton<string>("job", ({ handed }) => {
    received.resolve(handed);
  });
  await staying.settled();
  proxy.limitUpload(128_000);
  await leaving.drain();
  // Data that a node has not sent by the time it exits is lost.
  proxy.cut();
  expect((await received.promise)?.length).toBe(state.length);
});
