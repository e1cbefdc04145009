import { describe, expect, test } from "vitest";
import { type ClusterNode, defineObject, memoryObjects, type Pid, type Self } from "../../../src/index.ts";
import { pause } from "../../../src/kernel/clock.ts";
import { SeededRandom } from "../../../src/kernel/random.ts";
import { MemoryLeases } from "../../../src/testing/memory-lease-store.ts";
import { Shells } from "../../support/shells.ts";

const LIMIT = 200_000;
const PAGE = "x".repeat(10_000);

async function start() {
  const shells = new Shells("eviction");
  const leases = new MemoryLeases({ clock: shells.clock, random: new SeededRandom("leases") });
  const node = await shells.start("a", { leases, limits: { objectBytes: LIMIT } });
  const warnings = (pattern: RegExp) =>
    shells.log.filter(({ level, message }) => level === "warn" && pattern.test(message));
  return { node, shells, store: memoryObjects(), warnings };
}

const upTo = (length: number): string[] => Array.from({ length }, (_, index) => `${index}`);

describe("objects with names or groups", () => {
  async function setUp(hold: (node: ClusterNode, pid: Pid, key: string) => unknown) {
    const { node, shells, store, warnings } = await start();
    const stopped: string[] = [];
    const Room = defineObject("room", {
      state: () => ({ page: PAGE }),
      calls: { open: async (self) => void (await hold(node, self.pid, `${self.key}`)) },
      onStop: (self) => void stopped.push(`${self.key}`),
    });
    const Doc = defineObject("doc", {
      state: () => ({ page: PAGE }),
      // Having a process is no reason to stay.
      calls: { edit: (self) => self.pid, hang: () => pause(shells.clock, 20_000) },
    });
    for (const type of [Room, Doc]) node.host(type, { store });
    const open = (key: string) => shells.until(node.object(Room, key).open());
    return { Doc, node, open, shells, stopped, warnings };
  }
  const join = (node: ClusterNode, pid: Pid) => node.groups.join("rooms", pid);

  test.each([
    ["a group", join],
    ["a name", (node: ClusterNode, pid: Pid, key: string) => node.names.register(key, pid)],
    ["a strict name", (node: ClusterNode, pid: Pid, key: string) => node.strictNames.register(key, pid)],
    [
      "a group of another scope",
      async (node: ClusterNode, pid: Pid) => (await node.scope("other")).groups.join("g", pid),
    ],
  ])("an object with %s stays while others can go", async (_what, hold) => {
    const { Doc, node, open, shells, stopped } = await setUp(hold);
    for (const key of upTo(5)) await open(key);
    await shells.until(Promise.all(upTo(60).map((key) => node.object(Doc, key).edit())));
    for (const key of upTo(60)) await shells.until(node.object(Doc, key).edit());
    expect(node.stats().objects.evictions).toBeGreaterThan(80);
    expect(stopped).toEqual([]);
  });

  test("they go, oldest first and with a warning, when there are no others", async () => {
    const { node, open, stopped, warnings } = await setUp(join);
    for (const key of upTo(30)) await open(key);
    expect(stopped).toEqual(upTo(stopped.length));
    expect(stopped.length).toBeGreaterThan(12);
    expect(node.stats().objects.bytes).toBeLessThan(LIMIT);
    expect(warnings(/lost its names and groups/)).toHaveLength(1);
  });

  test("they make room for a start if all others stay busy", async () => {
    const { Doc, node, open, shells, stopped } = await setUp(join);
    for (const key of upTo(5)) await open(key);
    for (const key of upTo(13)) {
      void node
        .object(Doc, key, { timeoutMs: 30_000 })
        .hang()
        .catch(() => {});
      await shells.run(10);
    }
    const edited = node.object(Doc, "new").edit();
    await shells.run(3_500);
    expect(stopped).toEqual([]);
    await shells.until(edited);
    expect(stopped).toEqual(["0"]);
  });
});

test.each(["self", "node"])(
  "evicted objects can call others from onStop, through %s.object()",
  async (via) => {
    const { node, shells, store } = await start();
    const results: unknown[] = [];
    const Archive = defineObject("archive", {
      state: () => ({ count: 0 }),
      calls: { add: (self) => ++self.state.count },
      onStop: () => undefined,
    });
    const Session = defineObject("session", {
      state: () => ({ page: PAGE, clicks: 0 }),
      calls: { click: (self) => ++self.state.clicks },
      async onStop(self) {
        const archive = via === "self" ? self.object(Archive, self.key) : node.object(Archive, self.key);
        results.push(await archive.add().catch((error) => error.code));
      },
    });
    for (const type of [Archive, Session]) node.host(type, { store });
    for (const round of upTo(6)) {
      await shells.until(Promise.all(upTo(12).map((key) => node.object(Session, `${round} ${key}`).click())));
      await shells.run(1_000);
    }
    expect(results.length).toBeGreaterThan(50);
    expect(new Set(results)).toEqual(new Set([1]));
    expect(node.stats().objects.bytes).toBeLessThan(LIMIT);
  },
);

