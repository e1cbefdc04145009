import { expect, test } from "vitest";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  defineObject,
  type Key,
  type Limits,
  objectNamed,
} from "../../src/index.ts";
import { jetstreamLeases } from "../../src/jetstream.ts";
import { Value } from "../../src/kernel/values/value.ts";
import { parseOptions } from "../../src/node/options.ts";
import { redisLeases } from "../../src/redis.ts";
import { type Simulation, simulate } from "../../src/testing.ts";

interface Fixture {
  readonly sim: Simulation;
  readonly a: ClusterNode;
  readonly b: ClusterNode;
}

/** One documented limit: its label, its value, and a function that uses a given size and fails unless that fully works. */
type Row = readonly [
  what: string,
  limit: number,
  use: (size: number, fixture: Fixture) => unknown,
  limits?: Partial<Limits>,
];

const KIB = 1_024;
const MESSAGE = 512 * KIB;
const METADATA = 8 * KIB;

/** Returns a string of this many UTF-8 bytes, and about half as many characters. */
const text = (bytes: number): string => "é".repeat(bytes >> 1) + "x".repeat(bytes & 1);
const letters = (count: number): string => "x".repeat(count);
const nested = (depth: number): unknown => (depth === 0 ? 0 : [nested(depth - 1)]);

/** Returns a value whose encoding has this many bytes. */
function encodedIn<T = string>(bytes: number, wrap: (filler: string) => T = (filler) => filler as T): T {
  const unlimited = { name: "none", bytes: Number.POSITIVE_INFINITY };
  const excess = Value.encode(wrap(letters(bytes)), unlimited, "value").bytes.length - bytes;
  return wrap(letters(bytes - excess));
}

const typeNamed = (name: string) =>
  defineObject(name, {
    state: (): unknown => 0,
    calls: {
      set: (self, value: unknown) => {
        self.state = value;
      },
      fill: (self, bytes: number) => {
        self.state = encodedIn(bytes);
      },
      nest: (self, depth: number) => {
        self.state = nested(depth);
      },
      answer: (_self, bytes: number) => encodedIn(bytes),
    },
    reads: { length: (state) => String(state).length, text: (_state, bytes: number) => encodedIn(bytes) },
  });
const Box = typeNamed("box");

/** Saves a state on one node, and reads it after a move to the other. */
async function saveAndMove({ a, b, sim }: Fixture, type: typeof Box, key: Key, id?: string): Promise<void> {
  const first = a.host(type, { store: sim.objects });
  await b.object(type, key, { id }).set("saved");
  b.host(type, { store: sim.objects });
  await first.close();
  expect(await a.call({ object: type.name, key }, { call: "length", id })).toBe(5);
}

async function register({ a, b }: Fixture, name: string, meta?: unknown): Promise<void> {
  await b.names.register(name, a.spawn(() => "here").pid, { meta });
  expect([b.names.whereis(name)?.meta, await b.call({ name }, "?")]).toEqual([meta, "here"]);
}

async function registerStrictly({ a, b }: Fixture, name: string, meta?: unknown, scope = "default") {
  const [here, there] = [await a.scope(scope), await b.scope(scope)];
  await here.strictNames.register(
    name,
    a.spawn(() => "here"),
    { meta, wait: true },
  );
  expect((await there.strictNames.lookup(name))?.meta).toEqual(meta);
  expect(await b.call({ strictName: name, scope }, "?")).toBe("here");
}

async function publish(
  { a, b, sim }: Fixture,
  group: string,
  message: unknown,
  meta?: unknown,
): Promise<void> {
  const received: unknown[] = [];
  a.groups.join(
    group,
    a.spawn((each) => void received.push(each)),
    { meta },
  );
  await a.settled();
  b.groups.publish(group, message);
  await sim.sleep(1_000);
  expect([received, b.groups.members(group)[0]?.meta]).toEqual([[message], meta]);
}

