import { expect, test } from "vitest";
import { type ClusterNode, defineObject } from "../../../../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../../../../src/testing.ts";
import { Shells } from "../../../../../support/clusters/shells.ts";

type Hosts = [first: ClusterNode, second: ClusterNode, third: ClusterNode];

const defineLog = (hasMerge = false) =>
  defineObject("log", {
    state: () => ({ entries: 0, text: "" }),
    calls: {
      add(self, bytes: number) {
        self.state.text ||= "abcdefg".repeat(bytes / 7);
        return ++self.state.entries;
      },
    },
    reads: { has: ({ text }, bytes: number) => text === "abcdefg".repeat(bytes / 7) },
    ...(hasMerge && { merge: () => ({ entries: -1, text: "" }) }),
  });

interface Move extends Omit<SimulateOptions, "workload"> {
  readonly objects: number;
  readonly bytes: number;
  readonly hasMerge?: boolean;
  /** Runs once the first node has all objects. */
  move(
    sim: Simulation,
    hosts: Hosts,
    host: (node: ClusterNode) => void,
    use: () => Promise<unknown>,
  ): Promise<unknown>;
}

async function countLost({ bytes, hasMerge, move, objects, ...options }: Move): Promise<number> {
  const Log = defineLog(hasMerge);
  let lost = Number.NaN;
  await simulate({
    ...{ seeds: 1, nodes: 4, delayMs: [1, 1], ...options },
    async workload(sim) {
      const hosts = sim.nodes.slice(0, 3) as Hosts;
      const logs = Array.from({ length: objects }, (_, key) =>
        (sim.nodes[3] as ClusterNode).object(Log, `${key}`),
      );
      let entries = 0;
      const use = (): Promise<number[]> => {
        entries += 1;
        return Promise.all(logs.map((log) => log.add(bytes)));
      };
      hosts[0].host(Log);
      await sim.sleep(100);
      await use();
      await move(sim, hosts, (node) => void node.host(Log), use);
      await sim.sleep(500);
      const isWhole = await Promise.all(logs.map((log) => log.has(bytes)));
      lost = (await use()).filter((count, index) => count !== entries || !isWhole[index]).length;
    },
  });
  return lost;
}

test.each([false, true])("large states move to a new host (merge: %s)", async (hasMerge) => {
  const move: Move["move"] = (sim, [, second], host) =>
    sim
      .sleep(0)
      .then(() => host(second))
      .then(() => sim.sleep(6_000));
  expect(await countLost({ objects: 8, bytes: 700_000, hasMerge, move })).toBe(0);
});

test("a drain hands over states that exceed limits.outboundBytes", async () => {
  const lost = await countLost({
    ...{ objects: 6, bytes: 2_100_000, bytesPerSecond: 1e7, options: { limits: { outboundBytes: 1e6 } } },
    async move(sim, [first, second], host) {
      host(second);
      await sim.sleep(100);
      await first.drain();
    },
  });
  expect(lost).toBe(0);
});

test("states and a singleton's handed may exceed the bus's max_payload", async () => {
  const shells = new Shells("payload");
  shells.network.maxPayload = 4_096;
  const [old, next] = [await shells.start("old"), await shells.start("next")];
  const Log = defineLog();
  const handed: unknown[] = [];
  for (const node of [old, next]) {
    node.host(Log, { deployment: node === old ? 1 : 0 });
    node.singleton("job", (role) => {
      handed.push(role.handed);
      return { stop: () => "x".repeat(70_000) };
    });
    await shells.run(500);
  }
  await shells.until(old.object(Log, "a").add(70_000));
  await shells.until(old.drain());
  await shells.run(500);
  expect(await shells.until(next.object(Log, "a").has(70_000))).toBe(true);
  expect(handed).toEqual([undefined, "x".repeat(70_000)]);
});

test.each([4.5, 5.5, 6.5, 7.5])(
  "a host that joins %d ms into a drain waits for the states",
  async (afterMs) => {
    const lost = await countLost({
      ...{ objects: 60, bytes: 7 },
      async move(sim, [first, second, third], host, use) {
        host(second);
        await sim.sleep(100);
        sim.clog(second, third, 50);
        const drained = first.drain();
        await sim.sleep(afterMs);
        host(third);
        await Promise.all([use(), drained]);
      },
    });
    expect(lost).toBe(0);
  },
);

test.each([
  [70_000, false],
  [70_000, true],
  [700_000, true],
])("states of %i bytes survive a drain of their receiver (merge: %s)", async (bytes, hasMerge) => {
  const lost = await countLost({
    ...{ objects: 4_200_000 / bytes, bytes, hasMerge, bytesPerSecond: 1e6 },
    async move(sim, [first, second, third], host) {
      host(second);
      host(third);
      await sim.sleep(100);
      await Promise.all([first.drain(), sim.sleep(300).then(() => second.drain())]);
    },
  });
  expect(lost).toBe(0);
});
