import { describe, expect, onTestFinished, test, vi } from "vitest";
import { createChannels } from "../../../../src/channels.ts";
import { type ClusterNode, defineObject, defineService } from "../../../../src/index.ts";
import { ProcessTable } from "../../../../src/runtime/processes/process-table.ts";
import type { Simulation } from "../../../../src/testing.ts";
import {
  hang,
  logOfRun,
  onNodes,
  secondsOfDrain,
  stopwatch,
  WORK,
  WORK_KINDS,
  type WorkKind,
} from "../../../support/drains.ts";

const calls = { save: () => "saved" };
const Plain = defineObject("plain", { state: () => 0, calls });
const Hooked = defineObject("hooked", { state: () => 0, calls, onStop() {} });
const Archive = defineService("archive", { calls });

type Kind = WorkKind | "queued sends";
const KINDS: Kind[] = [...WORK_KINDS, "queued sends"];

/** Repeats the step as work of that kind, for longer than any drain here, or until it fails. */
function repeatAs(kind: Kind, node: ClusterNode, step: () => Promise<void>): void {
  if (kind === "queued sends") {
    node.host(defineObject("queue", { state: () => 0, calls: { step: () => step() } }));
    for (let sent = 0; sent < 200; sent += 1) node.send({ object: "queue", key: "key" }, { call: "step" });
  } else {
    WORK[kind](node, async () => {
      for (;;) await step();
    });
  }
}

/** The first node runs endless work, the last hosts the type, and all drain. Resolves with the second of the work's last save. */
async function lastServedSecond(
  kind: Kind,
  type: typeof Plain,
  deadlineMs: number,
  prepare: (nodes: readonly [ClusterNode, ClusterNode, ...ClusterNode[]]) => unknown = () => {},
  nodes: 1 | 2 = 1,
): Promise<number | undefined> {
  let second: number | undefined;
  await onNodes(nodes, async (all, sim) => {
    const [node] = all;
    let seconds: (() => number) | undefined;
    sim.nodes.at(-1)?.host(type);
    prepare(all);
    await sim.sleep(2_000);
    repeatAs(kind, node, async () => {
      await sim.sleep(300);
      await node.object(type, "ann").save();
      second = seconds?.();
    });
    await sim.sleep(500);
    seconds = stopwatch(sim);
    await secondsOfDrain(sim, all, { deadlineMs });
  });
  return second;
}

describe("how long work has the objects of a last host", () => {
  test.each(KINDS)(
    "%s: until the reserve, or with an onStop until 20 s before the deadline",
    async (kind) => {
      // An object's aborted method gets a part of the reserve too.
      expect(await lastServedSecond(kind, Plain, 35_000)).toBeOneOf([33, 34]);
      expect(await lastServedSecond(kind, Hooked, 35_000)).toBe(15);
    },
  );

  test.each([
    [30_000, 10],
    [22_000, 10],
    [14_000, 7],
    [8_000, 4],
  ])("with an onStop, a drain of %i ms gives work %i s", async (deadlineMs, second) => {
    expect(await lastServedSecond("handler", Hooked, deadlineMs)).toBe(second);
  });

  test.each([
    ["until the reserve", Plain, 33],
    ["until its onStop needs the time", Hooked, 15],
  ])("a last host serves the work of another draining host %s", async (_when, type, second) => {
    const Other = defineObject("other", { state: () => 0, calls });
    expect(await lastServedSecond("handler", type, 35_000, ([node]) => node.host(Other), 2)).toBe(second);
  });

  test("the onStop of another type on the node counts too", async () => {
    expect(await lastServedSecond("handler", Plain, 35_000, ([node]) => node.host(Hooked))).toBe(15);
  });

  test("a channel's history costs work no time", async () => {
    const addHistory = ([node]: readonly [ClusterNode, ...ClusterNode[]]) =>
      createChannels(node, { connect: () => ({ id: "ann" }) }).channel("chat", {
        history: true,
        join: () => true,
      });
    expect(await lastServedSecond("stream's source", Plain, 35_000, addHistory)).toBe(33);
  });
});

/** Gives the node an object, a service and a singleton. The returned function uses all three. */
async function provideAll(node: ClusterNode, sim: Simulation): Promise<() => Promise<unknown[]>> {
  node.host(Hooked);
  node.serve(Archive);
  node.singleton("index", () => ({ handle: () => "saved" }));
  await sim.sleep(2_000);
  return () =>
    Promise.all([
      node.object(Hooked, "ann").save(),
      node.service(Archive).save(),
      node.call({ name: "index" }, "save"),
    ]);
}

test.each(WORK_KINDS)(
  "%s can use the only node's objects, services and singletons, and the drain ends with it",
  async (kind) => {
    const log = await logOfRun(1, async ([node], sim) => {
      const useAll = await provideAll(node, sim);
      let answers: unknown;
      WORK[kind](node, async () => {
        await sim.sleep(3_000);
        answers = await useAll();
      });
      await sim.sleep(100);
      expect(await secondsOfDrain(sim, [node])).toBe(3);
      expect(answers).toEqual(["saved", "saved", "saved"]);
    });
    expect(log.filter(({ level, phase }) => level !== "info" || phase !== undefined)).toEqual([]);
  },
);

test.each([
  ["node.object", 1],
  ["node.object", 2],
  ["a service", 1],
  ["a service", 2],
] as const)("a method that has begun reaches objects through %s (%i nodes)", (way, nodes) =>
  onNodes(nodes, async (all, sim) => {
    const [node] = all;
    const save = () => node.object(Hooked, "ann").save();
    const Relay = defineService("relay", { calls: { save } });
    const Report = defineObject("report", {
      state: () => 0,
      calls: {
        async build() {
          await sim.sleep(7_000);
          return way === "node.object" ? save() : node.service(Relay).save();
        },
      },
    });
    node.host(Report);
    node.serve(Relay);
    sim.nodes.at(-1)?.host(Hooked);
    await sim.sleep(2_000);
    const built = node.object(Report, "key", { timeoutMs: 30_000 }).build();
    await sim.sleep(100);
    expect(await Promise.all([built, secondsOfDrain(sim, all)])).toEqual(["saved", 7]);
  }),
);

test.each([
  [30_000, 9_000],
  [60_000, 9_000],
  [12_000, 4_000],
])("beside endless work of every kind, a drain of %i ms runs an onStop of %i ms", (deadlineMs, stopMs) =>
  onNodes(1, async ([node], sim) => {
    const stopped = vi.fn();
    const Room = defineObject("room", {
      state: () => 0,
      calls,
      onStop: () => sim.sleep(stopMs).then(stopped),
    });
    node.host(Room);
    await node.object(Room, "lobby").save();
    for (const kind of WORK_KINDS) WORK[kind](node, hang);
    await sim.sleep(500);
    await node.drain({ deadlineMs });
    expect(stopped).toHaveBeenCalledOnce();
  }),
);

test("a drain does not search all processes at each poll while the same work runs", async () => {
  const search = vi.spyOn(ProcessTable.prototype, "hasBusyHandler", "get");
  onTestFinished(() => search.mockRestore());
  await onNodes(1, async ([node], sim) => {
    node.host(Plain);
    WORK.withLock(node, () => sim.sleep(10_000));
    expect(await secondsOfDrain(sim, [node])).toBe(10);
  });
  expect(search.mock.calls.length).toBeLessThan(50);
});
