import { describe, expect, test } from "vitest";
import {
  type ClusterNode,
  defineObject,
  memoryObjects,
  type Pid,
  type Self,
} from "../../../../../src/index.ts";
import { SeededRandom } from "../../../../../src/kernel/random.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { MemoryLeases } from "../../../../../src/testing/memory-lease-store.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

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

describe("eviction order", () => {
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
      // Reading `self.pid` creates a process, which alone must not protect the object from eviction.
      calls: { edit: (self) => self.pid, hang: () => pause(shells.clock, 20_000) },
    });
    for (const type of [Room, Doc]) node.host(type, { store });
    const open = (key: string) => shells.until(node.object(Room, key).open());
    return { Doc, node, open, shells, stopped, warnings };
  }
  const join = (node: ClusterNode, pid: Pid) => node.groups.join("rooms", pid);

  test.each([
    ["a group membership", join],
    ["a registered name", (node: ClusterNode, pid: Pid, key: string) => node.names.register(key, pid)],
    [
      "a lease-backed name",
      (node: ClusterNode, pid: Pid, key: string) => node.strictNames.register(key, pid),
    ],
    [
      "a group membership in another namespace",
      async (node: ClusterNode, pid: Pid) => (await node.scope("other")).groups.join("g", pid),
    ],
  ])("an object that holds %s is not evicted while other objects can be", async (_what, hold) => {
    const { Doc, node, open, shells, stopped } = await setUp(hold);
    for (const key of upTo(5)) await open(key);
    await shells.until(Promise.all(upTo(60).map((key) => node.object(Doc, key).edit())));
    for (const key of upTo(60)) await shells.until(node.object(Doc, key).edit());
    expect(node.stats().objects.evictions).toBeGreaterThan(80);
    expect(stopped).toEqual([]);
  });

  test("objects that hold registered names or group memberships are evicted from memory last", async () => {
    const { node, open, stopped, warnings } = await setUp(join);
    for (const key of upTo(30)) await open(key);
    expect(stopped).toEqual(upTo(stopped.length));
    expect(stopped.length).toBeGreaterThan(12);
    expect(node.stats().objects.bytes).toBeLessThan(LIMIT);
    expect(warnings(/lost its names and groups/)).toHaveLength(1);
  });

  test("an object that holds a name or group membership is evicted if all other objects stay busy", async () => {
    const { Doc, node, open, shells, stopped } = await setUp(join);
    for (const key of upTo(5)) await open(key);
    // The last two objects use up the extra memory that a stalled node may borrow.
    for (const key of upTo(15)) {
      void node
        .object(Doc, key, { timeoutMs: 30_000 })
        .hang()
        .catch(() => {});
      await shells.run(10);
    }
    await shells.run(1_000);
    const edited = node.object(Doc, "new").edit();
    await shells.run(3_500);
    expect(stopped).toEqual([]);
    await shells.until(edited);
    expect(stopped).toEqual(["0", "1", "2"]);
  });
});

test.each(["self", "node"])(
  "an evicted object's onStop hook can call other objects through %s.object()",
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

describe("eviction", () => {
  interface Parent {
    add(): Promise<number>;
    forward(): Promise<number>;
  }
  interface Means {
    readonly self: Self<unknown>;
    parent(prefix: string): Parent;
    viaSelf(): Parent;
    sleep(): Promise<void>;
  }
  const viaNode = ({ parent }: Means) => parent("parent").add();
  const afterAwaits = async (means: Means) => {
    await means.sleep();
    await means.self.save();
    return viaNode(means);
  };

  test.each<[string, number, (means: Means) => PromiseLike<number>]>([
    ["through self.object()", 1, ({ viaSelf }) => viaSelf().add()],
    ["through node.object()", 1, viaNode],
    ["after several awaits", 1, afterAwaits],
    ["on other nodes at their memory limit", 3, afterAwaits],
    ["through a call that uses node.object()", 3, ({ parent }) => parent("parent").forward()],
    ["through an onStart that uses node.object()", 3, ({ parent }) => parent("eager parent").add()],
  ])("an evicted object's onStop can call a same-type object %s", async (_how, hosts, report) => {
    const { node, shells, store } = await start();
    const nodes = [node];
    for (const name of upTo(hosts - 1))
      nodes.push(await shells.start(name, { limits: { objectBytes: LIMIT } }));
    const results: unknown[] = [];
    const isLeaf = (key: unknown): boolean => !`${key}`.includes("parent");
    const define = (host: ClusterNode) => {
      const parentOf = ({ key }: Self<unknown>, prefix: string): Parent =>
        host.object(Folder, `${prefix} of ${key}`);
      const Folder = defineObject("folder", {
        state: (key) => ({ page: isLeaf(key) ? PAGE : "", count: 0 }),
        calls: {
          add: (self) => ++self.state.count,
          forward: (self): Promise<number> => parentOf(self, "parent").add(),
        },
        async onStart(self): Promise<void> {
          if (`${self.key}`.startsWith("eager")) await parentOf(self, "parent").add();
        },
        async onStop(self): Promise<void> {
          if (!isLeaf(self.key)) return;
          const reported = report({
            self,
            parent: (prefix) => parentOf(self, prefix),
            viaSelf: () => self.object(Folder, `parent of ${self.key}`),
            sleep: () => pause(shells.clock, 20),
          });
          results.push(await reported.then(undefined, (error) => error.code));
        },
      });
      return Folder;
    };
    for (const host of nodes) host.host(define(host), { store });
    await shells.run(1_000);
    const Folder = define(node);
    for (const round of upTo(4)) {
      const keys = upTo(12 * hosts).map((key) => `${round} ${key}`);
      await shells.until(Promise.all(keys.map((key) => node.object(Folder, key).add())));
      await shells.run(6_000);
    }
    expect(results.length).toBeGreaterThan(25 * hosts);
    expect(new Set(results)).toEqual(new Set([1]));
  });
});

test("background work started by a stop hook cannot use the memory reserved for stopping objects", async () => {
  const { node, shells, store } = await start();
  const look = (key: string): Promise<unknown> => node.object(Session, key, { timeoutMs: 2_000 }).look();
  let peakBytes = 0;
  const stream = async (): Promise<void> => {
    for (const key of upTo(100)) {
      await pause(shells.clock, 50);
      look(key).catch(() => undefined);
      peakBytes = Math.max(peakBytes, node.stats().objects.bytes);
    }
  };
  const Session = defineObject("session", {
    state: () => ({ page: PAGE }),
    calls: { look: () => 1, end: (self) => self.end() },
    onStop: (self): unknown => (self.key === "first" ? void stream() : pause(shells.clock, 8_000)),
  });
  node.host(Session, { store });
  await shells.until(node.object(Session, "first").end());
  await shells.run(25_000);
  expect(peakBytes).toBeGreaterThan(LIMIT * 0.9);
  expect(peakBytes).toBeLessThan(LIMIT + 12_000);
});

test("an object's stop hook can send a call to that same object", async () => {
  const { node, shells, store } = await start();
  let restarted: Promise<string> | undefined;
  const Job = defineObject("job", {
    state: () => 0,
    calls: { look: () => "seen", end: (self) => self.end() },
    async onStop(self): Promise<void> {
      restarted ??= node.object(Job, self.key).look();
      await pause(shells.clock, 500);
    },
  });
  node.host(Job, { store });
  await shells.until(node.object(Job, "one").end());
  await shells.run(1_000);
  expect(await restarted).toBe("seen");
});

test("a node stays within its memory limit even if objects are slow to stop", async () => {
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

test("a new object waits for a slow eviction instead of exceeding the memory limit", async () => {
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
