import { Socket } from "node:net";
import { inspect } from "node:util";
import { Redis } from "ioredis";
import { Pool } from "pg";
import { describe, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { OWNED_DATABASE } from "../../../src/features/objects/stores/owner.ts";
import type { AnyDefinition } from "../../../src/features/objects/types.ts";
import {
  type ClusterNode,
  defineObject,
  defineService,
  fileObjects,
  type HostOptions,
  memoryObjects,
  type ObjectStore,
  type Self,
} from "../../../src/index.ts";
import { postgresObjects } from "../../../src/postgres.ts";
import { redisObjects } from "../../../src/redis.ts";
import { s3Objects } from "../../../src/s3.ts";
import { type Simulation, simulate } from "../../../src/testing.ts";
import { collectGarbage } from "../../support/memory/heap.ts";
import { collect, ServiceCluster } from "./services/cluster.ts";

const replace = { replace: true };

async function setUp(isStored = false) {
  const cluster = new ServiceCluster("hot reload");
  const [node, caller] = await cluster.startAll("a", "b");
  const define = (tag: string, parts?: Partial<AnyDefinition>) => {
    const calls = {
      async add(self: Self<unknown>, ms = 0) {
        await cluster.sleep(ms);
        self.state = Number(self.state) + 1;
        return `${tag} ${self.state}`;
      },
      remind: (self: Self<unknown>, ms: number) => self.alarm(ms),
    };
    const reads = { get: (state: unknown) => `${tag} ${state}` };
    return defineObject("counter", { state: (): unknown => 0, calls, reads, ...(parts as object) });
  };
  const load = (tag: string, parts?: Partial<AnyDefinition>, options?: HostOptions) =>
    node.host(define(tag, parts), { store: isStored ? memoryObjects() : undefined, ...replace, ...options });
  const Counter = define("caller");
  return { cluster, node, caller, load, Counter, counter: caller.object(Counter, "k") };
}

describe.each([false, true])("a replaced object type (stored: %s)", (isStored) => {
  test("runs each call once and in order across reloads", async () => {
    const { cluster, counter, load } = await setUp(isStored);
    const hooks = { onStart: () => cluster.sleep(3), onStop: () => cluster.sleep(3) };
    const answers: Promise<string>[] = [];
    for (let edit = 0; edit < 40; edit += 1) {
      load(`${edit}`, hooks);
      answers.push(counter.add(edit % 5));
      await cluster.run((edit * 7) % 30);
    }
    for (const [index, answer] of (await cluster.until(Promise.all(answers))).entries()) {
      const [edit, count] = answer.split(" ").map(Number);
      expect(edit).toBeGreaterThanOrEqual(index);
      expect(count).toBe(index + 1);
    }
    expect(cluster.log.filter(({ level }) => level === "warn")).toEqual([]);
  });

  test("upgrades what a running call saves, and applies the new schema", async () => {
    const { cluster, counter, load } = await setUp(isStored);
    load("old");
    const answers = Promise.all([counter.add(1_000), counter.add()]);
    await cluster.run(500);
    load("new", { version: 2, upgrade: (old) => Number(old) * 10, schema: z.number().min(10).max(11) });
    expect(await cluster.until(counter.get())).toBe("old 0");
    expect(await cluster.until(answers)).toEqual(["old 1", "new 11"]);
    expect((await cluster.failure(counter.add())).message).toContain("schema");
  });

  test("runs the old onStop and then the new onStart without a call", async () => {
    const { cluster, counter, load } = await setUp(isStored);
    const events: string[] = [];
    const hooks = (tag: string): Partial<AnyDefinition> => ({
      onStart(self) {
        events.push(`start ${tag}`);
        self.signal.addEventListener("abort", () => events.push(`abort ${tag}`));
      },
      onStop: (_, why) => events.push(`${why} ${tag}`),
    });
    load("old", hooks("old"));
    await cluster.until(counter.add());
    load("new", hooks("new"));
    await cluster.run(100);
    expect(events).toEqual(["start old", "moved old", "abort old", "start new"]);
  });

  test("holds reads back for the new code, except those of onStop", async () => {
    const { cluster, Counter, counter, load } = await setUp(isStored);
    const seen: string[] = [];
    const onStop = async (self: Self<unknown>) => {
      await cluster.sleep(100);
      seen.push(await self.object(Counter, "k").get());
    };
    load("old", { onStop });
    await cluster.until(counter.add());
    load("new");
    seen.push(await cluster.until(counter.get()));
    expect(seen).toEqual(["old 1", "new 1"]);
  });

  test("updates watches, and never lets one run a call", async () => {
    const { caller, cluster, Counter, load } = await setUp(isStored);
    const seen: unknown[] = [];
    load("old");
    const stop = new AbortController();
    collect(caller.watch(Counter, "k", "get", { signal: stop.signal }), seen).catch(() => undefined);
    await cluster.run(500);
    load("new");
    await cluster.run(500);
    expect(seen).toEqual(["old 0", "new 0"].map((value) => ({ status: "live", value })));
    load("slow", { onStart: () => cluster.sleep(1_000) });
    await cluster.run(500);
    load("call", { reads: {}, calls: { get: () => seen.push("called") } });
    await cluster.run(3_000);
    expect(seen.slice(2)).toEqual([{ status: "stale", value: "new 0" }]);
    stop.abort();
  });

  test("fires a distant alarm with the new code", async () => {
    const { cluster, counter, load } = await setUp(isStored);
    const rings: string[] = [];
    load("without onAlarm");
    load("old", { onAlarm: () => rings.push("old") });
    await cluster.until(counter.remind(50_000));
    load("new", { idleMs: 3_000, onAlarm: () => rings.push("new") });
    await cluster.run(51_000);
    expect(rings).toEqual(["new"]);
  });

  test("shows added and removed methods to an old handle and its queued calls", async () => {
    const { cluster, counter, load } = await setUp(isStored);
    load("old");
    void counter.add(1_000);
    const queued = counter.add();
    await cluster.run(500);
    load("new", { calls: {}, reads: { added: (state) => state } });
    const added = Reflect.get(counter, "added")();
    expect(await cluster.failure(queued)).toMatchObject({ code: "INVALID_ARGUMENT", outcome: "none" });
    expect(await cluster.until(added)).toBe(1);
  });

  test("recovers from a broken edit at once", async () => {
    const { cluster, counter, load } = await setUp(isStored);
    load("old");
    await cluster.until(counter.add());
    load("broken", { version: 2 });
    expect((await cluster.failure(counter.add())).message).toContain("no `upgrade`");
    load("fixed");
    expect(await cluster.until(counter.add())).toBe("fixed 2");
  });

  test.each([false, true])("repeats a start that the old code began (it throws: %s)", async (throws) => {
    const { cluster, counter, load } = await setUp(isStored);
    load("old", {
      state: () => cluster.sleep(1_000).then(() => (throws ? Promise.reject(new Error("old")) : 5)),
    });
    const answer = counter.add();
    await cluster.run(500);
    load("new");
    expect(await cluster.until(answer)).toBe("new 1");
  });

  test("applies idleMs and maxObjects", async () => {
    const { cluster, Counter, counter, load, node } = await setUp(isStored);
    load("old", { idleMs: Number.POSITIVE_INFINITY });
    await cluster.until(counter.add());
    load("new", { idleMs: 500 }, { maxObjects: 1 });
    await cluster.until(counter.add());
    expect(await cluster.failure(node.object(Counter, "other").add())).toMatchObject({ limit: "maxObjects" });
    await cluster.run(2_000);
    expect(node.stats().objects.active).toBe(0);
  });
});

test("a change that needs a restart throws, and leaves the host running", async () => {
  const { cluster, Counter, counter, load, node } = await setUp();
  const together = () => "one";
  const host = load("old", { together });
  await cluster.until(counter.add());
  expect(() => node.host(Counter)).toThrow("pass `replace: true`");
  expect(() => node.host(Counter, { replace: 1 as never })).toThrow("true or false");
  expect(() => load("new", { together, strict: true })).toThrow("`strict` has changed");
  expect(() => load("new", { together }, { store: memoryObjects() })).toThrow("`store` was added");
  expect(() => load("new")).toThrow("`together` has changed");
  expect(() => load("new", { together: () => "two" })).toThrow("`together` has changed");
  expect(await cluster.until(counter.add())).toBe("old 2");
  load("new", { together: () => "one" });
  expect(await cluster.until(counter.add())).toBe("new 3");
  void host.close();
  expect(() => load("new", { together })).toThrow("is closing");
});

test("another kind of store causes a warning", async () => {
  const { cluster, load } = await setUp(true);
  const { claim, due, save } = memoryObjects();
  load("old");
  load("new", {}, { store: { claim, due, save } });
  expect(cluster.log.at(-1)?.message).toContain("keeps its first one");
});

const poolOf = (connectionString: string) => new Pool({ connectionString });

test.each<[string, (name: string) => ObjectStore]>([
  ["folder", (name) => fileObjects(`.tmp/${name}`)],
  ["Redis URL", (name) => redisObjects(`redis://:hunter2@127.0.0.1:1/${name.length}`)],
  ["Redis client", (name) => redisObjects(new Redis({ lazyConnect: true, port: name.length }))],
  ["Redis database", (name) => redisObjects(new Redis({ lazyConnect: true, port: 1, db: name.length }))],
  ["Redis namespace", (namespace) => redisObjects("redis://127.0.0.1:1", { namespace })],
  ["database", (name) => postgresObjects(poolOf(`postgres://me:hunter2@127.0.0.1:1/${name}`))],
  ["database option", (database) => postgresObjects(new Pool({ host: "127.0.0.1", port: 1, database }))],
  ["table", (table) => postgresObjects(poolOf("postgres://127.0.0.1:1"), { table })],
  ["bucket", (bucket) => s3Objects({ client: { send() {} } as never, bucket })],
])("a store with another %s causes a warning", async (_, open) => {
  const { cluster, load } = await setUp(true);
  // No server runs at these addresses, so every request goes to memory.
  const connect = vi.spyOn(Socket.prototype, "connect").mockReturnThis();
  onTestFinished(() => connect.mockRestore());
  const memory = memoryObjects();
  const methods = ["claim", "save", "due", "dueShards", "list", "read"] as const;
  const offline = Object.fromEntries(methods.map((name) => [name, memory[name]?.bind(memory)]));
  const warningsAfter = (name: string) => {
    load(name, {}, { store: Object.assign(open(name), offline, { [OWNED_DATABASE]: undefined }) });
    return cluster.log.filter(({ message }) => message.includes("keeps its first one")).length;
  };
  expect(["first", "first", "second"].map(warningsAfter)).toEqual([0, 0, 1]);
  expect(inspect([cluster.log, open("first")], { showHidden: true })).not.toContain("hunter2");
  await cluster.run(1_000);
  expect(connect).not.toHaveBeenCalled();
});

test("a replaced service finishes its work, and gives new calls to the new code", async () => {
  const { caller, cluster, node } = await setUp();
  const define = (tag: string) =>
    defineService("s", {
      calls: { get: (_, ms: number) => cluster.sleep(ms).then(() => tag) },
      reads: { [tag]: () => tag },
      streams: {
        async *ticks(_, count: number) {
          for (let tick = 0; tick < count; tick += 1) yield cluster.sleep(1_000).then(() => tag);
        },
      },
    });
  node.serve(define("old"), replace);
  const [remote, local] = [caller.service(define("old")), node.service(define("old"))];
  const running = [remote.get(1_000), local.get(1_000), collect(remote.ticks(2))];
  const endless = collect(remote.ticks(1_000));
  await cluster.run(500);
  node.serve(define("new"), replace);
  const later = [remote.get(0), local.get(0), Reflect.get(remote, "new")()];
  expect(await cluster.until(Promise.all(later))).toEqual(["new", "new", "new"]);
  expect(await cluster.until(Promise.all(running))).toEqual(["old", "old", ["old", "old"]]);
  expect((await cluster.failure(Reflect.get(remote, "old")())).message).toContain('has the method "old"');
  expect(await cluster.failure(endless)).toMatchObject({ outcome: "unknown" });
  expect(node.stats().services["s"]?.instances).toBe(1);
});

test.each([false, true])("singletons and objects keep their states (strict: %s)", async (strict) => {
  const workload = async (cluster: Simulation) => {
    const node = cluster.nodes[0] as ClusterNode;
    const starts: unknown[] = [];
    const load = (tag: string) => {
      const Counter = defineObject("c", {
        state: () => 0,
        strict,
        calls: { add: (self) => `${tag} ${++self.state}` },
      });
      node.host(Counter, replace);
      node.singleton<string>(
        "job",
        ({ handed }) => {
          starts.push([tag, handed]);
          return () => tag;
        },
        { strict, ...replace },
      );
      return node.object(Counter, "k", { timeoutMs: 60_000 });
    };
    await load("old").add();
    await cluster.sleep(2_000);
    load("skipped");
    expect(await load("new").add()).toBe("new 2");
    await cluster.sleep(2_000);
    expect(starts).toEqual([
      ["old", undefined],
      ["new", "old"],
    ]);
  };
  await simulate({ seeds: 2, nodes: 1, workload });
});

test("simulated nodes may run different definitions without a warning", async () => {
  const { caller, cluster, node } = await setUp();
  node.serve(defineService("s", { reads: { get: () => 1 } }));
  caller.serve(defineService("s", { reads: { get: () => 2 } }));
  expect(cluster.log.filter(({ level }) => level === "warn")).toEqual([]);
});

test("a singleton's state survives an edit whose start throws", async () => {
  const { cluster, node } = await setUp();
  const received: unknown[] = [];
  for (const isBroken of [false, true, true, false]) {
    node.singleton<number>(
      "job",
      ({ handed }) => {
        if (isBroken) throw new Error("typo");
        received.push(handed);
        return () => 7;
      },
      replace,
    );
    await cluster.run(5_000);
  }
  expect(received).toEqual([undefined, 7]);
});

test.each([false, true])("a call after ready() runs a singleton's new code (strict: %s)", async (strict) => {
  const workload = async (sim: Simulation) => {
    const node = sim.nodes[0] as ClusterNode;
    const load = (tag: string) =>
      node.singleton("job", () => ({ handle: () => tag, stop: () => sim.sleep(300) }), {
        strict,
        ...replace,
      });
    for (const tag of ["first", "second", "third"]) {
      const replaced = load("skipped");
      const job = load(tag);
      await (tag === "third" ? replaced : job).ready({ timeoutMs: 60_000 });
      expect(await node.call(strict ? { strictName: "job" } : { name: "job" }, "tag")).toBe(tag);
    }
  };
  await simulate({ seeds: 3, nodes: 1, workload });
});

test("ready() resolves when another node runs the singleton", async () => {
  const { caller, cluster, node } = await setUp();
  await cluster.until(node.singleton("job", () => ({ handle: () => "a" })).ready());
  await cluster.until(caller.singleton("job", () => ({ handle: () => "b" })).ready());
  expect(await cluster.until(caller.call({ name: "job" }, "tag"))).toBe("a");
});

test("ready() ends at its timeout with the error of start, on abort, and when the node stops", async () => {
  const { cluster, node } = await setUp();
  const job = node.singleton("job", () => Promise.reject(new Error("typo")));
  await expect(cluster.until(job.ready({ timeoutMs: 500 }))).rejects.toThrow(/after 500 ms.*typo/);
  await expect(job.ready({ timeout: 1 } as never)).rejects.toMatchObject({ code: "INVALID_ARGUMENT" });
  const controller = new AbortController();
  const aborted = job.ready({ signal: controller.signal });
  controller.abort("gave up");
  await expect(aborted).rejects.toBe("gave up");
  const stopped = job.ready().catch(({ code }) => code);
  await cluster.until(node.stop());
  expect(await cluster.until(stopped)).toBe("BUS_CLOSED");
});

test("reloads keep no old code in memory", async () => {
  const { cluster, node } = await setUp();
  const load = async (on: ClusterNode): Promise<WeakRef<object>> => {
    const code = () => undefined;
    const Type = defineObject("o", { state: () => 0, calls: { code }, onStart: code, onAlarm: code });
    const Service = defineService("s", { calls: { code } });
    on.host(Type, { store: memoryObjects(), ...replace });
    on.serve(Service, replace);
    on.singleton("job", code, replace);
    await Promise.all([on.object(Type, "k").code(), on.service(Service).code(), cluster.sleep(200)]);
    return new WeakRef(code);
  };
  const codes: WeakRef<object>[] = [];
  for (let edit = 0; edit < 5; edit += 1) codes.push(await cluster.until(load(node)));
  await cluster.run(10_000);
  collectGarbage();
  expect(codes.map((code) => code.deref() !== undefined)).toEqual([false, false, false, false, true]);
});
