import { expect, test } from "vitest";
import { type Bus, natsBus, startNode } from "../../../src/index.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

const GROUP = "a group with a name of some length";

test("a joining node's event loop stays responsive while it syncs with many peers", async () => {
  await using server = await NatsServer.start();
  const bus = natsBus({ servers: server.url });
  const holders = await Promise.all(Array.from({ length: 6 }, () => startNode({ cluster: "large", bus })));
  await using _ = {
    [Symbol.asyncDispose]: async () => void (await Promise.all(holders.map((node) => node.stop()))),
  };
  for (const node of holders)
    node.groups.join(
      GROUP,
      Array.from({ length: 5_000 }, () => node.spawn()),
    );
  await Promise.all(holders.map((node) => node.settled()));

  const bytesByTurn: number[] = [];
  let bytes = 0;
  const counting: Bus = {
    kind: bus.kind,
    connect: (options) =>
      bus.connect({
        ...options,
        onMessage(subject, data) {
          if (bytes === 0)
            setImmediate(() => {
              bytesByTurn.push(bytes);
              bytes = 0;
            });
          bytes += data.length;
          options.onMessage(subject, data);
        },
      }),
  };
  await using joiner = await startNode({ cluster: "large", bus: counting });
  expect(joiner.stats().frames.bytesReceived).toBeGreaterThan(1_300_000);
  expect(joiner.groups.count(GROUP)).toBe(30_000);
  // The limit allows for 2,000 entries, the rest of their frame, and one more socket read.
  expect(Math.max(...bytesByTurn)).toBeLessThan(300_000);
});
