import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import type { HeapSpaceInfo } from "node:v8";
import { describe, expect, onTestFinished, test } from "vitest";
import { launch } from "../../../../src/api/launch.ts";
import { type ClusterNode, defineObject, memoryObjects, type NodeOptions } from "../../../../src/index.ts";
import { machineBytes } from "../../../../src/kernel/memory/heap.ts";
import {
  MemoryGauge,
  type MemorySource,
  type MemoryUse,
} from "../../../../src/kernel/memory/memory-gauge.ts";
import {
  containerBytes,
  OldGeneration,
  oldGenerationCeiling,
  oldGenerationLimit,
} from "../../../../src/kernel/memory/process-memory.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { parseOptions } from "../../../../src/node/options.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const MIB = 2 ** 20;
const LIMIT_BYTES = 1_024 * MIB;

/** Fake heap and system memory, whose usage the test sets as fractions of their limits. */
class ScriptedMemory implements MemorySource {
  #reading: MemoryUse[] = [];
  #onCollection: ((reading: readonly MemoryUse[]) => void)[] = [];

  constructor(readonly isHeapNominal = false) {
    this.use(0.1);
  }

  use(heap: number, machine = 0.1, young = 0): void {
    this.#reading = [heap, machine].map((part, index) => ({
      youngBytes: index === 0 ? young * LIMIT_BYTES : 0,
      usedBytes: part * LIMIT_BYTES,
      limitBytes: LIMIT_BYTES,
      isNominal: index === 0 && this.isHeapNominal,
    }));
  }

  collect(heap: number, machine?: number): void {
    this.use(heap, machine);
    for (const run of this.#onCollection.splice(0)) run(this.#reading);
  }

  read(): readonly MemoryUse[] {
    return this.#reading;
  }

  afterCollection(run: (reading: readonly MemoryUse[]) => void): void {
    this.#onCollection.push(run);
  }
}

describe("estimating memory pressure", () => {
  function setUp() {
    const [memory, budget] = [new ScriptedMemory(), { used: 0 }];
    const gauge = new MemoryGauge(memory);
    gauge.track(budget);
    return { budget, gauge, memory };
  }

  // Each reading is the used bytes and the size of the pages.
  test.each([
    ["the estimate of usable heap is not lowered when V8's heap pages are full", [[95, 100]], 850],
    ["heap fragmentation lowers the estimate of usable heap", [[75, 100]], 750],
    ["even extreme heap fragmentation lowers the estimate of usable heap by at most 22%", [[10, 100]], 667],
    [
      "heap space just freed by garbage collection is not mistaken for fragmentation",
      [
        [95, 100],
        [50, 100],
      ],
      850,
    ],
    [
      "heap fragmentation is still detected after the heap shrinks and grows again",
      [
        [95, 100],
        [10, 11],
        [75, 100],
      ],
      750,
    ],
  ])("%s", (_name, readings, limitBytes) => {
    const generation = new OldGeneration(850);
    const uses = readings.map(([usedBytes = 0, pageBytes]) =>
      generation.read(
        { used_heap_size: usedBytes + 5 } as never,
        [
          { space_name: "old_space", space_size: pageBytes, space_used_size: usedBytes },
          { space_name: "new_space", space_size: 100, space_used_size: 5 },
        ] as never,
      ),
    );
    expect(uses.at(-1)).toEqual({
      usedBytes: readings.at(-1)?.[0],
      youngBytes: 5,
      limitBytes: expect.closeTo(limitBytes, 0),
    });
  });

  test("garbage in the young generation does not count as memory in use", () => {
    const { gauge, memory } = setUp();
    memory.collect(0.6);
    memory.use(0.59, 0.1, 0.3);
    expect(gauge.pressure).toBeLessThan(0.6);
  });

  test("queued messages count as used memory even while in V8's young generation", () => {
    const { budget, gauge, memory } = setUp();
    memory.collect(0.5);
    memory.use(0.5, 0.1, 0.3);
    expect(gauge.pressure).toBeLessThan(1);
    budget.used = 0.3 * LIMIT_BYTES;
    expect(gauge.pressure).toBeGreaterThan(1);
    memory.use(0.49, 0.1, 0.3);
    expect(gauge.pressure).toBeGreaterThan(1);
  });

  test("a node considers itself low on memory at 75% of the heap limit or of system memory", () => {
    const { gauge, memory } = setUp();
    memory.collect(0.74, 0.74);
    expect(gauge.pressure).toBeLessThan(1);
    memory.collect(0.76, 0.1);
    expect(gauge.pressure).toBeGreaterThan(1);
    memory.collect(0.1, 0.76);
    expect(gauge.pressure).toBeGreaterThan(1);
  });

  test("a node's memory usage estimate does not count uncollected garbage as live data", () => {
    const { gauge, memory } = setUp();
    memory.collect(0.55);
    memory.use(0.77);
    expect(gauge.pressure).toBeLessThan(0.5);
    memory.use(0.88);
    expect(gauge.pressure).toBeGreaterThan(1);
  });

  test("the memory usage estimate between garbage collections includes the bytes added to queues", () => {
    const { budget, gauge, memory } = setUp();
    budget.used = 0.7 * LIMIT_BYTES;
    expect(gauge.pressure).toBeLessThan(0.1);
    memory.use(0.8);
    expect(gauge.pressure).toBeGreaterThan(1);
    budget.used = 0;
    expect(gauge.pressure).toBeLessThan(0.6);
  });

  test("a node updates its estimate of live memory when falling usage reveals a garbage collection", () => {
    const { gauge, memory } = setUp();
    memory.use(0.8);
    expect(gauge.pressure).toBeLessThan(1);
    memory.use(0.78);
    expect(gauge.pressure).toBeGreaterThan(1);
  });
});