async function broadcast(
  { a, b, sim }: Fixture,
  name: string,
  topic: string,
  message: unknown,
): Promise<void> {
  const received: unknown[] = [];
  createPubSub(a, { name }).subscribe(topic, (each) => void received.push(each));
  await a.settled();
  createPubSub(b, { name }).broadcastFrom(b.spawn(), topic, message);
  await sim.sleep(1_000);
  expect(received).toEqual([message]);
}

async function track({ a, b }: Fixture, topic: string, key: string): Promise<void> {
  const name = letters(64);
  createPresence(createPubSub(a, { name })).track(a.spawn(), topic, key);
  await a.settled();
  expect(Object.keys(createPresence(createPubSub(b, { name })).list(topic))).toEqual([key]);
}

async function handOver({ a, b, sim }: Fixture, name: string, result: string, strict = false): Promise<void> {
  const handed: unknown[] = [];
  const run = (node: ClusterNode) =>
    node.singleton<string>(
      name,
      (role) => {
        handed.push(role.handed);
        return { stop: () => result };
      },
      { strict },
    );
  const first = run(a);
  await sim.eventually(() => first.runsHere);
  const second = run(b);
  await sim.sleep(1_000);
  await first.leave();
  await sim.eventually(() => second.runsHere);
  expect(handed[1]?.toString().length).toBe(result.length);
}

const times = (count: number, action: (index: number) => unknown) =>
  Promise.all(Array.from({ length: count }, (_, index) => action(index)));
const never = (): Promise<never> => new Promise(() => undefined);
/** Resolves if the calls are still pending after a second. */
const stillWaiting = ({ sim }: Fixture, calls: Promise<unknown>) => Promise.race([calls, sim.sleep(1_000)]);

