import { describe, expect, test } from "vitest";
import {
  type ClusterNode,
  defineObject,
  memoryObjects,
  type ObjectStore,
  type Pid,
  type Self,
} from "../../../../../src/index.ts";
import { pause } from "../../../../../src/kernel/time/clock.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

const LIMIT = 200_000;
const PAGE = "x".repeat(10_000);
/** Approximate memory of one object whose state holds PAGE. */
const PAGE_BYTES = 12_000;

const upTo = (length: number): string[] => Array.from({ length }, (_, index) => `${index}`);

interface Folder {
  add(): Promise<number>;
  forward(): Promise<number>;
  addToParent(key: string): Promise<number>;
  work(via: "self" | "node"): Promise<number>;
}
interface StopContext {
  readonly key: string;
  readonly node: ClusterNode;
  /**
   * A process on the first node that calls the parent object of the key it receives. It waits first if the key starts
   * with "slow".
   */
  readonly relay: Pid;
  folder(key: string): Folder;
}

/** Hosts folder objects. Folders whose key starts with "leaf" are large, and run `report` in their `onStop`. */
async function setUp(hosts: number, report: (context: StopContext) => PromiseLike<unknown>) {
  const shells = new Shells("eviction waits");
  const nodes: ClusterNode[] = [];
  for (const name of upTo(hosts)) nodes.push(await shells.start(name, { limits: { objectBytes: LIMIT } }));
  const [first] = nodes as [ClusterNode];
  const results: unknown[] = [];
  const sleep = (ms: number) => pause(shells.clock, ms);
  const isLeaf = (key: unknown): boolean => `${key}`.startsWith("leaf");
  const define = (node: ClusterNode) => {
    const folder = (key: string): Folder => node.object(Type, key);
    const addLater = async (self: Self<unknown>, via: "self" | "node"): Promise<number> => {
      await sleep(100);
      const key = `parent of ${self.key}`;
      return (via === "self" ? self.object(Type, key) : folder(key)).add();
    };
    const Type = defineObject("folder", {
      state: (key) => ({ page: isLeaf(key) ? PAGE : "", count: 0 }),
      calls: {
        add: (self) => ++self.state.count,
        forward: async (self): Promise<number> => (await node.call(relay, self.key)) as number,
        work: (self, via: "self" | "node"): Promise<number> => addLater(self, via),
      },
      reads: {
        async addToParent(_state, key: string): Promise<number> {
          await sleep(5);
          return folder(`parent of ${key}`).add();
        },
      },
      async onStart(self): Promise<void> {
        if (`${self.key}`.startsWith("eager")) await addLater(self, "node");
      },
      async onStop({ key }): Promise<void> {
        if (!isLeaf(key)) return;
        const reported = report({ key: `${key}`, node, relay, folder });
        results.push(await reported.then(() => "answered", codeOf));
      },
    });
    return Type;
  };
  const Type = define(first);
  const relay: Pid = first.spawn(async (key) => {
    await sleep(`${key}`.startsWith("slow") ? 100 : 1);
    return first.object(Type, `parent of ${key}`).add();
  }).pid;
  const store = memoryObjects();
  for (const node of nodes) node.host(define(node), { store });
  await shells.run(1_000);
  const folder = (key: string): Folder => first.object(Type, key);
  const open = (prefix: string, count: number) =>
    Promise.all(upTo(count).map((key) => folder(`leaf ${prefix} ${key}`).add()));
  return { first, folder, open, relay, results, shells };
}

const codeOf = (error: { code: string }): string => error.code;

describe.each([1, 2])("in a full %d-node cluster", (hosts) => {
  test.each<[string, (context: StopContext) => PromiseLike<unknown>]>([
    ["through a process", ({ key, node, relay }) => node.call(relay, key)],
    ["through an object that calls a process", ({ folder, key }) => folder(`agent of ${key}`).forward()],
    ["through an async read", ({ folder, key }) => folder(`agent of ${key}`).addToParent(key)],
  ])("an evicted object's onStop can call other objects %s", async (_how, report) => {
    const { open, results, shells } = await setUp(hosts, report);
    const opened: Promise<unknown>[] = [];
    for (const round of upTo(5)) {
      opened.push(open(round, 10 * hosts));
      await shells.run(20);
    }
    await shells.until(Promise.all(opened));
    await shells.run(6_000);
    expect(results.length).toBeGreaterThan(30 * hosts);
    expect(new Set(results)).toEqual(new Set(["answered"]));
  });

  type Scene = Awaited<ReturnType<typeof setUp>>;
  const behindCall = ({ folder }: StopContext) => folder("busy").add();

  test.each<[string, (scene: Scene) => Promise<unknown>, (context: StopContext) => PromiseLike<unknown>]>([
    ["an object that is busy calling self.object()", ({ folder }) => folder("busy").work("self"), behindCall],
    ["an object that is busy calling node.object()", ({ folder }) => folder("busy").work("node"), behindCall],
    [
      "an object that is still running onStart",
      ({ folder }) => folder("eager").add(),
      ({ folder }) => folder("eager").add(),
    ],
    [
      "a process that is busy calling an object",
      ({ first, relay }) => first.call(relay, "slow"),
      ({ key, node, relay }) => node.call(relay, key),
    ],
  ])("an evicted object's onStop can call %s", async (_what, begin, report) => {
    const scene = await setUp(hosts, report);
    const { open, results, shells } = scene;
    const running = begin(scene);
    await shells.run(20);
    await shells.until(Promise.all([running, open("burst", 40 * hosts)]));
    await shells.run(6_000);
    expect(results.length).toBeGreaterThan(15 * hosts);
    expect(new Set(results)).toEqual(new Set(["answered"]));
  });
});

test("a slow stop hook of an evicted object makes the node exceed its memory limit only briefly", async () => {
  const shells = new Shells("eviction loans");
  const node = await shells.start("a", { limits: { objectBytes: LIMIT } });
  const slow = node.spawn(() => pause(shells.clock, 4_000), { concurrency: 1_000 });
  const Session = defineObject("session", {
    state: () => ({ page: PAGE }),
    calls: { look: () => 1 },
    onStop: () => node.call(slow.pid, "flush"),
  });
  const inner = memoryObjects();
  const store: ObjectStore = {
    claim: (...given) => pause(shells.clock, 1).then(() => inner.claim(...given)),
    save: (...given) => inner.save(...given),
    due: (...given) => inner.due(...given),
  };
  node.host(Session, { store });
  let peakBytes = 0;
  for (const key of upTo(200)) {
    node.object(Session, key, { timeoutMs: 1_000 }).look().catch(codeOf);
    await shells.run(50);
    peakBytes = Math.max(peakBytes, node.stats().objects.bytes);
  }
  expect(peakBytes).toBeLessThan(LIMIT + LIMIT / 24 + 2 * PAGE_BYTES);
  await shells.run(10_000);
  expect(node.stats().objects.bytes).toBeLessThan(LIMIT);
});