test.each([
  ["from --max-old-space-size", "--max-old-space-size=128", 176, 128],
  [
    "from the last of two --max-old-space-size flags",
    "--max_old_space_size=64 --max-old-space-size=128",
    320,
    128,
  ],
  ["from --max-semi-space-size", "--max-semi-space-size=64", 1_216, 1_024],
  ["without Node.js flags", "", 1_000, 900],
  ["with --max-old-space-size-percentage", "--max-old-space-size-percentage=1", 433, 241],
])("V8's old-generation size limit is computed correctly %s", (_label, flags, heapMib, oldMib) => {
  expect(oldGenerationLimit(heapMib * MIB, flags)).toBe(oldMib * MIB);
});

test.each([
  ["--max-heap-size=256", 256, 1, 253],
  ["--max-heap-size=256", 256, 5, 232],
  ["--max-heap-size=256", 256, 0, 256],
  ["--max-heap-size=256 --max-semi-space-size=16", 256, 1, 208],
  ["--max-heap-size=256 --max-old-space-size=100", 292, 1, 100],
  ["--max-old-space-size=128", 320, 1, 128],
  ["", 1_000, 1, 900],
])(
  "with '%s', %i MiB of heap and %i MiB free for new objects, joins count on %i MiB",
  (flags, heapMib, freeMib, oldMib) => {
    const space = { space_name: "new_space", space_used_size: 20 * MIB, space_available_size: freeMib * MIB };
    expect(oldGenerationCeiling(heapMib * MIB, flags, [space as HeapSpaceInfo])).toBe(oldMib * MIB);
  },
);

test("joins ignore a heap size that a program has set for its children", () => {
  expect(oldGenerationCeiling(4_000 * MIB, "--max-old-space-size=256", [])).toBe(3_600 * MIB);
});

test.each(["=12.5", " 12.5"])("joins count on the share of --max-old-space-size-percentage%s", (value) => {
  const flags = `--max-old-space-size=64 --max-old-space-size-percentage${value}`;
  expect(oldGenerationCeiling(machineBytes() / 8 + 96 * MIB, flags, [])).toBe(machineBytes() / 8);
});

test.each([
  ["cgroup v2", "anon 900\nshmem 100\nfile 9000\ninactive_anon 5\n", 1_000],
  ["cgroup v1", "cache 9000\nrss 7\ntotal_rss 2000\ntotal_rss_huge 0\n", 2_000],
])("a container's memory usage excludes the file cache (%s)", (_label, text, bytes) => {
  const folder = mkdtempSync(join(tmpdir(), "cgroup-"));
  onTestFinished(() => rmSync(folder, { recursive: true }));
  const files = [join(folder, "missing"), join(folder, "memory.stat")] as const;
  writeFileSync(files[1], text);
  expect(containerBytes(5_000, [...files])).toBe(bytes);
  // A value above the limit is the whole machine's usage, so the process's own usage is used instead.
  expect(containerBytes(500, [...files])).toBeGreaterThan(MIB);
});

const TEXT = "x".repeat(4_000);
const NEVER = new Promise<never>(() => undefined);
const Note = defineObject("note", {
  state: () => ({ text: "" }),
  calls: {
    write: (self) => void Object.assign(self.state, { text: TEXT }),
    hang: (_self, _text: string) => NEVER,
  },
});

/** Returns a function that adds 4 KB to what a limit counts, and rejects if that is refused. */
type Filler = (node: ClusterNode) => (index: number) => unknown;