const ROWS: readonly Row[] = [
  ["byte size of a cluster name", 512, (size) => parseOptions({ cluster: text(size) })],
  ["length of a node name", 128, (size, { sim }) => sim.start(letters(size))],
  ["byte size of a registered name", 512, (size, fixture) => register(fixture, text(size))],
  [
    "byte size of a lease-backed name",
    512,
    (size, fixture) => registerStrictly(fixture, text(size), undefined, text(512)),
  ],
  [
    "byte size of a namespace's name",
    512,
    (size, fixture) => registerStrictly(fixture, "x", undefined, text(size)),
  ],
  ["byte size of a process group's name", 512, (size, fixture) => publish(fixture, text(size), "hello")],
  ["byte size of a singleton's name", 512, (size, fixture) => handOver(fixture, text(size), "x")],
  [
    "byte size of a lease-backed singleton's name",
    512,
    (size, fixture) => handOver(fixture, text(size), "x", true),
  ],
  [
    "length of a pub-sub instance's name",
    64,
    (size, fixture) => broadcast(fixture, letters(size), text(400), "hello"),
  ],
  [
    "byte size of a pub-sub topic",
    400,
    (size, fixture) => broadcast(fixture, letters(64), text(size), "hello"),
  ],
  ["byte size of a presence topic", 400, (size, fixture) => track(fixture, text(size), "x")],
  ["byte size of a presence key", 512, (size, fixture) => track(fixture, "x", text(size))],
  [
    "byte size of an object type's name",
    200,
    (size, fixture) => saveAndMove(fixture, typeNamed(text(size)), text(512)),
  ],
  ["byte size of a type name given to objectNamed()", 200, (size) => objectNamed(text(size))],
  ["byte size of an object key", 512, (size, fixture) => saveAndMove(fixture, Box, text(size))],
  [
    "byte size of an object key that starts like JSON",
    512,
    (size, fixture) => saveAndMove(fixture, Box, `[${text(size - 1)}`),
  ],
  [
    "byte size of an object key given as an array",
    512,
    (size, fixture) => saveAndMove(fixture, Box, ["a", "", text(size - 1)]),
  ],
  [
    "byte size of an object key after JSON escaping",
    1_024,
    (size, fixture) => saveAndMove(fixture, Box, "\n".repeat(size - 514) + letters(1_026 - size)),
  ],
  [
    "number of elements in an object's array key",
    512,
    (size, { a }) =>
      a.object(
        Box,
        Array.from({ length: size }, () => ""),
      ),
  ],
  ["byte size of an object call's id", 512, (size, fixture) => saveAndMove(fixture, Box, "x", text(size))],
  [
    "byte size of a name's metadata",
    METADATA,
    (size, fixture) => register(fixture, text(512), encodedIn(size)),
  ],
  [
    "byte size of a lease-backed name's metadata",
    METADATA,
    (size, fixture) => registerStrictly(fixture, "x", encodedIn(size)),
  ],
  [
    "byte size of a group member's metadata",
    METADATA,
    (size, fixture) => publish(fixture, "x", "hello", encodedIn(size)),
  ],
  [
    "byte size of a published message",
    MESSAGE,
    (size, fixture) => publish(fixture, text(512), encodedIn(size)),
  ],
  [
    "byte size of a broadcast message",
    MESSAGE,
    (size, fixture) => broadcast(fixture, "x", text(400), encodedIn(size)),
  ],
  [
    "byte size of a request to a process",
    MESSAGE,
    (size, { a, b }) => b.call(a.spawn(() => 1).pid, encodedIn(size)),
  ],
  [
    "byte size of a process's reply",
    MESSAGE,
    (size, { a, b }) => b.call(a.spawn(() => encodedIn(size)).pid, "?"),
  ],
  [
    "byte size of the arguments of an object call",
    MESSAGE,
    (size, { a, b }) => {
      a.host(Box);
      return b.object(Box, text(512), { id: text(512) }).set(...encodedIn<[string]>(size, (each) => [each]));
    },
  ],
  [
    "byte size of an object's reply",
    MESSAGE,
    (size, { a, b }) => {
      a.host(Box);
      return b.object(Box, "x").answer(size);
    },
  ],
  [
    "byte size of the result of an object's read method",
    MESSAGE,
    (size, { a, b }) => {
      a.host(Box);
      return b.object(Box, "x").text(size);
    },
  ],
  [
    "byte size of the state that a singleton hands over",
    64 * KIB * KIB,
    (size, fixture) => handOver(fixture, "x", encodedIn(size)),
  ],
  [
    "byte size of an object's state",
    16 * KIB * KIB,
    async (size, { a, b, sim }) => {
      const first = a.host(Box, { store: sim.objects });
      await b.object(Box, "x").fill(size);
      b.host(Box, { store: sim.objects });
      await first.close();
      expect(await a.object(Box, "x").length()).toBe(size - 5);
    },
  ],
  ["nesting depth of a message", 200, (size, fixture) => publish(fixture, "x", nested(size), nested(200))],
  [
    "nesting depth of an object's state",
    200,
    (size, { a }) => {
      a.host(Box);
      return a.object(Box, "x").nest(size);
    },
  ],
  [
    "timeout in milliseconds",
    2 ** 31 - 1,
    (size, { a }) =>
      a.call(
        a.spawn(() => 1),
        "?",
        { timeoutMs: size },
      ),
  ],
  ["length of a Redis namespace", 64, (size) => redisLeases("localhost", { namespace: letters(size) })],
  ["Redis lease TTL in milliseconds", 600_000, (size) => redisLeases("localhost", { ttlMs: size })],
  ["length of a JetStream bucket name", 64, (size) => jetstreamLeases({ bucket: letters(size) })],
  ["JetStream lease TTL in milliseconds", 600_000, (size) => jetstreamLeases({ ttlMs: size })],
  ["number of open namespaces", 256, (size, { a }) => times(size - 1, (index) => a.scope(`scope ${index}`))],
  ["number of processes on a node", 3, (size, { a }) => times(size, () => a.spawn()), { processes: 3 }],
  [
    "number of names registered by a node",
    3,
    (size, { a }) => times(size, (index) => a.names.register(`${index}`, a.spawn())),
    { namesPerNode: 3 },
  ],
  [
    "number of held leases",
    3,
    (size, { a }) => times(size, (index) => a.strictNames.register(`${index}`, a.spawn())),
    { leases: 3 },
  ],
  [
    "number of requests waiting for a lease",
    3,
    async (size, fixture) => {
      const { a, b } = fixture;
      await a.strictNames.register("x", a.spawn(), { wait: true });
      await stillWaiting(
        fixture,
        times(size, () => b.strictNames.register("x", b.spawn(), { wait: true })),
      );
    },
    { leaseWaiters: 3 },
  ],
  [
    "number of process monitors",
    3,
    (size, { a }) => times(size, () => a.monitor(a.spawn())),
    { monitors: 3 },
  ],
  ["number of change watchers", 3, (size, { a }) => times(size, () => a.names.watch()), { watches: 3 }],
  [
    "number of pub-sub subscriptions",
    3,
    (size, { a }) => times(size, () => createPubSub(a).subscribe("x", () => {})),
    { subscriptions: 3 },
  ],
  [
    "number of unanswered calls",
    3,
    (size, fixture) =>
      stillWaiting(
        fixture,
        times(size, () => fixture.b.call(fixture.a.spawn(never).pid, "?")),
      ),
    { pendingCalls: 3 },
  ],
  [
    "number of pending requests",
    3,
    (size, fixture) =>
      stillWaiting(
        fixture,
        times(size, () => fixture.a.names.waitFor("x")),
      ),
    { pendingRequests: 3 },
  ],
  [
    "number of messages in a mailbox",
    3,
    async (size, fixture) => {
      const busy = fixture.a.spawn(never);
      fixture.a.send(busy, "first");
      await fixture.sim.sleep(100);
      await stillWaiting(
        fixture,
        times(size, () => fixture.b.call(busy.pid, "?")),
      );
    },
    { mailbox: 3 },
  ],
  [
    "number of active objects on a node",
    3,
    (size, { a, b }) => {
      a.host(Box, { maxObjects: 3 });
      return times(size, (index) => b.object(Box, `${index}`).set(1));
    },
  ],
];

