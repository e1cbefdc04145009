import { describe, expect, test } from "vitest";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import {
  CALL,
  type HostReply,
  NOT_OWNER,
  WATCHED,
  type WatchRequest,
} from "../../../../../src/features/objects/messages.ts";
import type { Pid } from "../../../../../src/kernel/ids.ts";
import { Value } from "../../../../../src/kernel/values/value.ts";
import { startCluster } from "../cluster.ts";

const Lamp = defineObject("lamp", {
  state: () => "off",
  calls: { turnOn: (self) => (self.state = "on"), end: (self) => self.end() },
  reads: { look: (state) => state },
});

const NO_ARGS = Value.encode([], { name: "messageBytes", bytes: 100 }, "value").bytes;

/** Starts an object on node a. Node b sends watch requests itself, because a watch would hide a lost reply by asking again. */
async function startLamp() {
  const { nodes, shells, store } = await startCluster("owner stops", "a", "b");
  const [a, b] = nodes;
  const host = a.host(Lamp, { store });
  const lamp = b.object(Lamp, "x");
  await shells.until(lamp.turnOn());
  const owner = a.groups.members("objects:lamp")[0]?.pid as Pid;
  const ask = (watch: WatchRequest) => {
    const request = [CALL, "x", "look", NO_ARGS, undefined, [], undefined, undefined, undefined, watch];
    return b.call(owner, request, { timeoutMs: 15_000 }) as Promise<HostReply>;
  };
  const first = await shells.until(ask(["first", undefined, 0]));
  if (first[0] !== WATCHED) throw new Error(`The first read got reply ${first[0]}.`);
  return { a, ask, host, lamp, shells, version: first[1] };
}

type Stage = Awaited<ReturnType<typeof startLamp>>;

describe.each<[string, (stage: Stage) => Promise<unknown>]>([
  ["the object ends", ({ lamp }) => lamp.end()],
  ["the node stops hosting the object type", ({ host }) => host.close()],
  ["the object's node drains", ({ a }) => a.drain()],
  ["a node learns that it no longer owns the object", ({ ask }) => ask(["newer", [0, 0, 99n], 0])],
])("when %s", (_label, stop) => {
  test.each<[string, (id: string, stage: Stage) => WatchRequest]>([
    ["a state change", (id, { version }) => [id, version, 10_000]],
    ["the store to confirm their value", (id) => [id, undefined, 0, true]],
  ])("watchers waiting for %s are redirected to the object's next owner", async (_what, request) => {
    const stage = await startLamp();
    const { ask, shells } = stage;
    const outcomes: unknown[] = [];
    for (const id of ["one", "two", "three"])
      ask(request(id, stage)).then(
        ([kind]) => outcomes.push(kind),
        (error: unknown) => outcomes.push(error),
      );
    await shells.run(50);
    expect(outcomes).toEqual([]);
    await shells.until(stop(stage));
    await shells.run(100);
    expect(outcomes).toEqual([NOT_OWNER, NOT_OWNER, NOT_OWNER]);
  });
});
