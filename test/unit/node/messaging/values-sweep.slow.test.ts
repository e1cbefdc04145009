import { isDeepStrictEqual } from "node:util";
import { expect, test } from "vitest";
import { type ClusterNode, createPubSub, defineObject, defineService } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";
import { ROUTINGS } from "../../../support/routings.ts";
import { KINDS } from "../../sized-values.ts";

/**
 * The codec's own sweep has every kind at every length. Here, only the kinds that a route may treat specially have
 * several: those where a header or a path changes, and 35 and 58, which Rollcall 0.5.0 read as text.
 */
const SAMPLES = Object.entries(KINDS).flatMap(([kind, make]) => {
  const hasFastPath = ["ASCII text", "Buffer", "Uint8Array", "array of small numbers"].includes(kind);
  const lengths = hasFastPath ? [0, 31, 32, 35, 58, 255, 256, 513] : [32];
  if (kind === "Buffer") lengths.push(4_097, 65_535, 65_536);
  return lengths.map((length) => ({ key: `${kind} of ${length}`, value: make(length) as unknown }));
});

function expectUnchanged(arrived: readonly unknown[], route: string): void {
  const changed = SAMPLES.filter(({ value }, index) => !isDeepStrictEqual(arrived[index], value));
  expect(changed.map(({ key }) => `${route}: ${key}`)).toEqual([]);
}

const forAll = (act: (key: string, value: unknown) => unknown): Promise<unknown[]> =>
  Promise.all(SAMPLES.map(({ key, value }) => act(key, value)));

async function onTwoNodes(run: (a: ClusterNode, b: ClusterNode, sim: Simulation) => Promise<void>) {
  await simulate({
    seeds: 1,
    nodes: 2,
    options: { limits: { metadataBytes: 100_000 } },
    workload: (sim) => run(...(sim.nodes as [ClusterNode, ClusterNode]), sim),
  });
}

test("messages and answers of many lengths arrive unchanged", () =>
  onTwoNodes(async (a, b, sim) => {
    const arrived: unknown[] = [];
    const receive = (message: unknown) => void arrived.push(message);
    const { pid } = a.spawn(receive);
    const echo = a.spawn((message) => message).pid;
    a.groups.join("group", pid);
    for (const node of [a, b]) {
      const routes = new Map<string, (value: unknown) => unknown>([
        ["send", (value) => node.send(pid, value)],
        ["publish", (value) => node.groups.publish("group", value)],
      ]);
      for (const routing of ROUTINGS) {
        const topics = createPubSub(node, { name: routing, routing });
        if (node === a) topics.subscribe("topic", receive);
        routes.set(`broadcast by ${routing}`, (value) => topics.broadcast("topic", value));
      }
      await a.settled();
      for (const [route, send] of routes) {
        for (const { value } of SAMPLES) send(value);
        await sim.eventually(() => arrived.length === SAMPLES.length);
        expectUnchanged(arrived.splice(0), route);
      }
      expectUnchanged(await forAll((_, value) => node.call(echo, value)), "call");
    }
  }));

test("metadata of many lengths arrives unchanged, also in a snapshot", () =>
  onTwoNodes(async (a, b, sim) => {
    await forAll(async (key, meta) => {
      const holder = a.spawn(() => {});
      a.groups.join(key, holder, { meta });
      await a.names.register(key, holder, { meta });
      await a.strictNames.register(key, holder, { meta });
    });
    await a.settled();
    for (const node of [a, b, await sim.start("late")]) {
      expectUnchanged(await forAll((key) => node.names.whereis(key)?.meta), "name");
      expectUnchanged(await forAll((key) => node.groups.members(key)[0]?.meta), "member");
    }
    expectUnchanged(await forAll(async (key) => (await b.strictNames.lookup(key))?.meta), "strict name");
  }));

const Echo = defineService("echo", {
  calls: { echo: (_, value: unknown) => value },
  reads: { readMeta: ({ meta }) => (meta as { value?: unknown }).value },
  streams: {
    async *samples() {
      for (const { value } of SAMPLES) yield value;
    },
  },
});

test("a service's values of many lengths arrive unchanged", () =>
  onTwoNodes(async (a, b) => {
    a.serve(Echo);
    expectUnchanged(await forAll((_, value) => b.service(Echo).echo(value)), "call");
    expectUnchanged(await forAll((_, value) => b.service(Echo, { meta: { value } }).readMeta()), "meta");
    const items: unknown[] = [];
    for await (const item of b.service(Echo).samples()) items.push(item);
    expectUnchanged(items, "stream");
  }));

test("a singleton's handed values of many lengths arrive unchanged", () =>
  onTwoNodes(async (a, b, sim) => {
    const arrived = new Map<string, unknown>();
    await forAll((key, value) => a.singleton(key, () => ({ stop: () => value })).ready());
    await forAll((key) => b.singleton(key, ({ handed }) => void arrived.set(key, handed)));
    await b.settled();
    await a.drain();
    await sim.eventually(() => arrived.size === SAMPLES.length);
    expectUnchanged(await forAll((key) => arrived.get(key)), "handed");
  }));

const Box = defineObject("box", {
  state: (): unknown => null,
  calls: {
    put(self, value: unknown) {
      self.state = value;
      return value;
    },
    take: (self) => self.state,
  },
  reads: { content: (state) => state },
});

test.each(["with", "without"])("states of many lengths move unchanged %s a store", (mode) =>
  onTwoNodes(async (a, b, sim) => {
    const options = mode === "with" ? { store: sim.objects } : {};
    const put = (key: string, value: unknown) => b.object(Box, key, { id: "once" }).put(value);
    a.host(Box, options);
    expectUnchanged(await forAll(put), "answer");
    expectUnchanged(await forAll((key) => b.object(Box, key).content()), "read");
    b.host(Box, options);
    await b.settled();
    await a.drain();
    expectUnchanged(await forAll((key) => b.object(Box, key).take()), "moved state");
    expectUnchanged(await forAll(put), "remembered answer");
  }),
);
