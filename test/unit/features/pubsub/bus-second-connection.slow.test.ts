import { expect, test } from "vitest";
import { type Bus, type BusConnectOptions, createPresence, createPubSub } from "../../../../src/index.ts";
import { isNodeId } from "../../../../src/kernel/ids.ts";
import { asInternal } from "../../../../src/kernel/internal-symbols.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { serveWithoutSockets } from "../../../support/channels/channels-connection.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Starts `b` with one connection, and `a` with a second one for topics, which the network calls "a2". */
async function setUp(seed: string) {
  const shells = new Shells(seed);
  const second = {
    isRefused: false,
    dialMs: 0,
    checks: 0,
    flushes: 0,
    frames: 0,
    options: undefined as BusConnectOptions | undefined,
  };
  const connectAgain: Bus["connect"] = async (options) => {
    if (second.isRefused) throw new Error("maximum connections exceeded");
    second.options = options;
    if (second.dialMs > 0) await pause(shells.clock, second.dialMs);
    const failOverIfSilent = (): void => {
      second.checks += 1;
    };
    const connection = await shells.network.bus("a2").connect(options);
    const flushNow = connection.flush.bind(connection);
    const flush = (): Promise<void> => {
      second.flushes += 1;
      return flushNow();
    };
    const publishNow = connection.publish.bind(connection);
    const publish: typeof publishNow = (...args) => {
      second.frames += 1;
      return publishNow(...args);
    };
    return Object.assign(connection, { failOverIfSilent, flush, publish });
  };
  const bus: Bus = {
    kind: "memory",
    connect: async (options) =>
      Object.assign(await shells.network.bus("a").connect(options), { connectAgain }),
  };
  const [a, b] = [await shells.start("a", { bus }), await shells.start("b")];
  const onB = createPubSub(b, { routing: "bus" });
  const got: unknown[] = [];
  onB.subscribe("x", (message) => void got.push(message));
  await shells.until(b.settled());
  return { shells, a, b, onB, got, second };
}

test("a second connection that has closed for good is opened again", async () => {
  const { shells, a, b, onB, got, second } = await setUp("closed");
  const onA = createPubSub(a, { routing: "bus" });
  onA.subscribe("y", (message) => void got.push(message));
  await shells.until(a.settled());
  // The peer sees a higher epoch than a new connection begins with.
  shells.network.disconnect("a2");
  shells.network.reconnect("a2");
  await shells.until(a.settled());
  shells.network.disconnect("a2");
  shells.network.kill("a2");
  second.options?.onStatus({ kind: "closed", unauthorized: true });
  onA.broadcast("x", "from a");
  await shells.until(a.settled());
  await shells.until(b.settled());
  onB.broadcast("y", "from b");
  await shells.run(20);
  expect(got).toEqual(["from a", "from b"]);
});

test("a presence that left during a silent loss of the second connection disappears at the reconnect", async () => {
  const { shells, a, onB } = await setUp("ghost");
  const [process, presence] = [a.spawn(), createPresence(onB)];
  createPresence(createPubSub(a, { routing: "bus" })).track(process, "room", "ann");
  await shells.until(a.settled());
  await shells.until(presence.watch("room").next());
  shells.network.disconnectUnnoticed("a2");
  process.exit();
  await shells.run(7_000);
  expect(Object.keys(presence.list("room"))).toEqual(["ann"]);
  shells.network.reconnect("a2");
  await shells.run(50);
  expect(presence.list("room")).toEqual({});
  // Singletons and objects take a reconnect for a sign that the node was cut off.
  expect(a.stats()).toMatchObject({ topicGaps: 1, reconnects: 0 });
});

test("messages that the sender's goodbye overtakes are delivered", async () => {
  const { shells, a, got } = await setUp("goodbye");
  const onA = createPubSub(a, { routing: "bus" });
  const end = shells.network.clog("a2", "b", 500);
  onA.broadcast("x", "last");
  await shells.until(a.stop());
  await shells.run(600);
  end();
  expect(got).toEqual(["last"]);
});

test("a process's last broadcast can arrive after down", async () => {
  const { shells, a, b, got } = await setUp("down");
  const onA = createPubSub(a, { routing: "bus" });
  const worker = a.spawn();
  void b.monitor(worker.pid).down.then(() => got.push("down"));
  await shells.until(a.settled());
  const end = shells.network.clog("a2", "b", 500);
  onA.broadcast("x", "last");
  await shells.run(100);
  worker.exit();
  await shells.run(600);
  end();
  expect(got).toEqual(["down", "last"]);
});

