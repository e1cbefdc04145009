import { expect, test } from "vitest";
import { Transfers } from "../../../../../src/features/objects/host/states/transfers.ts";
import { FULL, VALUE } from "../../../../../src/features/objects/messages.ts";
import { pack } from "../../../../../src/kernel/values/msgpack.ts";
import type { NodeCore } from "../../../../../src/node/core.ts";
import { VirtualClock } from "../../../../../src/testing/virtual-clock.ts";

const MIB = 1_048_576;
const ACCEPTED = [VALUE, undefined];
const NO_ROOM = [FULL, "transferBytes", 80 * MIB];

function setUp() {
  const clock = new VirtualClock();
  const cluster = { core: { clock, message: { bytes: 64 }, outbox: { maxBodyBytes: MIB } } };
  const transfers = new Transfers(cluster.core as unknown as NodeCore);
  const send = (id: string, offset: number, total?: number, chunk?: Uint8Array) =>
    transfers.receive({ id, offset, total, chunk } as never, async () => ({
      kind: "done",
      result: "x".repeat(100),
    }));
  return { begin: (id: string, total: number) => send(id, 0, total, Uint8Array.of(0)), clock, send };
}

test("a node buffers 80 MiB for concurrent state transfers, or 160 MiB for a single transfer", async () => {
  const { begin, clock } = setUp();
  expect(await begin("a", 160 * MIB + 1)).toEqual(NO_ROOM);
  expect(await begin("a", 160 * MIB)).toEqual(ACCEPTED);
  clock.advanceBy(10_000);
  expect(await begin("b", 80 * MIB - 2)).toEqual(ACCEPTED);
  expect([await begin("c", 3), await begin("c", 2)]).toEqual([NO_ROOM, ACCEPTED]);
});

test("an unfinished state transfer is dropped 10 s after its latest chunk", async () => {
  const { begin, clock, send } = setUp();
  await begin("a", 10);
  for (const [offset, pauseMs, reply] of [
    [1, 9_999, ACCEPTED],
    [2, 9_999, ACCEPTED],
    [3, 10_000, NO_ROOM],
  ] as const) {
    clock.advanceBy(pauseMs);
    expect(await send("a", offset, 10, Uint8Array.of(0))).toEqual(reply);
  }
});

test("a node buffers a chunked reply until its last chunk is read", async () => {
  const { begin, clock, send } = setUp();
  const request = Uint8Array.from(pack({ kind: "read", key: "k" }));
  await send("a", 0, request.length, request);
  expect(clock.pending).toBe(1);
  expect(await send("a", 64)).not.toEqual(NO_ROOM);
  expect([clock.pending, await send("a", 64)]).toEqual([0, NO_ROOM]);
  await begin("b", 80 * MIB);
  expect(await send("a", 0, request.length, request)).toEqual(NO_ROOM);
});
