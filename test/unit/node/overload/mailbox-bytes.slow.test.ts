import { expect, test } from "vitest";
import { createPubSub, defineObject, type Limits, memoryObjects } from "../../../../src/index.ts";
import { deferred } from "../../../../src/runtime/waiting/waits.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { failureOf } from "../../features/objects/cluster.ts";

const KB_10 = "x".repeat(10_000);
const never = (): Promise<never> => new Promise(() => undefined);

async function setUp(limits: Partial<Limits>) {
  const shells = new Shells("mailbox bytes");
  return { shells, a: await shells.start("a", { limits }), b: await shells.start("b", { limits }) };
}

test("a mailbox drops messages beyond its byte limit, and reports them as missed", async () => {
  const { a, b, shells } = await setUp({ mailboxBytes: 55_000 });
  const [open, missed] = [deferred<void>(), [] as number[]];
  const { pid } = a.spawn((_message, context) => {
    missed.push(context.missed);
    return open.promise;
  });
  b.send(pid, "first");
  await shells.run(100);
  for (let sent = 0; sent < 20; sent += 1) b.send(pid, KB_10);
  const refusal = await shells.until(failureOf(b.call(pid, KB_10)));
  expect(refusal).toMatchObject({ limit: "mailboxBytes", allowed: 55_000, outcome: "none" });
  expect(a.stats()).toMatchObject({ mailboxes: 5, messages: { mailboxFull: 16 } });
  open.resolve();
  await shells.until(b.call(pid, "last"));
  expect([missed, a.stats().inboundBytes]).toEqual([[0, 0, 0, 0, 0, 0, 16], 0]);
});

test("a queued message's memory use is measured by its decoded size, not its size on the wire", async () => {
  const { a } = await setUp({});
  a.send(
    a.spawn(never),
    Array.from({ length: 10_000 }, () => ({})),
  );
  expect(a.stats().inboundBytes).toBeGreaterThan(600_000);
});

test("slow processes cannot use up the node's inbound byte limit and starve a fast process", async () => {
  const { a, b, shells } = await setUp({ inboundBytes: 1_000_000 });
  const slow = Array.from({ length: 10 }, (_, index) =>
    a.spawn(never, { concurrency: 1 + 1_000 * (index % 2) }),
  );
  for (let sent = 0; sent < 500; sent += 1) b.send(slow[sent % 10]?.pid as never, KB_10);
  const refusal = await shells.until(failureOf(b.call(slow[0]?.pid as never, KB_10)));
  expect(refusal).toMatchObject({ limit: "inboundBytes", allowed: 1_000_000 });
  expect(a.stats().inboundBytes).toBeLessThan(1_000_000);
  expect(await shells.until(b.call(a.spawn(() => "fine").pid, KB_10))).toBe("fine");
  for (const process of slow) process.exit();
  expect(a.stats().inboundBytes).toBe(0);
});

test("an idle process answers from a bounded reserve when stalled ones have filled inboundBytes", async () => {
  const { a, b, shells } = await setUp({ inboundBytes: 1_000_000 });
  const stalled = Array.from({ length: 200 }, () => a.spawn(never));
  for (const { pid } of stalled) for (let sent = 0; sent < 10; sent += 1) b.send(pid, KB_10);
  await shells.run(1_000);
  const { inboundBytes } = a.stats();
  expect(inboundBytes).toBeGreaterThan(1_000_000);
  expect(inboundBytes).toBeLessThan(1_080_000);
  const { pid } = a.spawn(() => "fine");
  for (let call = 0; call < 100; call += 1) expect(await shells.until(b.call(pid, "?"))).toBe("fine");
  for (const process of stalled) process.exit();
});

test.each([
  ["text", KB_10],
  ["bytes", new Uint8Array(10_000)],
  ["a Map", new Map([[1, KB_10]])],
])(
  "a broadcast counts once against the byte limit, not once per subscriber (payload: %s)",
  async (_what, message) => {
    const { a, b, shells } = await setUp({ inboundBytes: 100_000 });
    const received: unknown[] = [];
    for (let count = 0; count < 200; count += 1)
      createPubSub(a).subscribe("t", (each) => void received.push(each));
    await shells.until(a.settled());
    createPubSub(b).broadcast("t", message);
    await shells.run(100);
    expect([received.length, received[199], a.stats().inboundBytes]).toEqual([200, message, 0]);
  },
);

const Stuck = defineObject("stuck", { state: () => 0, calls: { wait: (_self, _text: string) => never() } });

test("an object refuses calls when its queue exceeds the mailbox byte limit", async () => {
  const { a, b, shells } = await setUp({ mailboxBytes: 55_000 });
  a.host(Stuck);
  const calls = [];
  for (let sent = 0; sent < 7; sent += 1) {
    calls.push(failureOf(b.object(Stuck, "x").wait(KB_10)));
    await shells.run(100);
  }
  const failures = await shells.until(Promise.all(calls));
  expect(failures[5]).toMatchObject({ code: "TIMEOUT" });
  expect(failures[6]).toMatchObject({ limit: "mailboxBytes", allowed: 55_000, outcome: "none" });
});

test.each(["a process", "an object that no node hosts"])(
  "a call is refused when pending calls exceed their byte limit (target: %s)",
  async (to) => {
    const { a, b, shells } = await setUp({ pendingBytes: 60_000 });
    const { pid } = a.spawn(never);
    const call = () => (to === "a process" ? b.call(pid, KB_10) : b.object(Stuck, "x").wait(KB_10));
    const failures = await shells.until(Promise.all(Array.from({ length: 6 }, () => failureOf(call()))));
    expect(failures[4]).toMatchObject({ code: "TIMEOUT" });
    expect(failures[5]).toMatchObject({ limit: "pendingBytes", allowed: 60_000, outcome: "none" });
    expect(b.stats().pendingBytes).toBe(0);
  },
);