test("Rollcall's own flushes do not wait for stalled topics", async () => {
  const { shells, a } = await setUp("stalled");
  createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  shells.network.disconnect("a2");
  await shells.until(a.flushed(asInternal({})));
  await expect(shells.until(a.flushed())).rejects.toThrow(/timed out/);
  shells.network.reconnect("a2");
});

test("a channel join fails while the second connection is refused", async () => {
  const { shells, a, second } = await setUp("refused");
  second.isRefused = true;
  const served = serveWithoutSockets(a, { routing: "bus" });
  const join = async () => {
    const client = served.connect();
    client.send("1", "1", "room:1", "phx_join", {});
    await shells.run(1_500);
    return client.transport.take()[0]?.[4];
  };
  expect(await join()).toMatchObject({ status: "error" });
  second.isRefused = false;
  await shells.run(1_500);
  expect(await join()).toMatchObject({ status: "ok" });
});

test("stop() waits for a second connection that is being opened, if messages wait for it", async () => {
  const { shells, a, got, second } = await setUp("stop while opening");
  second.dialMs = 200;
  createPubSub(a, { routing: "bus" }).broadcast("x", "last");
  await shells.until(a.stop());
  await shells.run(20);
  expect(got).toEqual(["last"]);
  // Peers would take its disconnect advisory for the node's.
  expect(isNodeId(second.options?.clientName)).toBe(false);
});

test("the second connection checks its server when it stalls, and when the first one reconnects", async () => {
  const { shells, a, second } = await setUp("frozen");
  const onA = createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  await shells.run(3_000);
  expect(second.checks).toBe(0);
  shells.network.disconnect("a");
  shells.network.reconnect("a");
  expect(second.checks).toBe(1);
  shells.network.disconnectUnnoticed("a2");
  onA.broadcast("x", 1);
  await shells.run(6_000);
  expect(second.checks).toBe(2);
  shells.network.reconnect("a2");
});

test("flushed() waits until a message that a silent loss has swallowed is sent again", async () => {
  const { shells, a, got } = await setUp("flushed");
  const onA = createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  shells.network.disconnectUnnoticed("a2");
  onA.broadcast("x", 1);
  let isFlushed = false;
  const flushed = a.flushed().then(() => {
    isFlushed = true;
  });
  shells.network.noticeDrop("a2");
  await shells.run(500);
  expect(isFlushed).toBe(false);
  shells.network.reconnect("a2");
  await shells.until(flushed);
  await shells.run(10);
  expect(got).toEqual([1]);
});

test("a reconnect of the second connection repairs presences, and renews only wanted topics", async () => {
  const { shells, a, b, onB } = await setUp("renewal");
  const onA = createPubSub(a, { routing: "bus" });
  const presence = createPresence(onA);
  await shells.until(presence.watch("room").next());
  await shells.run(7_000);
  const before = shells.network.subscriptions;
  const subscription = onA.subscribe("gone", () => {});
  await shells.until(a.settled());
  shells.network.disconnect("a2");
  subscription.unsubscribe();
  createPresence(onB).track(b.spawn(), "room", "bob");
  await shells.run(7_000);
  shells.network.reconnect("a2");
  await shells.run(100);
  expect(Object.keys(presence.list("room"))).toEqual(["bob"]);
  // The one more is the topic that b now tracks.
  expect(shells.network.subscriptions).toBe(before + 1);
});

test("messages wait for the node's first connection too, because only that shows who is back", async () => {
  const { shells, a, got } = await setUp("both");
  const onA = createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  for (const name of ["a", "a2"]) shells.network.disconnect(name);
  onA.broadcast("x", 1);
  shells.network.reconnect("a2");
  await shells.run(500);
  expect(got).toEqual([]);
  shells.network.reconnect("a");
  await shells.eventually(() => got.length === 1, 1_000);
});

test("thousands of concurrent fetches are complete even if their first requests are lost", async () => {
  const { shells, a, b, onB } = await setUp("many fetches");
  const topics = Array.from({ length: 2_100 }, (_, user) => `user:${user}`);
  const [process, presence] = [b.spawn(), createPresence(createPubSub(a, { routing: "bus" }))];
  for (const topic of topics) createPresence(onB).track(process, topic, "bob");
  await shells.until(Promise.all([a.settled(), b.settled()]));
  await shells.run(6_000);
  const heal = shells.network.deafen("a2", "b");
  const fetched = Promise.all(topics.map((topic) => presence.fetch(topic)));
  await shells.run(100);
  heal();
  expect((await shells.until(fetched)).filter((list) => "bob" in list)).toHaveLength(topics.length);
});

