import { expect, test } from "vitest";
import { Fence } from "../../../../src/addons/nats/fence.ts";
import type { ServerRoundTrips } from "../../../../src/addons/nats/round-trips.ts";

test.each([
  ["delivers what came before a notice on its server", true, "first", ["delivered", "delivered", "dropped"]],
  ["drops everything after a notice from another server", false, "first", ["dropped", "dropped", "dropped"]],
  ["drops everything after a reconnect", true, "second", ["dropped", "dropped", "dropped"]],
])("a shut fence %s (guarantee B10)", (_, isBoundary, socketId, expected) => {
  const roundTrips = { socketId: "first", watch: () => () => false, heard() {} };
  const fates: string[] = [];
  const fence = new Fence(roundTrips as unknown as ServerRoundTrips, () => fates.push("dropped"));
  const receive = () => fence.add(() => fates.push("delivered"), 1);
  roundTrips.socketId = socketId;
  receive();
  fence.shut();
  receive();
  fence.retire(isBoundary);
  receive();
  fence.retire(true);
  expect(fates).toEqual(expected);
});