test("evicted objects can call their own type from onStop", async () => {
  const { node, shells, store } = await start();
  const results: unknown[] = [];
  const Folder = defineObject("folder", {
    state: (key) => ({ page: `${key}`.startsWith("parent") ? "" : PAGE, count: 0 }),
    calls: { add: (self) => ++self.state.count },
    async onStop(self): Promise<void> {
      if (self.state.page !== "") results.push(await addToParent(self).catch((error) => error.code));
    },
  });
  const addToParent = (self: Self<unknown>): Promise<number> =>
    self.object(Folder, `parent of ${self.key}`).add();
  node.host(Folder, { store });
  for (const round of upTo(4)) {
    await shells.until(Promise.all(upTo(12).map((key) => node.object(Folder, `${round} ${key}`).add())));
    await shells.run(6_000);
  }
  expect(results.length).toBeGreaterThan(25);
  expect(new Set(results)).toEqual(new Set([1]));
});

test("the limit holds for a stream of new objects whose type stops slowly", async () => {
  const { node, shells, store } = await start();
  const Session = defineObject("session", {
    state: () => ({ page: PAGE }),
    calls: { look: () => 1 },
    onStop: () => pause(shells.clock, 8_000),
  });
  node.host(Session, { store });
  for (const key of upTo(150)) {
    node
      .object(Session, key, { timeoutMs: 2_000 })
      .look()
      .catch(() => undefined);
    await shells.run(50);
    expect(node.stats().objects.bytes).toBeLessThan(LIMIT + 12_000);
  }
  await shells.run(20_000);
});

test("a start waits for a slow onStop to free memory, and the limit holds meanwhile", async () => {
  const { node, shells, store } = await start();
  const Session = defineObject("session", {
    state: () => ({ page: PAGE }),
    calls: { look: () => "seen" },
    onStop: () => pause(shells.clock, 3_000),
  });
  node.host(Session, { store });
  for (const key of upTo(40)) {
    expect(await shells.until(node.object(Session, key).look())).toBe("seen");
    expect(node.stats().objects.bytes).toBeLessThan(LIMIT + 12_000);
  }
});

describe("a state that is dropped for idleness", () => {
  const DROPPED = /without a store was idle/;
  const define = (idleMs?: number) =>
    defineObject("cart", {
      ...(idleMs !== undefined && { idleMs }),
      state: () => ({ items: 0 }),
      calls: { add: (self) => ++self.state.items, count: (self) => self.state.items },
    });

  test("causes one warning that names the type", async () => {
    const { node, shells, warnings } = await start();
    const Cart = define();
    node.host(Cart);
    for (const key of upTo(2)) {
      await shells.until(node.object(Cart, key).add());
      await shells.run(70_000);
    }
    expect(warnings(DROPPED).map(({ details }) => details)).toEqual([{ object: "cart", idleMs: 60_000 }]);
  });

  test("causes the warning after a handover too", async () => {
    const { node, shells, warnings } = await start();
    const Cart = define(5_000);
    const first = node.host(Cart);
    await shells.until(node.object(Cart, "one").add());
    (await shells.start("b")).host(Cart);
    await shells.run(100);
    await shells.until(first.close());
    await shells.run(6_000);
    expect(warnings(DROPPED)).toHaveLength(1);
  });

  test.each([
    ["it has a store", 1_000, "add", true],
    ["it was never changed", 1_000, "count", false],
    ["idleMs is Infinity", Number.POSITIVE_INFINITY, "add", false],
  ] as const)("causes none if %s", async (_why, idleMs, method, hasStore) => {
    const { node, shells, store, warnings } = await start();
    const Cart = define(idleMs);
    node.host(Cart, hasStore ? { store } : {});
    const items = await shells.until(node.object(Cart, "one")[method]());
    await shells.run(70_000);
    expect(warnings(DROPPED)).toEqual([]);
    expect(await shells.until(node.object(Cart, "one").count())).toBe(items);
  });
});
