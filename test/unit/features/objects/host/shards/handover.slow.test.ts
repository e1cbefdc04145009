import { expect, test } from "vitest";
import { z } from "zod";
import { defineObject } from "../../../../../../src/features/objects/define.ts";
import { packState } from "../../../../../../src/features/objects/host/activation/record.ts";
import { HANDOVER, VALUE } from "../../../../../../src/features/objects/messages.ts";
import { shardOf } from "../../../../../../src/features/objects/shards.ts";
import type { AnyDefinition, Self } from "../../../../../../src/features/objects/types.ts";
import type { Pid } from "../../../../../../src/kernel/ids.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { Value } from "../../../../../../src/kernel/values/value.ts";
import type { NodeOptions } from "../../../../../../src/node/options.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";
import { scriptHost } from "../../caller/scripted-host.ts";

const defineThing = (parts: Partial<AnyDefinition> = {}) =>
  defineObject("thing", {
    state: (): unknown => "new",
    together: () => "all",
    ...parts,
    calls: {
      set(self: Self<unknown>, state: unknown, alarmMs?: number) {
        self.state = state;
        self.alarm(alarmMs);
      },
    },
    reads: { look: (state: unknown) => state },
  });

async function setUp(seed: string, limits: NodeOptions["limits"] = {}) {
  const shells = new Shells(seed);
  return { shells, a: await shells.start("a", { limits }), b: await shells.start("b", { limits }) };
}

test("a shard's states are handed over even if they do not fit in one message", async () => {
  const { a, b, shells } = await setUp("batches", { messageBytes: 8_192 });
  const Thing = defineThing();
  const host = a.host(Thing);
  const keys = [..."abcdefghij"];
  await shells.until(Promise.all(keys.map((key) => a.object(Thing, key).set(key.repeat(2_000)))));
  b.host(Thing);
  await shells.until(host.close());
  const states = await shells.until(Promise.all(keys.map((key) => b.object(Thing, key).look())));
  expect(states).toEqual(keys.map((key) => key.repeat(2_000)));
  expect(a.stats().objects).toMatchObject({ active: 0, bytes: 0, shards: 0, starts: 10, ends: 10 });
});

test("an alarm fires once after its object moves, without any further call", async () => {
  const { a, b, shells } = await setUp("alarm");
  const rung: unknown[] = [];
  const Thing = defineThing({ onAlarm: (self) => rung.push(self.state) });
  const host = a.host(Thing);
  await shells.until(a.object(Thing, "x").set("kept", 3_000));
  b.host(Thing);
  await shells.until(host.close());
  expect(rung).toEqual([]);
  await shells.run(4_000);
  expect(rung).toEqual(["kept"]);
});

test("a shard moves to a new node after 5 s, and onStop receives the reason", async () => {
  const { a, b, shells } = await setUp("rebalance");
  const reasons: string[] = [];
  const Thing = defineThing({ onStop: (_self, why) => reasons.push(why) });
  a.host(Thing);
  await shells.until(a.object(Thing, "x").set("kept"));
  const host = b.host(Thing, { deployment: 1 });
  await shells.run(4_900);
  expect(reasons).toEqual([]);
  await shells.run(500);
  expect([reasons, a.stats().objects.shards, b.stats().objects.shards]).toEqual([["moved"], 0, 1]);
  expect(await shells.until(a.object(Thing, "x").look())).toBe("kept");
  await shells.until(host[Symbol.asyncDispose]() as Promise<void>);
  expect(reasons).toEqual(["moved", "drained"]);
});

test("a shard handover that the receiving node does not confirm is reported", async () => {
  const { a, b, shells } = await setUp("lost");
  const Thing = defineThing();
  const host = a.host(Thing);
  await shells.until(a.object(Thing, "x").set("lost"));
  scriptHost(b);
  await shells.run(100);
  await shells.until(host.close());
  expect(shells.log.filter(({ message }) => message.includes("may not have reached"))).toMatchObject([
    { details: { object: "thing", objects: 1 } },
  ]);
});

test.each<[string, Partial<AnyDefinition>, string]>([
  ["returns nothing", { merge: () => undefined }, "merge() returned undefined"],
  [
    "returns a state that fails the schema",
    { merge: () => 1, schema: z.string() },
    "does not fit its schema",
  ],
])("an object keeps one of two conflicting states if merge() %s", async (_, parts, error) => {
  const { a, b, shells } = await setUp("merge");
  const Thing = defineThing(parts);
  shells.network.partition([["a"], ["b"]]);
  await shells.run(13_000);
  for (const node of [a, b]) {
    node.host(Thing);
    await shells.until(node.object(Thing, "x").set(node.name));
  }
  shells.network.heal();
  await shells.run(10_000);
  expect(await shells.until(a.object(Thing, "x").look())).toMatch(/^[ab]$/);
  expect(shells.log.filter(({ message }) => message.startsWith("merge of"))).toMatchObject([
    { details: { key: "x", error: expect.stringContaining(error) } },
  ]);
});

test("an object keeps its state if its shard returns while the object is stopping", async () => {
  const { a, b, shells } = await setUp("back");
  const Thing = defineThing({ onStop: () => pause(shells.clock, 2_000) });
  a.host(Thing);
  await shells.until(a.object(Thing, "x").set("kept"));
  b.host(Thing, { deployment: 1 });
  await shells.run(5_500);
  await shells.until(b.stop());
  await shells.run(3_000);
  expect(a.stats().objects.ends).toBe(1);
  expect(await shells.until(a.object(Thing, "x").look())).toBe("kept");
});

test("a node forwards object states that it receives for a shard owned by another node", async () => {
  const { a, b, shells } = await setUp("pass on");
  const Thing = defineThing();
  a.host(Thing);
  const [former] = a.groups.members("objects:thing");
  b.host(Thing, { deployment: 1 });
  await shells.run(100);
  const { bytes } = packState(
    Value.encode("kept", { name: "stateBytes", bytes: 99 }, "state").bytes,
    undefined,
  );
  const records = [["x", { version: 1, state: bytes }]];
  await shells.until(b.call(former?.pid as Pid, [HANDOVER, shardOf("thing", "all"), records]));
  await shells.run(100);
  expect(await shells.until(a.object(Thing, "x").look())).toBe("kept");
});

test("a handover is retried while the next hosting node is overloaded", async () => {
  const { a, b, shells } = await setUp("overloaded", { mailbox: 1 });
  const Thing = defineThing();
  const host = a.host(Thing);
  await shells.until(a.object(Thing, "x").set("kept"));
  const next = scriptHost(b, 1);
  for (const message of ["running", "queued"]) {
    b.send(next.process, [message]);
    await shells.run(100);
  }
  void host.close();
  await shells.run(1_000);
  for (let replies = 0; replies < 4; replies += 1) {
    next.reply([VALUE, undefined]);
    await shells.run(200);
  }
  expect(next.requests.filter(([kind]) => kind === HANDOVER)).toMatchObject([
    [HANDOVER, shardOf("thing", "all"), [["x", { version: 1 }]], false],
  ]);
});
