import { expect, test } from "vitest";
import { eventually } from "../../../support/eventually.ts";
import { ownedPerTest } from "../../../support/per-test.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";
import { busAt, range, startSite, untilJoined } from "./sites.ts";

const keep = ownedPerTest();

test("a fast listener with a small mailbox gets all frames of a socket read", async () => {
  const bus = busAt(keep(await NatsServer.start()));
  const [a, b] = [keep(await startSite("a", bus)), keep(await startSite("b", bus))];
  const received: unknown[] = [];
  b.topics.subscribe("small", (message) => void received.push(message), { mailbox: 1 });
  const others = b.listen("other");
  await untilJoined(a, b);
  // Alternating topics puts each message into a frame of its own.
  for (const index of range(20)) for (const topic of ["small", "other"]) a.topics.broadcast(topic, index);
  await eventually(() => others.length === 20);
  expect(received).toEqual(range(20));
});
