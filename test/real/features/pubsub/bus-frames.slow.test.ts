import { connect } from "nats";
import { expect, test } from "vitest";
import { openTelemetry } from "../../../../src/otel.ts";
import { eventually } from "../../../support/eventually.ts";
import type { BusMessage } from "../../../support/network/bus-observer.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { exporter, own, paths, useSdk } from "../../addons/otel/sdk.ts";
import { busAt, startSite, untilJoined } from "./sites.ts";

const keep = ownedPerTest();
useSdk();

test("with a secret, forged, unsigned and replayed frames of a topic are dropped and counted", async () => {
  const server = keep(await NatsServer.start());
  const observer = await connect({ servers: server.url, noEcho: true });
  keep({ [Symbol.asyncDispose]: () => observer.close() });
  const frames: BusMessage[] = [];
  observer.subscribe("rc.*.topic.default.*", {
    callback: (_error, { data, subject }) => void frames.push({ subject, data: Buffer.from(data) }),
  });
  await observer.flush();
  const record = async (secret: string | undefined, text: string) => {
    const [a, b] = [
      await startSite("a", busAt(server), { secret }),
      await startSite("b", busAt(server), { secret }),
    ];
    const received = keep(b).listen("news", "other");
    await untilJoined(keep(a), b);
    a.topics.broadcast("news", text);
    await eventually(() => frames.length > 0 && received.length > 0);
    return { a, b, received, frame: frames.pop() ?? expect.unreachable() };
  };
  const foreign: BusMessage[] = [];
  for (const secret of [undefined, "another secret"]) {
    const { a, b, frame } = await record(secret, "foreign");
    foreign.push(frame);
    await Promise.all([a.node.stop(), b.node.stop()]);
  }
  const { a, b, frame, received } = await record("the right secret", "genuine");
  const altered = Buffer.from(frame.data);
  altered.write("altered", altered.indexOf("genuine"));
  const moved = { ...frame, subject: frame.subject.replace(/news$/, "other") };
  for (const { data, subject } of [...foreign, { ...frame, data: altered }, moved, frame])
    observer.publish(subject, data);
  await observer.flush();
  a.topics.broadcast("news", "last");
  await eventually(() => received.includes("last"));
  expect(received).toEqual(["genuine", "last"]);
  expect(b.node.stats().frames.dropped).toMatchObject({ mac: 4, replayed: 1 });
});

test("a trace follows broadcasts to the subscribers on another node", async () => {
  const server = keep(await NatsServer.start());
  const start = async (name: string) =>
    keep(await startSite(name, busAt(server), { telemetry: openTelemetry() }));
  const [a, b] = [await start("a"), await start("b")];
  b.topics.subscribe("news.*", (message) => own(String(message)));
  await untilJoined(a, b);
  a.topics.broadcast("news.*", "all");
  a.topics.directBroadcast(b.node.id, "news.*", "direct");
  await eventually(() => paths().length >= 6);
  const handler = "broadcast@a > process@b";
  expect(paths()).toEqual([
    "broadcast@a",
    "broadcast@a",
    handler,
    handler,
    `${handler} > all`,
    `${handler} > direct`,
  ]);
  const destinations = exporter
    .getFinishedSpans()
    .flatMap(({ attributes }) => attributes["messaging.destination.name"] ?? []);
  expect(destinations).toEqual(Array(4).fill("news.*"));
});
