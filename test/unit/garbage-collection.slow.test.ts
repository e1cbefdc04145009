// In each test, a process, listener or client uses a feature and ends. After a garbage collection, a `WeakRef` to its handler
// must be empty, while the nodes still run. To see what keeps an object, call `v8.writeHeapSnapshot()` after that collection,
// and read the object's retainers in Chrome's DevTools.
import { channel } from "node:diagnostics_channel";
import { once } from "node:events";
import { createServer } from "node:http";
import { setFlagsFromString } from "node:v8";
import { runInThisContext } from "node:vm";
import { Server } from "socket.io";
import { io as connectSocket } from "socket.io-client";
import { beforeAll, describe, expect, test } from "vitest";
import { WebSocket } from "ws";
import { z } from "zod";
import { createChannels } from "../../src/channels.ts";
import { connect } from "../../src/channels-client.ts";
import { startService } from "../../src/http.ts";
import {
  type ClusterNode,
  createPresence,
  createPubSub,
  defineObject,
  defineService,
  type KeyedRole,
  keepNewest,
  type Process,
  type Resolver,
  serviceNamed,
} from "../../src/index.ts";
import { createAdapter } from "../../src/socket-io.ts";
import { type Simulation, simulate } from "../../src/testing.ts";
import { collectGarbage } from "../support/memory/heap.ts";

/** Virtual time for messages to arrive, and for grace periods to pass. */
const SETTLE_MS = 3_000;
/** A timeout that outlasts each test, so that a timer that is not cancelled counts as a leak. */
const LONG = { timeoutMs: 600_000 };

interface Fixture {
  readonly sim: Simulation;
  readonly a: ClusterNode;
  readonly b: ClusterNode;
  /** Marks an object that must be garbage after the test. */
  track<T extends object>(label: string, value: T): T;
  /** Keeps an object in memory until after the check, as a program would. */
  keep<T>(value: T): T;
}

/** Checks that all tracked objects are collected while both nodes still run. */
async function expectFreed(use: (fixture: Fixture) => Promise<void>): Promise<void> {
  const tracked: { label: string; reference: WeakRef<object> }[] = [];
  const kept: unknown[] = [];
  const track: Fixture["track"] = (label, value) => {
    tracked.push({ label, reference: new WeakRef(value) });
    return value;
  };
  const keep: Fixture["keep"] = (value) => {
    kept.push(value);
    return value;
  };
  await simulate({
    seeds: 1,
    nodes: 2,
    workload(sim) {
      const [a, b] = sim.nodes as [ClusterNode, ClusterNode];
      return use({ sim, a, b, track, keep });
    },
    async check(sim) {
      await sim.sleep(SETTLE_MS);
      finishCompiling();
      collectGarbage();
      expect(tracked).not.toEqual([]);
      expect(tracked.filter(({ reference }) => reference.deref()).map(({ label }) => label)).toEqual([]);
    },
  });
}

/** V8 optimizes functions on other threads, and keeps what they refer to in memory until it has finished. */
function finishCompiling(): void {
  setFlagsFromString("--allow-natives-syntax");
  runInThisContext("%FinalizeOptimization()");
  setFlagsFromString("--no-allow-natives-syntax");
}

const ignore = (): void => {};

// The check of gauges keeps ended sessions and connections in memory, so it is off in this file.
beforeAll(() => {
  const gauges = Object.assign(channel("rollcall:gauges"), { publish: ignore });
  return () => Reflect.deleteProperty(gauges, "publish");
});

const Counter = defineObject("counter", { state: () => ({ n: 0 }), calls: {}, reads: { n: ({ n }) => n } });