const callsToProcess: Filler = (node) => {
  const stuck = node.spawn(() => NEVER);
  return () => node.call(stuck, TEXT, { timeoutMs: 60_000 });
};
const callsToObject: Filler = (node) => {
  node.host(Note);
  return () => node.object(Note, "one", { timeoutMs: 60_000 }).hang(TEXT);
};
const names: Filler = (node) => {
  const holder = node.spawn();
  return (index) => node.names.register(`name ${index}`, holder, { meta: TEXT });
};
const objects: Filler = (node) => {
  node.host(Note);
  return (index) => node.object(Note, `${index}`).write();
};

/** Starts a node whose default for this limit is 100 KB, as if its heap were tiny. `limits` can override it. */
async function start(
  limit: string,
  limits: NodeOptions["limits"] = {},
  other = limit,
  memory = new ScriptedMemory(),
) {
  const shells = new Shells("default limits");
  const logger = { debug() {}, info() {}, warn() {}, error() {} };
  const settings = parseOptions({ cluster: "test", name: "a", logger, limits });
  const { clock, network } = shells;
  const node = await shells.until(
    launch(
      { ...settings, limits: { ...settings.limits, [limit]: 100_000, [other]: 100_000 } },
      { clock, memory, random: new SeededRandom("a"), host: "host", bus: network.bus("a") },
    ),
  );
  return { memory, node, shells };
}

const callsToNoHost: Filler = (node) => () => node.object(Note, "one", { timeoutMs: 60_000 }).hang(TEXT);

async function startFilling(
  limit: string,
  filler: Filler,
  limits?: NodeOptions["limits"],
  source?: ScriptedMemory,
) {
  const { memory, node, shells } = await start(limit, limits, limit, source);
  const add = filler(node);
  let added = 0;
  const refusalsOf = async (count: number) => {
    const refusals = new Set<string>();
    for (const end = added + count; added < end; added += 1) {
      Promise.resolve(add(added)).catch((error) => refusals.add(error.limit));
      await shells.run(1);
    }
    await shells.run(50);
    return [...refusals];
  };
  return { memory, refusalsOf };
}

type Filled = [limit: string, what: string, filler: Filler];
const MAILBOXES: Filled[] = [
  ["mailboxBytes", "calls to a process", callsToProcess],
  ["mailboxBytes", "calls to an object", callsToObject],
];
const QUEUES: Filled[] = [
  ["inboundBytes", "calls to a process", callsToProcess],
  ["inboundBytes", "calls to an object", callsToObject],
  ["pendingBytes", "calls to an object that no node hosts", callsToNoHost],
];
const TABLES: Filled[] = [
  ["tableBytes", "registered names", names],
  ["objectBytes", "objects without a store", objects],
];

test.each([...MAILBOXES, ...QUEUES])(
  "the default %s for %s stops at its share",
  async (limit, _what, filler) => {
    const { refusalsOf } = await startFilling(limit, filler);
    expect(await refusalsOf(10)).toEqual([]);
    expect(await refusalsOf(28)).toEqual([limit]);
  },
);

test.each(TABLES)("the default %s for %s grows until memory is full", async (limit, _what, filler) => {
  const { memory, refusalsOf } = await startFilling(limit, filler);
  memory.collect(0.6);
  expect(await refusalsOf(100)).toEqual([]);
  memory.collect(0.78);
  expect(await refusalsOf(2)).toEqual([limit]);
});

test.each([...QUEUES, ...TABLES])(
  "the default %s for %s allows only what is free",
  async (limit, _what, filler) => {
    const { memory, refusalsOf } = await startFilling(limit, filler);
    memory.collect(0.9);
    expect(await refusalsOf(6)).toContain(limit);
    memory.collect(0.6);
    expect(await refusalsOf(2)).toEqual([]);
  },
);

test.each([...QUEUES, ...TABLES])(
  "on Bun, the default %s for %s keeps its share until the machine is full",
  async (limit, _what, filler) => {
    const { memory, refusalsOf } = await startFilling(limit, filler, {}, new ScriptedMemory(true));
    memory.collect(1.2, 0.5);
    expect(await refusalsOf(6)).toEqual([]);
    memory.collect(1.2, 0.9);
    expect(await refusalsOf(2)).toEqual([limit]);
    memory.collect(1.2, 0.5);
    expect(await refusalsOf(28)).toEqual([limit]);
  },
);

test("Buffers count in full if the machine's memory is unknown", () => {
  const reading = [LIMIT_BYTES, Number.POSITIVE_INFINITY].map((limitBytes) => ({ limitBytes, usedBytes: 0 }));
  expect(new MemoryGauge({ read: () => reading, afterCollection() {} }).bufferDiscount).toBe(0);
});

