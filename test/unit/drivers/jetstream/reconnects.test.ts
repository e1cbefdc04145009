import { expect, test, vi } from "vitest";
import { JetstreamConnection } from "../../../../src/drivers/jetstream/connection.ts";
import { NO_RESPONDERS } from "../../../../src/drivers/jetstream/errors.ts";
import {
  CATCH_UP_TIMEOUT_MS,
  REDIAL_MS,
  REFUSAL_GRACE_MS,
} from "../../../../src/drivers/jetstream/limits.ts";
import { LogCompactor } from "../../../../src/drivers/jetstream/log-compactor.ts";
import { RefusalBackoff } from "../../../../src/drivers/jetstream/refusal-backoff.ts";
import { ServerFinder } from "../../../../src/drivers/jetstream/server-finder.ts";
import { ScriptedStream, SILENCE_MS, StreamNode } from "./scripted-stream.ts";

test("each JetStream outage is reported, and each successful connection resets the reconnect delay", async () => {
  await using stream = new ScriptedStream();
  using failed = vi.spyOn(ServerFinder.prototype, "failed");
  const node = await stream.connect("a");
  for (let outage = 0; outage < 6; outage += 1) {
    vi.mocked(JetstreamConnection.open).mockRejectedValueOnce(new Error("wrong password"));
    await node.client.close();
    await stream.flow();
    await stream.run(3 * REDIAL_MS.first);
    expect(node.calls.at(-1)).toBe("connected");
  }
  expect(node.warnings).toEqual(Array(6).fill(expect.stringContaining("wrong password")));
  expect(failed.mock.calls.slice(0, 2).map(([, wasConnected]) => wasConnected)).toEqual([true, false]);
});

test("the lease log's startup timeout stops applying once the connection is open", async () => {
  await using stream = new ScriptedStream();
  const node = await stream.connect("a");
  for (let ms = 0; ms < 2 * CATCH_UP_TIMEOUT_MS; ms += 1_000) {
    node.client.heartbeat();
    stream.clock.advanceBy(1_000);
  }
  expect(node.calls).toEqual(["connected"]);
});

test("a node without permission to answer JetStream flow control reconnects with flow control off", async () => {
  await using stream = new ScriptedStream();
  const node = await stream.connect("a");
  const { calls } = vi.mocked(JetstreamConnection.open).mock;
  calls[0]?.[2].onForbidden("subscription", "inbox");
  expect(node.calls).toEqual(["connected"]);
  calls[0]?.[2].onForbidden("publish", "$JS.FC.x");
  await stream.run(REDIAL_MS.first);
  expect(calls.map(([, settings]) => settings.hasFlowControl)).toEqual([true, false]);
  expect(node.warnings).toEqual([
    expect.stringContaining('subscribe to "inbox"'),
    expect.stringContaining('publish to "$JS.FC.x"'),
  ]);
});

test("the lease log is compacted when its JetStream stream is full", async () => {
  await using stream = new ScriptedStream();
  using makeRoom = vi.spyOn(LogCompactor.prototype, "makeRoom");
  using reset = vi.spyOn(RefusalBackoff.prototype, "reset");
  const node = await stream.connect("a");
  node.client.refuse(90, NO_RESPONDERS);
  node.client.refuse(91);
  await node.ask({ kind: "status" });
  await stream.run(REFUSAL_GRACE_MS.full);
  node.client.refuse(92);
  expect([makeRoom.mock.calls.length, reset.mock.calls.length, node.warnings]).toEqual([2, 1, []]);
  await stream.run(REFUSAL_GRACE_MS.full);
  node.client.refuse(93);
  expect(node.warnings).toEqual([expect.stringContaining("is full")]);
});

test("a warning is logged when JetStream does not answer writes to the lease log", async () => {
  await using stream = new ScriptedStream();
  const node = await stream.connect("a");
  stream.isCutOff = true;
  for (let ms = 0; ms < 2 * SILENCE_MS + REFUSAL_GRACE_MS.leaderless + 1_000; ms += 500) {
    node.send({ kind: "status" });
    await stream.run(500);
  }
  expect(node.warnings).toEqual([expect.stringContaining("JetStream does not answer")]);
});

test("closing the JetStream driver during a login, a refusal or a reconnect leaks no timer or connection", async () => {
  await using stream = new ScriptedStream();
  const [refused, dropped] = [await stream.connect("a"), await stream.connect("b")];
  for (const { client } of [refused, dropped]) client.refuse(1);
  await dropped.client.close();
  await stream.flow();
  const loggingIn = new StreamNode(stream, "c");
  await Promise.resolve();
  await Promise.all([loggingIn, refused, dropped].map(({ links }) => links.close()));
  expect([stream.clock.pending, loggingIn.client.isClosed(), loggingIn.calls]).toEqual([0, true, []]);
});

test("the JetStream lease driver reports that it is connecting as soon as it starts", async () => {
  await using stream = new ScriptedStream();
  const node = new StreamNode(stream, "a");
  expect(node.attempts).toEqual(["connecting"]);
  await node.links.close();
});

test.each([
  ["reset", ["connecting", "failed", "connecting"]],
  ["silent", ["failed", "connecting"]],
])(
  "the lease driver reports its reconnect attempts after finding its JetStream connection %s",
  async (kind, expected) => {
    await using stream = new ScriptedStream();
    const node = await stream.connect("a");
    node.attempts.length = 0;
    vi.mocked(JetstreamConnection.open).mockRejectedValueOnce(new Error("refused"));
    if (kind === "reset") await node.client.close();
    else node.client.isStalled = true;
    await stream.run(SILENCE_MS + 5 * REDIAL_MS.first);
    expect(node.attempts).toEqual(expected);
  },
);