const PROCESS_USES: Record<string, (fixture: Fixture, process: Process) => Promise<unknown>> = {
  async names({ a, b }, process) {
    await a.names.register("name", process, LONG);
    await b.names.waitFor("name", LONG);
    for (const node of [a, b]) await node.call({ name: "name" }, 1, LONG);
    b.names.register("name", b.spawn(), { wait: true, ...LONG }).catch(ignore);
  },
  async "strict names"({ a, b }, process) {
    await a.strictNames.register("name", process, LONG);
    for (const node of [a, b]) await node.call({ strictName: "name" }, 1, LONG);
  },
  async "queues for names"({ a, b }, process) {
    for (const kind of ["names", "strictNames"] as const) {
      await b[kind].register("name", b.spawn());
      a[kind].register("name", process, { wait: true, ...LONG }).catch(ignore);
    }
  },
  async "groups, picks and multicalls"({ a, b }, process) {
    a.groups.join("group", [process, a.spawn(ignore)]);
    await a.settled();
    for (const node of [a, b]) {
      node.groups.publish("group", 1, { except: process });
      for (const strategy of ["roundRobin", { hash: "key" }] as const) node.groups.pick("group", strategy);
      await node.multicall({ group: "group" }, 1, LONG);
    }
  },
  async "a group of another scope, and left it"({ a }, process) {
    const { groups } = await a.scope("other");
    groups.join("group", process);
    groups.publish("group", 1);
    groups.leave("group", process);
  },
  async "calls and monitors"({ a, b, keep }, process) {
    for (const node of [a, b]) {
      node.monitor(process);
      await node.call(process, 1, { signal: keep(new AbortController()).signal, ...LONG });
      await a.call(node.spawn(ignore), 1, { from: process, signal: process.signal, ...LONG });
    }
  },
  async "topics and presence"({ a, b, keep, sim }, process) {
    for (const routing of ["table", "bus"] as const) {
      const here = keep(createPubSub(a, { name: routing, routing }));
      const there = keep(createPubSub(b, { name: routing, routing }));
      for (const subscriber of [process, ignore]) here.subscribe("topic", subscriber);
      keep(createPresence(here)).track(process, "topic", "ann");
      await sim.sleep(SETTLE_MS);
      await keep(createPresence(there)).fetch("topic");
      for (const pubsub of [here, there]) pubsub.broadcast("topic", 1);
    }
  },
};

// The stack trace of an error refers to the handler that threw it.
describe.each(["exit", "throw"])("a process that ends by %s is freed", (end) => {
  test.each(Object.entries(PROCESS_USES))("after it used %s", (_feature, use) =>
    expectFreed(async (fixture) => {
      const { a, sim, track } = fixture;
      const process: Process = a.spawn(
        track("handler", async (message: unknown) => {
          if (message === "throw")
            throw new AggregateError([new Error("part")], "failed", { cause: new Error("cause") });
          if (message === "exit") process.exit();
        }),
        { onError: "exit" },
      );
      await use(fixture, process);
      await sim.sleep(SETTLE_MS);
      a.send(process, end);
      await process.exited;
    }),
  );
});

test("a resolver is freed with its name", () =>
  expectFreed(async ({ a, b, sim, track }) => {
    sim.partition([a], [b]);
    await sim.sleep(15_000);
    for (const node of [a, b]) {
      const resolve = (): Resolver => track<Resolver>("resolver", (clash) => keepNewest(clash));
      await node.names.register("name", node.spawn(), { resolve: resolve() });
      await expect(node.names.register("name", node.spawn(), { resolve: resolve() })).rejects.toThrow();
    }
    sim.heal();
    await sim.settle();
    await a.names.unregister("name");
  }));

test("a listener on the signal of a lock with several names is freed", () =>
  expectFreed(({ a, track }) =>
    a.strictNames.withLock(["x", "y"], ({ signal }) =>
      signal.addEventListener(
        "abort",
        track("listener", () => undefined),
      ),
    ),
  ));

test("a cancelled monitor is freed", () =>
  expectFreed(async ({ a, b, track }) => {
    for (const node of [a, b]) {
      const monitor = a.monitor(node.spawn());
      monitor.down.then(
        track("listener", () => {}),
        ignore,
      );
      await a.settled();
      monitor.cancel();
    }
  }));

test.each(["break", "abort"])("a watch that ends by %s is freed", (end) =>
  expectFreed(async ({ a, b, keep, track }) => {
    b.host(Counter);
    const controller = keep(new AbortController());
    const options = { signal: controller.signal };
    const watches = {
      nodes: a.watchNodes(options),
      names: a.names.watch("name", options),
      strictNames: a.strictNames.watch("name", options),
      groups: a.groups.watch(undefined, options),
      presence: keep(createPresence(createPubSub(a))).watch("topic", options),
      object: a.watch(Counter, "key", "n", options),
    };
    for (const [label, watch] of Object.entries(watches)) {
      const iterator = track(label, watch[Symbol.asyncIterator]());
      await iterator.next();
      if (end === "break") await iterator.return?.();
    }
    if (end === "abort") controller.abort();
  }),
);

test.each(["table", "bus"] as const)("a prefix's former listener is freed with routing %s", (routing) =>
  expectFreed(async ({ a, b, keep, sim, track }) => {
    const here = keep(createPubSub(a, { routing }));
    const subscription = keep(here.matching({ prefix: "a" })).subscribe(track("listener", async () => {}));
    await sim.sleep(SETTLE_MS);
    for (const pubsub of [here, createPubSub(b, { routing })]) pubsub.broadcast("ab", 1);
    await sim.sleep(SETTLE_MS);
    subscription.unsubscribe();
  }),
);