test.each([...MAILBOXES, ...QUEUES, ...TABLES])(
  "a given %s for %s ignores the free memory",
  async (limit, _what, filler) => {
    const { memory, refusalsOf } = await startFilling(limit, filler, { [limit]: 100_000 });
    memory.collect(0.9);
    expect(await refusalsOf(8)).toEqual([]);
    memory.collect(0.1);
    expect(await refusalsOf(30)).toEqual([limit]);
  },
);

test("small work goes on in full memory", async () => {
  const { memory, node, shells } = await start("inboundBytes", {}, "tableBytes");
  memory.collect(0.9);
  await shells.until(
    node.names.register(
      "status",
      node.spawn(() => "answer"),
    ),
  );
  expect(await shells.until(node.call({ name: "status" }, "question"))).toBe("answer");
});

test("a slow process's full mailbox does not block messages to a fast process", async () => {
  const { node, shells } = await start("inboundBytes");
  const [stuck, quick] = [node.spawn(() => NEVER), node.spawn(() => "answer")];
  for (let sent = 0; sent < 100; sent += 1) node.send(stuck, TEXT);
  expect(node.stats().messages.mailboxFull).toBeGreaterThan(75);
  expect(await shells.until(node.call(quick, TEXT))).toBe("answer");
});

test("a mailbox takes a burst while memory is nearly full, if the burst fits", async () => {
  const { memory, node } = await start("inboundBytes");
  const stuck = node.spawn(() => NEVER);
  memory.collect(0.74);
  for (let sent = 0; sent < 12; sent += 1) node.send(stuck, TEXT);
  expect(node.stats().messages.mailboxFull).toBe(0);
});

test.each([
  ["a text", (text: string) => text],
  ["an object", (text: string) => ({ text })],
  ["a list", (text: string) => [text]],
  ["an object with a Date", (text: string) => ({ text, at: new Date(0) })],
])("%s with one emoji counts two bytes for each character", async (_what, wrap) => {
  const { node } = await start("inboundBytes");
  node.send(
    node.spawn(() => NEVER),
    wrap(`${TEXT}🙂`),
  );
  expect(node.stats().inboundBytes).toBeGreaterThan(2 * TEXT.length);
});

test("a flood of name registrations is refused early enough to leave memory for calls", async () => {
  const { node, shells } = await start("pendingBytes");
  const holder = node.spawn(() => "answer");
  const register = (index: number) =>
    node.names.register(`${index}`, holder, { meta: TEXT }).catch((error) => error.limit);
  const burst = Array.from({ length: 1_200 }, (_, index) => register(index));
  expect(await shells.until(node.call(holder, "question"))).toBe("answer");
  expect(await shells.until(Promise.all(burst))).toContain("pendingBytes");
});

test("by default, idle objects are evicted only while memory is low", async () => {
  const { memory, node, shells } = await start("objectBytes");
  node.host(Note, { store: memoryObjects() });
  for (let key = 0; key < 100; key += 1) await shells.until(node.object(Note, `${key}`).write());
  expect(node.stats().objects).toMatchObject({ active: 100, evictions: 0 });
  memory.collect(0.1, 0.8);
  await shells.until(node.object(Note, "next").write());
  expect(node.stats().objects.evictions).toBeGreaterThan(50);
});

test("idle objects are evicted to make room for mailbox messages", async () => {
  const { memory, node, shells } = await start("objectBytes", {}, "inboundBytes");
  node.host(Note, { store: memoryObjects() });
  for (let key = 0; key < 100; key += 1) await shells.until(node.object(Note, `${key}`).write());
  await shells.run(100);
  memory.collect(0.75);
  const stuck = node.spawn(() => NEVER);
  for (let sent = 0; sent < 12; sent += 1) node.send(stuck, TEXT);
  expect(node.stats().messages.mailboxFull).toBe(0);
  await shells.run(100);
  expect(node.stats().objects.evictions).toBeGreaterThan(50);
});

test.each([
  ["keeps its events within its share", 4, 0.6, "joined"],
  ["loses its events beyond its share", 100, 0.1, "resync"],
  ["loses its events in full memory", 4, 0.8, "resync"],
])("by default, a slow watcher %s", async (_what, count, heap, kind) => {
  const { memory, node, shells } = await start("watchBytes");
  const events = node.groups.watch("readers")[Symbol.asyncIterator]();
  await shells.until(events.next());
  memory.collect(heap);
  for (let joined = 0; joined < count; joined += 1) node.groups.join("readers", node.spawn(), { meta: TEXT });
  expect((await shells.until(events.next())).value?.kind).toBe(kind);
});
