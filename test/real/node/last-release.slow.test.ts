import { beforeAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { listLocks, lockRows } from "../../../src/addons/web/lock-rows.ts";
import { createPresence, createPubSub, defineService, natsBus, startNode } from "../../../src/index.ts";
import { jetstreamLeases } from "../../../src/jetstream.ts";
import { asEviction } from "../../../src/kernel/internal-symbols.ts";
import { redisLeases } from "../../../src/redis.ts";
import { DISAGREEMENT } from "../../support/disagreements.ts";
import { eventually, WAIT_TIMEOUT_MS } from "../../support/eventually.ts";
import { describeUnless } from "../../support/optional.ts";
import { buildRelease, RELEASE, RELEASE_0_9_0, whyNoRelease } from "../../support/package/released-build.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import { RedisServer } from "../../support/servers/redis-server.ts";

const current = { createPubSub, defineService, jetstreamLeases, natsBus, redisLeases, startNode };
const versions = { current, released: current };
type Version = keyof typeof versions;

const WAIT = { wait: true, timeoutMs: WAIT_TIMEOUT_MS };

const shopOf = (version: Version) =>
  versions[version].defineService("shop", {
    calls: {
      order(_context, count: number) {
        if (count > 1) throw new Error("sold out");
        return { version, count };
      },
    },
    reads: { meta: (context) => context.meta },
    streams: {
      async *prices() {
        yield* [1, 2, 3];
      },
    },
  });

async function load(commit: string): Promise<typeof current> {
  const folder = await buildRelease(commit, "jetstream", "redis");
  const modules = ["index", "jetstream", "redis"].map((name) => import(`${folder}/${name}.js`));
  return Object.assign({}, ...(await Promise.all(modules)));
}

describeUnless(whyNoRelease(RELEASE), "a cluster of the last release and this build", () => {
  let nats: NatsServer;
  let redis: RedisServer;
  let namespace: string;

  beforeAll(async () => {
    [nats, redis] = await Promise.all([NatsServer.start({ jetstream: true }), RedisServer.start()]);
    versions.released = await load(RELEASE);
    return () => Promise.all([nats, redis].map((server) => server[Symbol.asyncDispose]()));
  });

  // A namespace that has been idle would start with a guard period.
  beforeEach(({ task }) => {
    namespace = task.id;
  });

  test("a lock's row leaves out what a released node does not report", async () => {
    const [old, node] = [await start("released"), await start("current")];
    await eventually(() => [old, node].every((each) => each.nodes().length === 2));
    const rows = async () => {
      const { figures, holders } = await listLocks(node.strictNames, undefined, {});
      return lockRows(holders, figures);
    };
    const writer = { permits: 3, take: "all", timeoutMs: WAIT_TIMEOUT_MS } as const;
    let reader: Promise<void> | undefined;
    const whileHeld = async () => {
      expect(await rows()).toMatchObject([
        { name: "api", summary: "3 permits", heldMs: null, waiting: null },
      ]);
      reader = node.strictNames.withLock("api", () => {}, { permits: 3 });
      expect(await rows()).toMatchObject([{ summary: "3 of 3 permits", waiting: null, waitingAtLeast: 1 }]);
    };
    await old.strictNames.withLock("api", whileHeld, writer);
    await reader;
    await using _ = await node.strictNames.lock("db", { timeoutMs: WAIT_TIMEOUT_MS });
    expect((await old.strictNames.list({ prefix: "db" })).holders.size).toBe(1);
  });

  async function start(version: Version, store: "JetStream" | "Redis" | "none" = "JetStream") {
    const library = versions[version];
    const warnings: unknown[] = [];
    const node = await library.startNode({
      cluster: "mixed",
      bus: library.natsBus({ servers: nats.url }),
      leases:
        store === "none"
          ? undefined
          : store === "Redis"
            ? library.redisLeases(redis.url, { namespace })
            : library.jetstreamLeases({ servers: nats.url, replicas: 1, bucket: "mixed" }),
      logger: { debug() {}, info() {}, warn: (_, message) => warnings.push(message), error: console.error },
      failureDetection: { discoveryMs: 50 },
      limits: { callMs: WAIT_TIMEOUT_MS },
    });
    onTestFinished(async () => {
      await node.stop();
      expect(warnings.join("\n")).not.toMatch(DISAGREEMENT);
    });
    return node;
  }

  function startWithDefaults(version: Version, cluster: string, leases = redis.url) {
    const library = versions[version];
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    return library.startNode({
      cluster,
      bus: library.natsBus({ servers: nats.url }),
      leases: library.redisLeases(leases),
      logger,
    });
  }

  test("names move between the releases, and both show the same holders", async () => {
    const nodes = [await start("released", "none"), await start("current", "none")];
    const names = Array.from({ length: 8 }, (_, index) => `device:${index}`);
    for (const caller of nodes) {
      for (const host of nodes) {
        for (const method of ["reregister", "transfer"] as const) {
          const { pid } = host.spawn();
          for (const name of names) await caller.names[method](name, pid);
          await caller.settled();
          for (const node of nodes) expect(node.names.namesOf(pid).toSorted()).toEqual(names);
        }
      }
    }
  });

  test("a released node takes an eviction for a release, as holder and as watcher", async () => {
    const [old, node] = [await start("released", "none"), await start("current", "none")];
    for (const holder of [old, node]) {
      await holder.names.register("leader", holder.spawn());
      await holder.settled();
      await using watch = old.names.watch("leader");
      await watch.next();
      expect(await node.names.unregister("leader", asEviction({}))).toBe(true);
      expect((await watch.next()).value).toMatchObject({ reason: { kind: "released" } });
    }
  });

  test("with the default namespace, both releases share their locks", async () => {
    await using old = await startWithDefaults("released", "kept");
    await using node = await startWithDefaults("current", "kept");
    const inner = () => node.strictNames.withLock("job", () => "ran", { ifAvailable: true });
    expect(await old.strictNames.withLock("job", inner)).toBeUndefined();
    expect(await inner()).toBe("ran");
  });

  test("a node gets no strict name beside a released node with other lease servers", async () => {
    await using other = await RedisServer.start();
    await using old = await startWithDefaults("released", "default", other.url);
    await old.strictNames.withLock("job", () => {});
    await using node = await startWithDefaults("current", "default");
    await expect(node.strictNames.withLock("job", () => {})).rejects.toMatchObject({
      code: "LEASE_MISMATCH",
      node: old.id,
    });
  });

  test("inspect() works in both directions with a released node", async () => {
    const nodes = [await start("released", "none"), await start("current", "none")];
    for (const node of nodes) node.spawn(function worker() {});
    await eventually(() => nodes.every((node) => node.nodes().length === 2));
    for (const asking of nodes) {
      const { counts } = await asking.inspect({ windowMs: 0 });
      for (const { id } of nodes)
        expect(counts).toContainEqual(expect.objectContaining({ node: id, label: "worker", count: 1 }));
    }
  });

  test.each(["table", "bus"] as const)(
    "prefixes work in both directions with a released node and routing %s",
    async (routing) => {
      const nodes = [await start("released", "none"), await start("current", "none")] as const;
      const pubsubs = [
        versions.released.createPubSub(nodes[0], { routing }),
        createPubSub(nodes[1], { routing }),
      ];
      const exact = pubsubs.map((pubsub) => pubsub.messages("a:1"));
      const matching = pubsubs.map((pubsub) => pubsub.matching({ prefix: "a:" }).messages());
      await eventually(() => nodes.every((node) => node.nodes().length === 2));
      for (const node of nodes) await node.settled();
      for (const [message, sender] of pubsubs.entries()) {
        sender.broadcast("a:1", message);
        for (const reader of exact) expect((await reader.next()).value).toBe(message);
        for (const reader of matching) expect((await reader.next()).value).toEqual({ topic: "a:1", message });
      }
    },
  );

  test("a node with another secret refuses to start beside a released node", async () => {
    await start("released", "none");
    const bus = natsBus({ servers: nats.url });
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    await expect(startNode({ cluster: "mixed", bus, logger, secret: "a first secret" })).rejects.toThrow(
      "ROLLCALL_SECRET",
    );
  });

  test("createPubSub refuses another routing than that of a released node", async () => {
    const [released, node] = [await start("released", "none"), await start("current", "none")];
    const open = versions.released.createPubSub;
    open(released, { name: "bus", routing: "bus" });
    open(released, { name: "topics" }).subscribe("news", () => {});
    createPresence(open(released, { name: "presence" })).track(released.spawn(), "room", "ann");
    await eventually(() => node.groups.count("pubsub:bus:") > 0);
    await released.settled();
    expect(() => createPubSub(node, { name: "bus" })).toThrow('has routing "bus"');
    for (const name of ["topics", "presence"])
      expect(() => createPubSub(node, { name, routing: "bus" })).toThrow('has routing "table"');
  });

  describe.each([
    ["released", "current"],
    ["current", "released"],
  ] as const)("a %s node starts first", (first, second) => {
    test(`a ${second} node calls, monitors and inherits a name`, async () => {
      const a = await start(first);
      const holder = a.spawn((message) => message);
      await a.names.register("leader", holder);
      const b = await start(second);
      await eventually(() => b.names.whereis("leader")?.pid === holder.pid);
      const value = { text: "é", list: [1.5, null, 2n ** 60n], date: new Date(7) };
      expect(await b.call({ name: "leader" }, value)).toEqual(value);
      const next = b.spawn();
      await expect(b.names.register("leader", next)).rejects.toMatchObject({ code: "NAME_TAKEN" });
      const waiting = b.names.register("leader", next, WAIT);
      const { down } = b.monitor(holder.pid);
      holder.exit();
      await Promise.all([down, waiting]);
      await eventually(() => a.names.whereis("leader")?.pid === next.pid);
    });

    test(`a ${second} node joins, publishes to and leaves a group`, async () => {
      const received: string[] = [];
      const a = await start(first);
      a.groups.join(
        "room",
        a.spawn((text) => received.push(`a: ${text}`)),
      );
      const b = await start(second);
      const member = b.spawn((text) => received.push(`b: ${text}`));
      b.groups.join("room", member);
      await eventually(() => [a, b].every((node) => node.groups.members("room").length === 2));
      b.groups.publish("room", "hello");
      await eventually(() => received.length >= 2);
      const gaps = a.stats().cluster["tables.gaps"];
      b.groups.leave("room", member);
      await eventually(() => a.groups.members("room").length === 1);
      expect(received.sort()).toEqual(["a: hello", "b: hello"]);
      // A repair would hide that the nodes do not understand each other's broadcasts.
      expect(a.stats().cluster).toMatchObject({ "tables.gaps": gaps, "tables.digestMismatches": 0 });
    });

    test.each([false, true])(
      `a ${second} node takes over a singleton with its state (strict: %s)`,
      async (strict) => {
        const events: string[] = [];
        const candidate = async (version: Version) => {
          const node = await start(version);
          await eventually(() => version === first || node.nodes().length === 2);
          const singleton = node.singleton<string>(
            "job",
            ({ handed = "nothing" }) => {
              events.push(`${version} starts with ${handed}`);
              return { handle: () => version, stop: () => "state" };
            },
            { strict },
          );
          await singleton.ready({ timeoutMs: WAIT_TIMEOUT_MS });
          return node;
        };
        const [a, b] = [await candidate(first), await candidate(second)];
        expect(await b.call(strict ? { strictName: "job" } : { name: "job" }, "who")).toBe(first);
        await a.drain();
        await eventually(() => events.length >= 2);
        expect(events).toEqual([`${first} starts with nothing`, `${second} starts with state`]);
      },
    );

    test(`a ${second} node calls a service and replaces its instance`, async () => {
      const [a, b] = [await start(first), await start(second)];
      a.serve(shopOf(first));
      const Shop = shopOf(second);
      const shop = b.service(Shop, { meta: { user: "ann" }, timeoutMs: WAIT_TIMEOUT_MS });
      expect(await shop.order(1)).toEqual({ version: first, count: 1 });
      await expect(shop.order(2)).rejects.toThrow("sold out");
      expect(await shop.meta()).toEqual({ user: "ann" });
      const prices: number[] = [];
      for await (const price of shop.prices()) prices.push(price);
      expect(prices).toEqual([1, 2, 3]);
      b.serve(Shop);
      await a.drain();
      await eventually(() => b.nodes().every(({ id }) => id !== a.id));
      expect(await shop.order(1)).toEqual({ version: second, count: 1 });
    });

    test.each(["JetStream", "Redis"] as const)(
      `a ${second} node reads the largest metadata on %s`,
      async (store) => {
        const [a, b] = [await start(first, store), await start(second, store)];
        // A node without lease servers gets the holder's server check too.
        const plain = await start(second, "none");
        await eventually(() => a.nodes().length === 3);
        const meta = "m".repeat(8_192 - 3);
        await expect(a.strictNames.register("large", a.spawn(), { meta: `${meta}m` })).rejects.toMatchObject({
          limit: "metadataBytes",
        });
        await a.strictNames.register("large", a.spawn(), { ...WAIT, meta });
        expect(await b.strictNames.lookup("large")).toMatchObject({ meta });
        await eventually(() => a.stats().pendingCalls === 0);
        for (const node of [a, b, plain])
          expect(node.stats().messages).toMatchObject({ malformed: 0, unasked: 0, unknown: 0 });
      },
    );

    test.each(["JetStream", "Redis"] as const)(
      `a ${second} node finds and inherits a strict name on %s`,
      async (store) => {
        const [a, b] = [await start(first, store), await start(second, store)];
        await eventually(() => [a, b].every((node) => node.nodes().length === 2));
        const lease = await a.strictNames.register(
          "billing",
          a.spawn(() => first),
          { ...WAIT, meta: "m" },
        );
        const { pid, token } = lease;
        expect(await b.strictNames.lookup("billing")).toMatchObject({ pid, token, meta: "m" });
        expect([...(await b.strictNames.list()).holders]).toMatchObject([["billing", { pid, token }]]);
        expect(await b.call({ strictName: "billing" }, "who")).toBe(first);
        await expect(b.strictNames.register("billing", b.spawn())).rejects.toMatchObject({
          code: "NAME_TAKEN",
        });
        const waiting = b.strictNames.register("billing", b.spawn(), WAIT);
        await lease.release();
        expect((await waiting).token).toBeGreaterThan(token);
      },
    );

    test.each(["JetStream", "Redis"] as const)(
      `a ${second} node shares a strict name's queue on %s`,
      async (store) => {
        const [a, b] = [await start(first, store), await start(second, store)];
        await eventually(() => [a, b].every((node) => node.nodes().length === 2));
        // Opens the session, so that the node sends each later request at once.
        await b.strictNames.register("other", b.spawn(), WAIT);
        const held = await a.strictNames.register("stock", a.spawn(), WAIT);
        const waiters = [b, a, a, b, b, a, b, a];
        const served: number[] = [];
        const turns: Promise<void>[] = [];
        for (const [index, node] of waiters.entries()) {
          const turn = node.strictNames.register("stock", node.spawn(), WAIT).then((lease) => {
            served.push(index);
            return lease.release();
          });
          turns.push(turn);
          // The server answers in order, so the waiter has its ticket after this refusal.
          await expect(node.strictNames.register("stock", node.spawn())).rejects.toMatchObject({
            code: "NAME_TAKEN",
          });
        }
        await Promise.all([held.release(), ...turns]);
        expect(served).toEqual([...waiters.keys()]);
      },
    );
  });
});

describeUnless(whyNoRelease(RELEASE_0_9_0), "a node of 0.9.0", () => {
  test("is refused whichever node starts first, and the running node goes on", async () => {
    const old = await load(RELEASE_0_9_0);
    await using nats = await NatsServer.start();
    const logger = { debug() {}, info() {}, warn() {}, error() {} };
    const start = (library: typeof current) =>
      library.startNode({ cluster: "old", bus: library.natsBus({ servers: nats.url }), logger });
    for (const [first, second, remedy] of [
      [old, current, "Upgrade all nodes to 0.10.0 first"],
      [current, old, "Upgrade the older one first"],
    ] as const) {
      await using running = await start(first);
      const starting = start(second);
      await expect(starting).rejects.toMatchObject({
        code: "INCOMPATIBLE_VERSION",
        message: expect.stringContaining(remedy),
      });
      expect(await running.call(running.spawn(() => "runs").pid, "?")).toBe("runs");
    }
  });
});
