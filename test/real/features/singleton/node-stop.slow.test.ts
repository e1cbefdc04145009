import { expect, test } from "vitest";
import { natsBus, startNode } from "../../../../src/index.ts";
import { eventually } from "../../../support/eventually.ts";
import { NatsServer } from "../../../support/servers/nats-server.ts";

test("X3: stopping a node ends the jobs that are queued to start", async () => {
  await using nats = await NatsServer.start();
  await using node = await startNode({
    cluster: "node-stop",
    name: "a",
    bus: natsBus({ servers: nats.url }),
  });
  let starts = 0;
  const start = (): void => {
    starts += 1;
    // This uses up the time budget of a turn, so the other starts queue.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 30);
  };
  const jobs = Array.from({ length: 30 }, (_, index) => node.singleton(`job${index}`, start));
  await eventually(() => starts > 2);
  await node.stop();
  expect(starts).toBeLessThan(jobs.length);
  await Promise.all(jobs.map((job) => job.leave()));
});