test("stop() sends a backlog without a ping for each message", async () => {
  const { shells, a, got, second } = await setUp("backlog");
  const onA = createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  for (let user = 0; user < 5_000; user += 1) onA.broadcast(`user:${user}`, 1);
  onA.broadcast("x", "last");
  const before = second.flushes;
  await shells.until(a.stop());
  await shells.eventually(() => got.length === 1, 1_000);
  expect(second.flushes - before).toBe(1);
});

test("stop() warns of a backlog that the server does not take", async () => {
  const { shells, a } = await setUp("lost backlog");
  const onA = createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  shells.network.disconnectUnnoticed("a2");
  for (let user = 0; user < 12; user += 1) onA.broadcast(`user:${user}`, new Uint8Array(500_000));
  await shells.until(a.stop());
  expect(JSON.stringify(shells.log)).toContain("Await flushed() before stop()");
});

test("waits name the reason why the second connection cannot reconnect", async () => {
  const { shells, a, second } = await setUp("refused reconnect");
  createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  shells.network.disconnect("a2");
  second.options?.onStatus({ kind: "warning", message: "maximum connections exceeded" });
  await shells.run(1_500);
  expect(JSON.stringify(shells.log)).not.toContain("cannot be opened");
  await expect(shells.until(a.settled())).rejects.toThrow(/second connection.*maximum connections/);
  shells.network.reconnect("a2");
  await shells.run(5_000);
  await shells.until(a.settled());
});

test("a move that was cut short counts as a gap, and repairs presences", async () => {
  const { shells, a, b, onB, second } = await setUp("cut short");
  const presence = createPresence(createPubSub(a, { routing: "bus" }));
  await shells.until(presence.watch("room").next());
  const heal = shells.network.deafen("b", "a2");
  createPresence(onB).track(b.spawn(), "room", "bob");
  await shells.run(7_000);
  heal();
  for (const isComplete of [true, false]) {
    second.options?.onStatus({ kind: "moved", serverId: "other", isComplete });
    await shells.run(50);
    expect(Object.keys(presence.list("room"))).toEqual(isComplete ? [] : ["bob"]);
  }
  expect(a.stats().topicGaps).toBe(1);
});

test("a move's subscriptions for replies end with it", async () => {
  const { shells, a, second } = await setUp("pongs");
  createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  const [before, move] = [shells.network.subscriptions, new AbortController()];
  const ping = async () => second.options?.pingServers?.(move.signal);
  expect(await shells.until(ping())).toHaveLength(1);
  const interrupted = ping();
  move.abort();
  expect(await interrupted).toBeUndefined();
  await shells.run(50);
  expect(shells.network.subscriptions).toBe(before);
});

test("a move's ping fails if a peer does not reply", async () => {
  const { shells, a, second } = await setUp("no pong");
  createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  shells.network.deafen("b", "a2");
  const ping = async () => second.options?.pingServers?.(new AbortController().signal);
  expect(await shells.until(ping())).toBeUndefined();
});

test("stop() writes its whole backlog, over several turns", async () => {
  const { shells, a, got, second } = await setUp("turns");
  const onA = createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  for (let user = 0; user < 7_000; user += 1) onA.broadcast(`user:${user}`, 1);
  onA.broadcast("x", "last");
  const { flushes, frames } = second;
  const stopped = a.stop();
  // Only microtasks run, because the virtual clock stands still.
  await new Promise(setImmediate);
  expect(second.frames - frames).toBe(512);
  expect(second.flushes).toBe(flushes);
  await shells.until(stopped);
  await shells.eventually(() => got.length === 1, 1_000);
});

test("a slow server is checked again after it has answered a check", async () => {
  const { shells, a, second } = await setUp("slow, then frozen");
  const onA = createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  const end = shells.network.clog("(server)", "a2", 2_500);
  for (let sent = 0; sent < 25; sent += 1) {
    onA.broadcast("x", sent);
    await shells.run(200);
  }
  expect(second.checks).toBe(2);
  end();
});

test.each([
  ["waits for peers on other servers", "other", true],
  ["does not wait for peers on the same server", "memory-1", false],
])("renewing many subscriptions %s", async (seed, serverId, isPaused) => {
  const { shells, a, b, onB, got } = await setUp(seed);
  const onA = createPubSub(a, { routing: "bus" });
  const process = a.spawn((message) => void got.push(message));
  for (let user = 0; user < 5_000; user += 1) onA.subscribe(`user:${user}`, process);
  await shells.until(a.settled());
  const before = shells.network.subscriptions;
  const end = shells.network.clog("a", "b", 1_500);
  shells.network.disconnect("a2");
  shells.network.reconnect("a2", { serverId });
  const sent = b.settled().then(() => onB.broadcast("user:4999", "hello"));
  await shells.run(1_000);
  expect(shells.network.subscriptions < before - 500).toBe(isPaused);
  end();
  await shells.until(sent);
  await shells.eventually(() => got.length === 1, 100);
});

