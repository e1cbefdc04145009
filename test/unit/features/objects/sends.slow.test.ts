import { expect, test } from "vitest";
import { type ClusterNode, defineObject, type ObjectStore } from "../../../../src/index.ts";
import { type SimulateOptions, type Simulation, simulate } from "../../../../src/testing.ts";

interface Setting {
  readonly strict?: boolean;
  readonly isTogether?: boolean;
  /** Undefined for no store. */
  readonly storeMs?: number;
  readonly startMs?: number;
  readonly handleMs?: number;
  readonly limits?: { readonly pendingCalls: number };
}

const range = (length: number) => Array.from({ length }, (_, index) => index);
const discardedBy = (node: ClusterNode) => node.stats().messages.undelivered;

function storeOf(sim: Simulation, ms: number): ObjectStore {
  return {
    claim: (...args) => sim.sleep(ms).then(() => sim.objects.claim(...args)),
    save: (...args) => sim.sleep(ms).then(() => sim.objects.save(...args)),
    due: (...args) => sim.objects.due(...args),
  };
}

function worldOf(
  sim: Simulation,
  { handleMs = 0, isTogether, startMs = 0, storeMs, strict = false }: Setting,
) {
  const [host, other, spare] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
  const handled: number[] = [];
  const Log = defineObject("log", {
    strict,
    ...(isTogether === true && { together: () => "all" }),
    state: () => 0,
    onStart: () => sim.sleep(startMs),
    calls: {
      async add(self, entry: number) {
        if (handleMs > 0) await sim.sleep(handleMs);
        self.state += 1;
        handled.push(entry);
      },
    },
  });
  const store = storeMs === undefined ? {} : { store: storeOf(sim, storeMs) };
  const hostOn = (node: ClusterNode, deployment = 0) => node.host(Log, { ...store, deployment });
  const send = (node: ClusterNode, entries: readonly number[], key = "audit"): void => {
    for (const entry of entries) node.send({ object: "log", key }, { call: "add", args: [entry] });
  };
  return { sim, host, other, spare, handled, Log, hostOn, send };
}
type World = ReturnType<typeof worldOf>;

/** Runs the workload with one host, and returns the warnings about lost messages. */
async function run(setting: Setting, workload: (world: World) => Promise<void>) {
  const warnings: object[] = [];
  const warn = (details: object, message: string) => {
    if (/one-way|dropped the messages|Bug/.test(message)) warnings.push({ ...details, message });
  };
  const options: SimulateOptions["options"] = {
    logger: { debug() {}, info() {}, warn, error: warn },
    limits: setting.limits ?? {},
  };
  await simulate({
    ...{ seeds: 1, options },
    async workload(sim) {
      const world = worldOf(sim, setting);
      world.hostOn(world.host);
      await sim.sleep(500);
      await workload(world);
    },
  });
  return warnings;
}

const SETTINGS: Record<string, Setting> = {
  "an idle object": { storeMs: 1 },
  "a slow object without a store": { handleMs: 1_500 },
  "a slow strict object": { handleMs: 1_500, storeMs: 1, strict: true },
  "an object with a slow onStart": { startMs: 12_000, storeMs: 1 },
  "an object with a slow store": { storeMs: 4_000 },
};

const flushAndStop = (node: ClusterNode) => node.flushed().then(() => node.stop());

async function replaceHost({ host, hostOn, spare }: World): Promise<void> {
  hostOn(spare);
  await spare.settled();
  await host.drain();
}

const EVENTS: [event: string, sender: "host" | "other", happen: (world: World) => unknown][] = [
  ["nothing happens", "other", () => undefined],
  ["the sender drains", "other", ({ other }) => other.drain()],
  ["the sender stops", "other", ({ other }) => flushAndStop(other)],
  ["a newer host joins", "host", ({ hostOn, spare }) => hostOn(spare, 1)],
  ["the host drains", "other", replaceHost],
  ["the sending host drains", "host", replaceHost],
  ["sender and host drain", "other", (world) => Promise.all([replaceHost(world), world.other.drain()])],
  [
    "the host drains after the sender",
    "other",
    (world) => world.other.drain().then(() => replaceHost(world)),
  ],
  ["the last host drains", "other", ({ host }) => host.drain()],
  ["the sending last host drains", "host", ({ host }) => host.drain()],
];