test.each(["table", "bus"] as const)("a topic's former listener is freed with routing %s", (routing) =>
  expectFreed(async ({ a, b, keep, sim, track }) => {
    const here = keep(createPubSub(a, { routing }));
    const { signal } = keep(new AbortController());
    here.subscribe("shared", ignore);
    for (const topic of ["shared", "own"]) {
      const subscription = here.subscribe(
        topic,
        track(topic, async () => {}),
        { signal },
      );
      await sim.sleep(SETTLE_MS);
      for (const pubsub of [here, createPubSub(b, { routing })]) pubsub.broadcast(topic, 1);
      await sim.sleep(SETTLE_MS);
      subscription.unsubscribe();
    }
  }),
);

test("a closed service is freed", () =>
  expectFreed(async ({ a, b, track }) => {
    const instance = a.serve(defineService("service", { calls: { run: track("method", async () => 1) } }));
    for (const node of [a, b]) await node.service(serviceNamed("service"), LONG)["run"]?.();
    await instance.close();
  }));

test("a service's finished calls and streams are freed", () =>
  expectFreed(async ({ a, b, keep, track }) => {
    const Service = defineService("service", {
      calls: { run: async (context) => void track("call", context.signal) },
      streams: {
        async *count(context) {
          track("stream", context.signal);
          for (;;) yield 1;
        },
      },
    });
    a.serve(Service);
    for (const node of [a, b]) {
      const service = keep(node.service(Service, LONG));
      await service.run();
      for await (const _ of track("reader", service.count())) break;
    }
  }));

test.each(["done", "throw", "break", "abort", "cancel", "exit"])(
  "a stream that ends by %s is freed, and so is its reader",
  (end) =>
    expectFreed(async ({ a, b, keep, track }) => {
      async function* source({ signal }: { signal: AbortSignal }) {
        track("signal", signal);
        yield track("item", {});
        if (end === "throw") throw track("error", new Error("failed"));
        if (end !== "done") await new Promise(ignore);
      }
      for (const node of [a, b]) {
        const controller = keep(new AbortController());
        const stream = a.streams.spawn((context) => track("source", source(context)));
        await a.names.register(node.name, track("stream", stream));
        const reader = track("reader", node.streams.read(stream.pid, { signal: controller.signal }));
        await reader.next();
        const next = reader.next().catch(ignore);
        if (end === "break") await reader.return?.();
        if (end === "abort") controller.abort("aborted");
        if (end === "cancel") await node.streams.cancel(stream.pid);
        if (end === "exit") stream.exit();
        await next;
      }
    }),
);

test("a lingering stream frees its source and its former readers", () =>
  expectFreed(async ({ a, b, keep, track }) => {
    const { pid } = keep(a.streams.spawn(track("source", [1, 2]), { lingerMs: Number.POSITIVE_INFINITY }));
    for (const node of [a, b]) for await (const _ of track("reader", node.streams.read(pid))) break;
  }));

describe.each([false, true])("with strict: %s", (strict) => {
  test("a singleton that has left is freed", () =>
    expectFreed(async ({ a, b, track }) => {
      for (const node of [a, b]) {
        const start = track("start", () => ({ handle: track("handler", () => 1) }));
        const singleton = node.singleton("job", start, { strict });
        await singleton.ready();
        await node.settled();
        await a.call(strict ? { strictName: "job" } : { name: "job" }, 1, LONG);
        await singleton.leave();
        await node.settled();
      }
    }));

  test("a singleton frees its ended runs, even an abandoned start", () =>
    expectFreed(async ({ a, sim, track }) => {
      let runs = 0;
      a.singleton(
        "job",
        async ({ fail, signal }) => {
          if (++runs > 2) return undefined;
          track("signal", signal);
          fail("closed");
          if (runs === 2) await track("wait", new Promise(() => {}));
          return { stop: () => track("state", {}) };
        },
        { strict, abandonStartMs: 10_000 },
      );
      await sim.sleep(40_000);
      expect(runs).toBe(3);
    }));

  test.each(["loses its key", "fails", "is left"])("a family's job that %s is freed", (end) =>
    expectFreed(async ({ a, b, keep, sim, track }) => {
      const keys = new Set(["x", "y"]);
      const failures: (() => void)[] = [];
      let runs = 0;
      const start = ({ fail }: KeyedRole<unknown>) => {
        if (++runs > 2) return undefined;
        failures.push(() => fail(new Error("closed")));
        return { handle: track("handler", () => 1) };
      };
      const families = [a, b].map((node) => node.singletons("feed", start, { keys, strict }));
      await families[0]?.refresh();
      for (const key of keys)
        await a.call(strict ? { strictName: `feed:${key}` } : { name: `feed:${key}` }, 1, LONG);
      for (const fail of failures.splice(0)) if (end === "fails") fail();
      if (end === "loses its key") keys.clear();
      for (const family of families)
        await (end === "is left" ? track("family", family).leave() : keep(family).refresh());
      await sim.sleep(SETTLE_MS);
    }),
  );

  test.each(["is idle", "loses its host"])("an object that %s is freed", (end) =>
    expectFreed(async ({ a, b, keep, sim, track }) => {
      const Type = defineObject("type", {
        strict,
        idleMs: 500,
        state: () => ({ n: 0 }),
        calls: { add: (self) => ++track("state", track("self", self).state).n },
      });
      const host = a.host(Type, { store: sim.objects });
      for (const node of [a, b]) await keep(node.object(Type, "key", LONG)).add();
      if (end === "loses its host") await track("host", host).close();
    }),
  );
});

