import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { SimulatedObjects } from "../../../../src/testing/memory-objects.ts";
import { BusyClock } from "../../../support/clocks/busy-clock.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const COUNT = 100;
const all = (action: (index: number) => unknown) =>
  Promise.all(Array.from({ length: COUNT }, (_, index) => action(index)));

interface Fixture {
  readonly node: ClusterNode;
  readonly shells: Shells;
  /** Uses the CPU for 10 ms. */
  readonly work: () => undefined;
}

/** Hosts an object type with this definition, and returns a function that gets an object by key. */
function hosted({ node, shells }: Fixture, parts: object) {
  const type = defineObject("t", { state: () => ({ n: 0 }), calls: { touch: () => 1 }, ...parts });
  node.host(type, { store: new SimulatedObjects(shells.clock, new SeededRandom("budget")) });
  return (key: unknown) =>
    node.object(type, `${key}`) as unknown as Record<"touch" | "first", () => Promise<unknown>>;
}

const CASES: Record<string, (fixture: Fixture) => unknown> = {
  "calls queued at one object": (fixture) => {
    const of = hosted(fixture, {
      calls: { first: () => pause(fixture.shells.clock, 500), touch: fixture.work },
    });
    void of("x").first();
    return all(() => of("x").touch());
  },
  "reads that waited for an object to start": (fixture) => {
    const of = hosted(fixture, { calls: {}, reads: { touch: fixture.work } });
    return all(() => of("x").touch());
  },
  "alarms that are due together": (fixture) => {
    const touch = (self: { alarm(afterMs: number): void }) => self.alarm(2_000);
    const of = hosted(fixture, { calls: { touch }, onAlarm: fixture.work });
    return all((key) => of(key).touch());
  },
  "callbacks that run after an object's state is saved": (fixture) => {
    const touch = (self: { state: { n: number }; after(effect: () => void): void }) => {
      self.state.n += 1;
      self.after(fixture.work);
    };
    const of = hosted(fixture, { calls: { touch } });
    return all(() => of("x").touch());
  },
  "functions that create an object's initial state": (fixture) => {
    const of = hosted(fixture, { state: () => [fixture.work()] });
    return all((key) => of(key).touch());
  },
  "the onStart hooks of objects": (fixture) => {
    const of = hosted(fixture, { onStart: fixture.work });
    return all((key) => of(key).touch());
  },
  "the onStop hooks of objects": async (fixture) => {
    const of = hosted(fixture, { onStop: fixture.work, together: () => "one shard" });
    await all((key) => of(key).touch());
    await fixture.node.drain();
  },
  "a loop over a watcher's queued events": async ({ node, work }) => {
    const [watch, member] = [node.groups.watch(), node.spawn()];
    await all((index) => node.groups.join(`${index}`, member));
    for (let read = 0; read < COUNT; read += 1) await watch.next().then(work);
  },
  "the start functions of singletons": ({ node, work }) =>
    all((index) => node.singleton(`job ${index}`, work)),
  "the stop functions of singletons that leave": async ({ node, work }) => {
    const jobs = Array.from({ length: COUNT }, (_, index) => node.singleton(`job ${index}`, () => work));
    await all((index) => jobs[index]?.ready());
    await all((index) => jobs[index]?.leave());
  },
  "the abort listeners of singletons on a draining node": async ({ node, work }) => {
    await all((index) =>
      node.singleton(`job ${index}`, ({ signal }) => void signal.addEventListener("abort", work)).ready(),
    );
    await node.drain();
  },
  "the onNotice callbacks of processes on a draining node": async ({ node, work }) => {
    await all(() => node.spawn(undefined, { onNotice: work }));
    await node.drain();
  },
};

test.each(Object.entries(CASES))(
  "the scheduler yields to the event loop during slow callbacks: %s",
  async (_what, run) => {
    const shells = new Shells("time budget");
    const cpu = new BusyClock(shells.clock);
    const node = await shells.start("a", {}, cpu);
    let worked = 0;
    const work = (): undefined => {
      worked += 1;
      cpu.work(10);
    };
    await shells.until(Promise.resolve(run({ node, shells, work })));
    await shells.run(4_000);
    expect(worked).toBeGreaterThanOrEqual(COUNT);
    expect(cpu.longestTurnMs).toBeLessThan(250);
  },
);