/** Returns "accepted", or else the messages of the error, its causes and all warnings. */
async function outcomeOf([, , use, limits]: Row, size: number): Promise<string> {
  const messages: string[] = [];
  const recordError = (error: unknown): void => {
    for (let each = error; each instanceof Error; each = each.cause) messages.push(each.message);
  };
  const warn = (details: { error?: unknown }, message: string): void => {
    messages.push(message);
    recordError(details.error);
  };
  await simulate({
    seeds: 1,
    nodes: 2,
    options: { limits, logger: { debug() {}, info() {}, warn, error: warn } },
    async workload(sim) {
      const [a, b] = sim.nodes;
      if (a === undefined || b === undefined) throw new Error("two nodes were asked for");
      await (async () => use(size, { sim, a, b }))().catch(recordError);
    },
  });
  return messages.length === 0 ? "accepted" : messages.join("\n");
}

test.each(ROWS.map((row) => [row[0], row[1], row] as const))(
  "the limit on the %s is enforced at exactly %d",
  async (_what, limit, row) => {
    expect(await outcomeOf(row, limit)).toBe("accepted");
    const number = limit === 16 * KIB * KIB ? "16 MiB" : limit;
    expect(await outcomeOf(row, limit + 1)).toMatch(new RegExp(`\\b(?:most|to|is|over) ${number}\\b`));
  },
);

test("an in-memory object whose state has the maximum size can move between nodes", async () => {
  const move: Row[2] = async (size, { a, b }) => {
    const first = a.host(Box);
    await b.object(Box, text(512)).fill(size);
    b.host(Box);
    await first.close();
    expect(await a.object(Box, text(512)).length()).toBe(size - 5);
  };
  expect(await outcomeOf(["an object state", MESSAGE, move], MESSAGE)).toBe("accepted");
});

test("callMs is the default timeout of a call to an object", async () => {
  await simulate({
    ...{ seeds: 1, nodes: 1, options: { limits: { callMs: 700 } } },
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const Slow = defineObject("slow", { state: () => 0, calls: { wait: () => sim.sleep(1_000) } });
      node.host(Slow);
      await expect(node.object(Slow, "a").wait()).rejects.toMatchObject({ code: "TIMEOUT", timeoutMs: 700 });
    },
  });
});
