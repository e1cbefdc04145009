import { expect, test } from "vitest";
import { defineObject, natsBus, startNode } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";

test("an object's backlog outlasts callMs and its sender's drain (guarantee D1)", async () => {
  await using nats = await NatsServer.start();
  const options = { cluster: "sends", bus: natsBus({ servers: nats.url }), limits: { callMs: 1_000 } };
  await using host = await startNode(options);
  const handled: number[] = [];
  let unblock = () => {};
  const blocked = new Promise<void>((resolve) => (unblock = resolve));
  const Log = defineObject("log", {
    state: () => 0,
    calls: { add: (_self, entry: number) => blocked.then(() => handled.push(entry)) },
  });
  host.host(Log);
  await using sender = await startNode(options);
  const entries = Array.from({ length: 100 }, (_, entry) => entry);
  for (const entry of entries) sender.send({ object: "log", key: "a" }, { call: "add", args: [entry] });
  await expect(sender.object(Log, "a").add(-1)).rejects.toMatchObject({ code: "TIMEOUT" });
  await sender.drain();
  unblock();
  await eventually(() => handled.length >= entries.length);
  expect(handled.slice(0, entries.length)).toEqual(entries);
});