class BlockedWebSocket extends WebSocket {
  constructor() {
    super("ws://127.0.0.1:3001");
  }
}

test.each([
  ["WebSocket", WebSocket, 0],
  ["long polling", BlockedWebSocket, 90_000],
])("a closed channel client is freed on both sides over %s", (_name, transport, expiryMs) =>
  expectFreed(async ({ a, keep, sim, track }) => {
    a.host(Counter);
    const app = createChannels(a, {
      connect: ({ token }) => (token ? track("user", { id: token }) : { id: "stays" }),
    })
      .channel("room", {
        history: true,
        presence: true,
        join(visit) {
          visit.track({});
          return true;
        },
        accepts: { say: z.object({}) },
        emits: { said: z.object({}) },
        on: { say: (_payload, { broadcast }) => broadcast("said", {}) },
      })
      .live("counter:*", Counter, { join: () => true, read: "n" })
      .attach(createServer().listen(3000, "127.0.0.1"));
    const visit = async (token: string, listener: () => void) => {
      const client = connect<typeof app>("http://127.0.0.1:3000/socket", { token: () => token, transport });
      client.channel("room").on("said", listener);
      client.live("counter:key").subscribe(listener);
      await client.channel("room").push("say", {});
      await sim.eventually(() => client.live("counter:key").get().status === "live");
      return client;
    };
    // The first client creates what the room's clients share.
    const first = await visit(
      "ann",
      track("listener", () => {}),
    );
    keep(await visit("", ignore));
    first.close();
    await sim.sleep(expiryMs);
  }),
);

test.each([{}, { connectionStateRecovery: {} }])(
  "a closed Socket.IO socket is freed with options %j",
  (options) =>
    expectFreed(async ({ a, b, keep, sim, track }) => {
      const server = createServer().listen(3000, "127.0.0.1");
      const here = keep(new Server(server, { ...options, adapter: createAdapter(a) }));
      const there = keep(new Server(createServer(), { ...options, adapter: createAdapter(b) }));
      const client = connectSocket("http://127.0.0.1:3000", { transports: ["websocket"], forceNew: true });
      client.on("ask", (reply) => reply(1));
      const [socket] = await once(here.sockets, "connection");
      await track("socket", socket).join("room");
      await sim.sleep(SETTLE_MS);
      expect(await there.to("room").timeout(1_000).emitWithAck("ask")).toEqual([1]);
      expect(await there.fetchSockets()).toHaveLength(1);
      client.io.reconnection(false).engine.close();
    }),
);

test.each(["deleted", "expired"])("an HTTP session is freed once it has been %s", (end) =>
  expectFreed(async ({ a, b, keep, sim, track }) => {
    const { url } = keep(await startService(a, { host: "127.0.0.1", port: 0, tokens: false }));
    // A session's handler is not public, so intercept it.
    const spawn = a.spawn.bind(a);
    Object.assign(a, {
      spawn: (handler = ignore, options = {}) => spawn(track("handler", handler), options),
    });
    const request = async (method: string, path: string): Promise<string> => {
      const response = await fetch(new URL(path, url), { method });
      expect(response.ok).toBe(true);
      return response.text();
    };
    const session = `/v1/sessions/${JSON.parse(await request("POST", "/v1/sessions")).session}`;
    for (const kind of ["names", "strict-names", "groups"]) await request("PUT", `${session}/${kind}/key`);
    await a.settled();
    b.groups.publish("key", 1);
    await request("GET", `${session}/events`);
    if (end === "deleted") await request("DELETE", session);
    else await sim.eventually(() => a.groups.count("key") === 0);
  }),
);

// A program can end thousands of processes within half a second, so no periodic timer may keep them.
test("a process whose call had to wait is garbage as soon as it has ended", () =>
  simulate({
    seeds: 1,
    nodes: 1,
    async workload(sim) {
      const [node] = sim.nodes as [ClusterNode];
      const play = async () => {
        const handler = () => 1;
        const process = node.spawn(handler);
        await Promise.all([node.call(process, 1, LONG), node.call(process, 2, LONG)]);
        process.exit();
        return new WeakRef(handler);
      };
      const handler = await play();
      await sim.sleep(10);
      finishCompiling();
      collectGarbage();
      expect(handler.deref()).toBeUndefined();
    },
  }));