test("object state is handed over even if the receiving node is briefly at its inbound byte limit", async () => {
  const { a, b, shells } = await setUp({ inboundBytes: 5_000 });
  const Counter = defineObject("counter", { state: () => 0, calls: { up: (self) => (self.state += 1) } });
  const first = a.host(Counter);
  await shells.until(a.object(Counter, "x").up());
  const hog = b.spawn(never);
  b.send(hog, KB_10);
  b.host(Counter);
  shells.clock.after(1_500, () => hog.exit());
  await shells.until(first.close());
  await shells.run(3_000);
  expect(await shells.until(a.object(Counter, "x").up())).toBe(2);
});

const Notes = defineObject("notes", {
  state: () => 0,
  calls: { add: (self, _text: string) => (self.state += 1) },
  reads: { count: (state) => state },
});

test("a call waiting for its object to be hosted counts only once against the pendingBytes limit", async () => {
  const { a, b, shells } = await setUp({ pendingBytes: 60_000 });
  const calls = Promise.all(Array.from({ length: 5 }, () => b.object(Notes, "x").add(KB_10)));
  await shells.run(100);
  a.host(Notes);
  expect(await shells.until(calls)).toEqual([1, 2, 3, 4, 5]);
  expect(b.stats().pendingBytes).toBe(0);
});

test("timed-out calls to an object whose save hangs do not use up the inbound byte limit", async () => {
  const { a, b, shells } = await setUp({ inboundBytes: 60_000 });
  const inner = memoryObjects();
  const save: typeof inner.save = (id, ...rest) => (id.key === "stuck" ? never() : inner.save(id, ...rest));
  a.host(Notes, {
    store: { claim: (...args) => inner.claim(...args), due: (...args) => inner.due(...args), save },
  });
  await shells.until(b.object(Notes, "other").add(""));
  for (let sent = 0; sent < 10; sent += 1) {
    const failure = await shells.until(failureOf(b.object(Notes, "stuck", { timeoutMs: 100 }).add(KB_10)));
    expect(failure).not.toMatchObject({ limit: "inboundBytes" });
  }
  expect(a.stats().inboundBytes).toBeLessThan(1_000);
  expect(await shells.until(b.object(Notes, "other").count())).toBe(1);
});

test("a persistent object can still start after objects inherited from a peer exceed the node's memory limit", async () => {
  const { a, b, shells } = await setUp({ objectBytes: 1_000_000 });
  const Cache = defineObject("cache", {
    state: () => "",
    calls: { put: (self) => (self.state = KB_10) },
  });
  const leaving = a.host(Cache);
  b.host(Cache);
  b.host(Notes, { store: memoryObjects() });
  await shells.run(8_000);
  await shells.until(Promise.all(Array.from({ length: 100 }, (_, key) => b.object(Cache, `${key}`).put())));
  await shells.until(leaving.close());
  expect(b.stats().objects.bytes).toBeGreaterThan(1_000_000);
  expect(await shells.until(b.object(Notes, "x").add(""))).toBe(1);
});

test("objects move to a new node even when pending calls have used up their byte limit", async () => {
  const { a, b, shells } = await setUp({ pendingBytes: 100_000 });
  const [store, over] = [memoryObjects(), new AbortController()];
  const addAll = async (node: typeof a) => {
    const counts = [];
    for (let key = 0; key < 10; key += 1) counts.push(await node.object(Notes, `${key}`).add(""));
    return counts;
  };
  a.host(Notes, { store });
  await shells.until(addAll(a));
  const hog = a.spawn(never);
  for (let sent = 0; sent < 200; sent += 1)
    void failureOf(a.call(hog, 1, { timeoutMs: 60_000, signal: over.signal }));
  b.host(Notes, { store });
  await shells.run(8_000);
  over.abort();
  expect(await shells.until(addAll(b))).toEqual(Array(10).fill(2));
});

test("objects can start while the registry of names and groups is at its memory limit", async () => {
  const { a, shells } = await setUp({ tableBytes: 10_000 });
  a.host(Notes);
  const holder = a.spawn();
  const fill = async () => {
    for (let index = 0; ; index += 1) await a.names.register(`${index}`, holder);
  };
  expect(await shells.until(failureOf(fill()))).toMatchObject({ limit: "tableBytes" });
  expect(await shells.until(a.object(Notes, "x").add(""))).toBe(1);
});

test("an object call has an unknown outcome if its reply does not fit in the send queue", async () => {
  const { a, b, shells } = await setUp({ outboundBytes: 20_000 });
  const { pid } = b.spawn();
  const Echo = defineObject("echo", {
    state: () => 0,
    calls: {
      add(self, length: number) {
        self.state += 1;
        expect(() => Array.from({ length: 1_000 }, () => a.send(pid, "x".repeat(50)))).toThrow();
        return "y".repeat(length);
      },
    },
  });
  a.host(Echo);
  await shells.until(a.object(Echo, "x").add(0));
  await shells.run(1_000);
  expect(await shells.until(failureOf(b.object(Echo, "x").add(1_000)))).toMatchObject({ outcome: "unknown" });
  await shells.run(1_000);
  expect(await shells.until(b.object(Echo, "x").add(100))).toHaveLength(100);
});
