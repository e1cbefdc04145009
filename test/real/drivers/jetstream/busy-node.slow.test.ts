import { connect } from "nats";
import { expect, onTestFinished, test } from "vitest";
import { STREAM_PROBE_MS } from "../../../../src/drivers/jetstream/limits.ts";
import { planOf } from "../../../../src/drivers/jetstream/stream.ts";
import { countStreams } from "../../../../src/drivers/jetstream/stream-probe.ts";
import { jetstreamLeases } from "../../../../src/jetstream.ts";
import { eventually } from "../../../support/eventually.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { LeasePeer } from "../../../support/strict/lease-peer.ts";

const block = (ms: number) => void Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);

test("a node connects to JetStream although each of its jobs outlasts the timeouts", async () => {
  await using server = await NatsServer.start({ jetstream: true });
  const store = jetstreamLeases({ servers: server.url, replicas: 1, ttlMs: 4_500, dialTimeoutMs: 1_500 });
  const peer = new LeasePeer(store, "a");
  onTestFinished(() => peer.close());
  const hasSettled = () => peer.isConnected(0) || peer.warnings.some((text) => text.includes("Cannot use"));
  setImmediate(function work() {
    if (hasSettled()) return;
    block(1_600);
    setImmediate(work);
  });
  await eventually(hasSettled);
  expect(peer.isConnected(0), peer.warnings.join()).toBe(true);
});

test("a stall does not hide a stream at another site", async () => {
  await using server = await NatsServer.start();
  const client = await connect({ servers: server.url });
  onTestFinished(() => client.close());
  const plan = planOf("b");
  client.subscribe(plan.subjects, {
    callback(_error, message) {
      block(STREAM_PROBE_MS + 100);
      message.respond(JSON.stringify({ stream: plan.stream }));
    },
  });
  expect(await countStreams(client, plan, 2)).toBe(1);
});
