import { expect, test } from "vitest";
import { NoLeasesError, natsBus, startNode } from "../../../src/index.ts";
import { memoryLeases } from "../../../src/testing.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

test("a listing of strict names fits a small max_payload, and includes nodes without leases", async () => {
  await using nats = await NatsServer.start({ config: "max_payload: 4096" });
  const options = { cluster: "listing", bus: natsBus({ servers: nats.url }) };
  const leases = memoryLeases();
  await using asker = await startNode({ ...options, leases });
  await using holder = await startNode({ ...options, leases });
  await using plain = await startNode(options);
  const process = holder.spawn();
  await Promise.all(
    Array.from({ length: 300 }, (_, index) => holder.strictNames.register(`job:${index}`, process)),
  );
  expect(await asker.strictNames.list(undefined, { timeoutMs: 60_000 })).toMatchObject({
    holders: { size: 300 },
    unanswered: [],
  });
  await expect(plain.strictNames.list()).rejects.toThrow(NoLeasesError);
  expect(() => plain.monitor({ strictName: "job:0" })).toThrow(NoLeasesError);
});