test("messages of a node that was declared down are not delivered", async () => {
  const { shells, a, b, got } = await setUp("down");
  const onA = createPubSub(a, { routing: "bus" });
  await shells.until(a.settled());
  shells.network.clog("a2", "b", 15_000);
  onA.broadcast("x", "late");
  shells.network.deafen("a", "b");
  await shells.run(16_000);
  expect([b.nodes().length, got]).toEqual([1, []]);
});

test.each(["disconnect", "disconnectUnnoticed"] as const)(
  "a node without topics holds up no other, and returns: %s",
  async (fault) => {
    const { shells, a, b, onB } = await setUp(fault);
    const presence = createPresence(onB);
    createPresence(createPubSub(a, { routing: "bus" })).track(a.spawn(), "room", "ann");
    await shells.until(a.settled());
    await shells.until(presence.watch("room").next());
    shells.network[fault]("a2");
    await shells.run(12_000);
    expect([a, b].map((node) => node.stats().topicProblem)).toEqual([
      expect.stringContaining("connection for topics"),
      null,
    ]);
    expect(presence.list("room")).toEqual({});
    for (const node of [b, await shells.start("late")]) {
      const other = createPresence(createPubSub(node, { routing: "bus" }));
      expect(await shells.until(other.fetch("hall", { timeoutMs: 100 }))).toEqual({});
      await shells.until(node.settled({ timeoutMs: 100 }));
    }
    shells.network.reconnect("a2");
    await shells.until(a.settled());
    await shells.run(100);
    expect([a.stats().topicProblem, Object.keys(presence.list("room"))]).toEqual([null, ["ann"]]);
    shells.network.disconnect("a2");
    await expect(shells.until(b.settled({ timeoutMs: 1_000 }))).rejects.toMatchObject({ lagging: [a.id] });
  },
);

test("a node that is deaf without knowing it is left out until it replies", async () => {
  const { shells, a, b, onB } = await setUp("deaf");
  const presence = createPresence(onB);
  createPresence(createPubSub(a, { routing: "bus" })).track(a.spawn(), "room", "ann");
  await shells.until(a.settled());
  const heal = shells.network.deafen("b", "a2");
  await shells.run(11_000);
  await shells.until(b.settled({ timeoutMs: 100 }));
  expect((await shells.until(presence.watch("room").next())).value).toEqual({ kind: "state", presences: {} });
  heal();
  await shells.run(2_500);
  expect(Object.keys(presence.list("room"))).toEqual(["ann"]);
});

/** Starts more nodes with topics than one round of probes covers. */
async function addPeers(shells: Shells, count: number): Promise<void> {
  for (let index = 0; index < count; index += 1)
    createPubSub(await shells.start(`peer${index}`), { routing: "bus" });
  await shells.run(4_000);
}

test("idle probes do not grow with the cluster, and a node that holds up a wait is still left out", async () => {
  const { shells, a, b, second } = await setUp("many");
  createPubSub(a, { routing: "bus" });
  await addPeers(shells, 23);
  const before = second.frames;
  await shells.run(12_000);
  // Six rounds, each with four probes and as many replies.
  expect(second.frames - before).toBeLessThanOrEqual(6 * 8);
  shells.network.deafen("b", "a2");
  await shells.until(b.settled({ timeoutMs: 10_500 }));
});

test("a stall after another node has hung counts only once NATS must have dropped that node", async () => {
  const { shells, a, onB } = await setUp("hung");
  const presence = createPresence(onB);
  createPresence(createPubSub(a, { routing: "bus" })).track(a.spawn(), "room", "ann");
  await addPeers(shells, 1);
  await shells.until(presence.watch("room").next());
  for (const listener of ["a", "b"]) shells.network.deafen("peer0", listener);
  await shells.run(1_000);
  shells.network.disconnectUnnoticed("a2");
  await shells.run(12_000);
  expect([a.stats().topicProblem, Object.keys(presence.list("room"))]).toEqual([null, ["ann"]]);
  await shells.run(13_000);
  expect([a.stats().topicProblem, presence.list("room")]).toEqual([expect.any(String), {}]);
});