for (const [name, setting] of Object.entries(SETTINGS))
  test.each(EVENTS)(`${name} handles all sends in order if %s`, async (_, sender, happen) => {
    const warnings = await run(setting, async (world) => {
      world.send(world[sender], range(10));
      await happen(world);
      await world.sim.eventually(() => world.handled.length >= 10, { withinMs: 60_000 });
      // The last messages may need two saves.
      await world.sim.sleep(500 + 2 * (setting.storeMs ?? 0));
      expect(world.handled).toEqual(range(10));
    });
    expect(warnings).toEqual([]);
  });

test("a stopping sender resends what reached the wrong host", async () => {
  const warnings = await run({ isTogether: true }, async ({ handled, hostOn, other, send, sim, spare }) => {
    hostOn(spare);
    await spare.settled();
    for (const key of range(10)) send(other, [key], `${key}`);
    await flushAndStop(other);
    await sim.eventually(() => handled.length === 10);
  });
  expect(warnings).toEqual([]);
});

test("a sender's drain does not wait for the backlog, and the host reports what it then drops", async () => {
  const warnings = await run({ handleMs: 1_000 }, async ({ handled, host, other, send }) => {
    send(other, range(5));
    await other.drain();
    expect(handled).toEqual([]);
    await host.stop();
  });
  expect(warnings).toContainEqual(expect.objectContaining({ reason: "stopped", messages: 5 }));
});

test.each<[string, (world: World) => void, number]>([
  ["a crash", ({ host, sim }) => sim.kill(host), 0],
  ["a long split", ({ host, other, sim, spare }) => sim.partition([host], [other, spare]), 40_000],
  [
    "replies that a gap has lost",
    ({ host, other, sim }) => {
      sim.deafen(host, other);
      setTimeout(() => sim.disconnect(other), 100);
    },
    2_000,
  ],
])("sends are reported after %s, and do not block their shard", async (_, fault, forMs) => {
  const warnings = await run({}, async (world) => {
    const { hostOn, Log, other, send, sim, spare } = world;
    await other.object(Log, "audit").add(0);
    fault(world);
    send(other, range(3));
    await sim.sleep(forMs);
    sim.heal();
    await sim.eventually(() => discardedBy(other) === 3, { withinMs: 60_000 });
    hostOn(spare, 1);
    await sim.sleep(7_000);
    await other.object(Log, "audit").add(0);
  });
  expect(warnings[0]).toMatchObject({ object: "log", key: "audit" });
});

test("the warning about a send whose method throws has its stack", async () => {
  const warnings = await run({}, async ({ host, sim }) => {
    host.host(
      defineObject("card", { state: () => 0, calls: { pay: () => Promise.reject(new TypeError("no")) } }),
    );
    host.send({ object: "card", key: "a" }, { call: "pay" });
    await sim.sleep(1_000);
  });
  expect(warnings).toMatchObject([
    { error: expect.stringMatching(/: no$/), stack: expect.stringMatching(/^TypeError\n +at .*pay/) },
  ]);
});

test("a send to a type without a host is reported", async () => {
  const warnings = await run({}, async ({ other, sim }) => {
    other.send({ object: "unhosted", key: "a" }, { call: "add" });
    await sim.eventually(() => discardedBy(other) === 1);
  });
  expect(warnings).toMatchObject([{ object: "unhosted", reason: "timeout" }]);
});

test("unrelated calls succeed while sends overload an object twofold", async () => {
  const warnings = await run({ handleMs: 200, limits: { pendingCalls: 150 } }, async (world) => {
    const { handled, Log, other, send, sim } = world;
    for (const _ of range(60)) {
      send(other, range(10));
      await Promise.all([other.object(Log, "unrelated").add(-1), sim.sleep(1_000)]);
    }
    const accounted = () => handled.filter((entry) => entry >= 0).length + discardedBy(other);
    expect(600 - accounted()).toBeLessThan(150);
    await sim.eventually(() => accounted() >= 600, { withinMs: 60_000 });
  });
  expect(warnings.slice(0, 2)).toMatchObject([
    { message: expect.stringContaining("overloaded") },
    { reason: "limit" },
  ]);
});

