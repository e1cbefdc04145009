import { describe, expect, test } from "vitest";
import { defineObject, memoryObjects, type Self } from "../../../../../src/index.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const LIMIT = 400_000;
const PAGE = "x".repeat(10_000);
/** Memory of one object whose state holds PAGE, as a fraction of the limit. */
const ONE_OBJECT = 12_000 / LIMIT;
const BURST = 150;

async function start() {
  const shells = new Shells("memory stalls");
  const node = await shells.start("a", { limits: { objectBytes: LIMIT } });
  const seen = { peak: 0 };
  const measure = (): void => {
    seen.peak = Math.max(seen.peak, node.stats().objects.bytes / LIMIT);
  };
  return { measure, node, seen, shells, sleep: (ms: number) => pause(shells.clock, ms) };
}

describe.each(["onStart", "call", "onAlarm"])("%s handlers on a node at its limit for objects", (busyIn) => {
  test.each([
    ["one shared object of another type", { via: "self", type: "other", child: "shared", depth: 1 }],
    ["one shared object that calls a second one", { via: "self", type: "other", child: "shared", depth: 2 }],
    ["separate chains of another type's objects", { via: "node", type: "other", child: "own", depth: 2 }],
    ["separate chains of same-type objects", { via: "self", type: "same", child: "own", depth: 2 }],
    [
      "one shared same-type object through node.object()",
      { via: "node", type: "same", child: "shared", depth: 1 },
    ],
    [
      "one same-type object each through node.object()",
      { via: "node", type: "same", child: "own", depth: 1 },
    ],
    [
      "separate chains of same-type objects through node.object()",
      { via: "node", type: "same", child: "own", depth: 2 },
    ],
  ])("a burst of objects can call %s", async (_label, { child, depth, type, via }) => {
    const { measure, node, seen, shells, sleep } = await start();
    const finished = new Set<unknown>();
    /** The first character of a key is the object's depth in the call chain. */
    const callNext = async (self: Self<unknown>): Promise<void> => {
      const level = Number(`${self.key}`[0]);
      measure();
      if (level === depth) return;
      await sleep(10);
      const key = `${level + 1}${child === "own" ? self.key : ""}`;
      const Next = type === "same" ? Parent : Other;
      await (via === "self" ? self.object(Next, key) : node.object(Next, key)).work();
      if (level === 0) finished.add(self.key);
    };
    const define = (name: string) =>
      defineObject(name, {
        state: () => PAGE,
        onStart: (self): Promise<void> | undefined => (busyIn === "onStart" ? callNext(self) : undefined),
        onAlarm: (self): Promise<void> => callNext(self),
        calls: {
          work: (self): Promise<void> | undefined => (busyIn === "onStart" ? undefined : callNext(self)),
          arm: (self) => self.alarm(0),
        },
      });
    const [Parent, Other] = [define("parent"), define("other")];
    const store = memoryObjects();
    for (const hosted of [Parent, Other]) node.host(hosted, { store });
    await shells.run(100);
    const parents = Array.from({ length: BURST }, (_, index) => node.object(Parent, `0 ${index}`));
    await shells.until(Promise.all(parents.map((one) => (busyIn === "onAlarm" ? one.arm() : one.work()))));
    await shells.run(3_000);
    expect(finished.size).toBe(BURST);
    expect(seen.peak).toBeLessThan(1.5);
  });
});

test("objects whose states grow far beyond the memory limit can still call other objects", async () => {
  const { node, shells, sleep } = await start();
  const Index = defineObject("index", { state: () => PAGE, calls: { add: () => 1 } });
  const Doc = defineObject("doc", {
    state: () => ({ page: "" }),
    calls: {
      async write(self) {
        await sleep(10);
        self.state.page = PAGE;
        await self.save();
        await sleep(10);
        return self.object(Index, self.key).add();
      },
    },
  });
  const store = memoryObjects();
  for (const type of [Index, Doc]) node.host(type, { store });
  const calls = Array.from({ length: BURST }, (_, index) => node.object(Doc, `${index}`).write());
  expect(await shells.until(Promise.all(calls))).toHaveLength(BURST);
});

test.each([20, 400])(
  "a node exceeds its memory limit only slightly when a slow call arrives every %d ms",
  async (everyMs) => {
    const { measure, node, seen, shells, sleep } = await start();
    const Job = defineObject("job", { state: () => PAGE, calls: { run: () => sleep(100 * everyMs) } });
    node.host(Job, { store: memoryObjects() });
    const calls: Promise<unknown>[] = [];
    for (let index = 0; index < 150; index += 1) {
      calls.push(
        node
          .object(Job, `${index}`, { timeoutMs: 250 * everyMs })
          .run()
          .catch(measure),
      );
      await shells.run(everyMs);
      measure();
    }
    await shells.until(Promise.all(calls));
    expect(seen.peak).toBeGreaterThan(1);
    expect(seen.peak).toBeLessThan(1 + 1 / 12 + 2 * ONE_OBJECT);
  },
);
