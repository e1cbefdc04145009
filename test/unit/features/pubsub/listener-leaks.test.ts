import { describe, expect, test, vi } from "vitest";
import { partsOf } from "../../../../src/api/running-node.ts";
import { type ClusterNode, createPresence, createPubSub, type Process } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Counts the exit callbacks that are still registered on a process. */
function exitCallbacksOf(node: ClusterNode, { pid }: Process): () => number {
  const process = partsOf(node).core.processes.find(pid);
  if (process === undefined) throw new Error("a process of this node");
  const [on, off] = [vi.spyOn(process, "onEnd"), vi.spyOn(process, "offEnd")];
  return () => {
    const kept = new Set(on.mock.calls.map(([run]) => run));
    for (const [run] of off.mock.calls) kept.delete(run);
    return kept.size;
  };
}

/** Counts the listeners that are still registered on a signal. */
function listenersOf(signal: AbortSignal): () => number {
  const [on, off] = [vi.spyOn(signal, "addEventListener"), vi.spyOn(signal, "removeEventListener")];
  return () => {
    const kept = new Set(on.mock.calls.map(([, listener]) => listener));
    for (const [, listener] of off.mock.calls) kept.delete(listener);
    return kept.size;
  };
}

async function setUp(seed: string) {
  const shells = new Shells(seed);
  const a = await shells.start("a");
  const topics = createPubSub(a);
  return { shells, a, topics, presence: createPresence(topics) };
}

describe("a long-lived process", () => {
  test("unsubscribing removes the subscription's exit callback from its process", async () => {
    const { a, topics } = await setUp("subscriptions");
    const process = a.spawn();
    const kept = exitCallbacksOf(a, process);
    const subscriptions = ["x", "x", "y"].map((topic) => topics.subscribe(topic, process));
    expect(kept()).toBe(3);
    for (const each of subscriptions) each.unsubscribe();
    expect(kept()).toBe(0);
  });

  test("untracking a process's last presence removes its exit callback", async () => {
    const { a, presence } = await setUp("presences");
    const process = a.spawn();
    const kept = exitCallbacksOf(a, process);
    for (let round = 0; round < 5; round += 1) {
      for (const topic of ["room", "hall"])
        for (const key of ["ann", "bob"]) presence.track(process, topic, key);
      expect(kept()).toBe(1);
      presence.untrack(process, "room");
      presence.untrack(process, "hall", "ann");
      expect(kept()).toBe(1);
      if (round % 2) presence.untrack(process, "hall", "bob");
      else presence.untrack(process);
      expect(kept()).toBe(0);
    }
  });
});

describe("a process that exits", () => {
  test("a process that exits leaves no subscriptions or presences on its node", async () => {
    const { shells, a, topics, presence } = await setUp("ends");
    const process = a.spawn();
    const controller = new AbortController();
    const listeners = listenersOf(controller.signal);
    for (const topic of ["x", "y"]) {
      topics.subscribe(topic, process, { signal: controller.signal });
      presence.track(process, topic, "ann");
    }
    expect(listeners()).toBe(1);
    process.exit();
    expect([listeners(), a.stats().subscriptions, a.groups.list()]).toEqual([0, 0, []]);
    await shells.run(20);
    const { machineDriver } = partsOf(a).core;
    const feed = vi.spyOn(machineDriver, "feed");
    // These calls would cause work if the node had kept any state for the process.
    presence.untrack(process);
    presence.untrack(process, "x");
    presence.untrack(process, "y", "ann");
    controller.abort();
    expect([feed.mock.calls.length, a.stats().bugs, a.stats().processes]).toEqual([0, 0, 0]);
  });
});

describe("a long-lived abort signal", () => {
  test("a subscription removes its abort listener however it ends", async () => {
    const { a, topics } = await setUp("signals");
    const { signal } = new AbortController();
    const listeners = listenersOf(signal);
    const process = a.spawn();
    const subscriptions = [
      topics.subscribe("x", () => 1, { signal }),
      topics.subscribe("x", process, { signal }),
      topics.subscribe("y", () => 1, { signal }),
    ];
    expect(listeners()).toBe(1);
    subscriptions[0]?.unsubscribe();
    subscriptions[2]?.[Symbol.dispose]();
    expect(listeners()).toBe(1);
    process.exit();
    expect(listeners()).toBe(0);
    expect(a.stats().subscriptions).toBe(0);
  });

  test("a closed presence watch removes its abort listener", async () => {
    const { a, presence } = await setUp("watch signals");
    const { signal } = new AbortController();
    const listeners = listenersOf(signal);
    const watches = [presence.watch("room", { signal }), presence.watch("hall", { signal })];
    expect(listeners()).toBe(1);
    for (const watch of watches) await watch.return?.();
    expect([listeners(), a.stats().watches]).toEqual([0, 0]);
  });
});