test.each([1, 2])("objects that send to each other for ever let %i hosts drain", async (hosts) => {
  await run({}, async ({ sim }) => {
    const nodes = sim.nodes.slice(0, hosts);
    for (const node of nodes)
      for (const [name, object] of [
        ["ping", "pong"],
        ["pong", "ping"],
      ] as const) {
        const hit = () => sim.sleep(10).then(() => node.send({ object, key: "a" }, { call: "hit" }));
        node.host(defineObject(name, { state: () => 0, calls: { hit } }));
        node.send({ object, key: "a" }, { call: "hit" });
      }
    await sim.sleep(500);
    const beganAtMs = sim.nowMs;
    await Promise.all(nodes.map((node) => node.drain()));
    expect(sim.nowMs - beganAtMs).toBeLessThan(2_000);
  });
});

test("a last host finishes what its backlog sends to another type", async () => {
  const warnings = await run({ handleMs: 1_500 }, async ({ handled, host, send, sim }) => {
    const pass = (_: unknown, entry: number) => sim.sleep(1_200).then(() => send(host, [entry]));
    host.host(defineObject("relay", { state: () => 0, calls: { pass } }));
    for (const entry of range(10)) host.send({ object: "relay", key: "a" }, { call: "pass", args: [entry] });
    await host.drain();
    expect(handled).toEqual(range(10));
  });
  expect(warnings).toEqual([]);
});

test.each(["node", "self"])("a send keeps its place among calls through %s.object", async (through) => {
  await run({}, async ({ handled, Log, other, send, sim }) => {
    const Writer = defineObject("writer", {
      state: () => 0,
      calls: {
        async write(self) {
          self.state += 1;
          const log = through === "self" ? self.object(Log, "audit") : other.object(Log, "audit");
          const first = log.add(0);
          send(other, [1]);
          await Promise.all([first, other.object(Log, "audit").add(2), log.add(3)]);
        },
      },
    });
    other.host(Writer, { store: storeOf(sim, 100) });
    await other.object(Writer, "a").write();
    expect(handled).toEqual(range(4));
  });
});

test("D1: a last host that is closed finishes a backlog of a minute", async () => {
  const warnings = await run({ handleMs: 3_000 }, async ({ handled, host, hostOn, other, send, sim }) => {
    const last = hostOn(other);
    await host.drain();
    send(other, range(20));
    await sim.sleep(500);
    await last.close();
    expect(handled).toEqual(range(20));
  });
  expect(warnings).toEqual([]);
});

test("a host's messages to an address keep their place among its calls, if the type has `together`", async () => {
  await run({ isTogether: true }, async ({ handled, hostOn, Log, other, send, sim, spare }) => {
    for (const node of [other, spare]) hostOn(node);
    await sim.sleep(500);
    for (const index of range(10)) {
      const key = `${index}`;
      send(other, [3 * index], key);
      await Promise.all([
        other.call({ object: "log", key }, { call: "add", args: [3 * index + 1] }),
        other.object(Log, key).add(3 * index + 2),
      ]);
    }
    expect(handled).toEqual(range(30));
  });
});

test("the first sends to an object with `together` stay in order if they reach the wrong host", async () => {
  await run({}, async ({ handled, host, other, sim, spare }) => {
    const Seat = defineObject("seat", {
      together: (key) => `row ${key}`,
      state: () => 0,
      calls: { add: (_, entry: number) => void handled.push(entry) },
    });
    for (const node of [host, spare]) node.host(Seat);
    await sim.sleep(500);
    for (const key of range(10)) {
      for (const entry of range(3))
        other.send({ object: "seat", key: `${key}` }, { call: "add", args: [3 * key + entry] });
      await sim.eventually(() => handled.length === 3 * key + 3);
    }
    expect(handled).toEqual(range(30));
  });
});
