import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from "vitest";
import type { Pid } from "../../../src/index.ts";
import { eventually } from "../../support/eventually.ts";
import type { OpenResources } from "../../support/worker/protocol.ts";
import type { Worker } from "../../support/worker/worker-client.ts";
import { WorkerCluster } from "../../support/worker/worker-cluster.ts";

let cluster: WorkerCluster<3>;
let a: Worker;
let b: Worker;
let c: Worker;

describe("with small limits", () => {
  const LIMITS = {
    metadataBytes: 256,
    messageBytes: 16_384,
    namesPerNode: 50,
    outboundBytes: 256 * 1024,
    watchQueue: 20,
    processes: 60,
    monitors: 10,
    watches: 5,
    scopes: 3,
    pendingCalls: 20,
    pendingRequests: 40,
    callMs: 400,
    registerMs: 800,
  } as const;

  beforeAll(async () => {
    cluster = await WorkerCluster.start(3, { node: { limits: LIMITS }, proxied: true });
    [a, b, c] = cluster.workers;
  });
  beforeEach(() => cluster.forget());
  afterEach(() => cluster.checkBugs());
  afterAll(() => cluster[Symbol.asyncDispose]());

  const over = (limit: keyof typeof LIMITS) => ({ code: "LIMIT_EXCEEDED", limit, allowed: LIMITS[limit] });

  test("the metadataBytes limit bounds the metadata of registered names and group members (guarantee X2)", async () => {
    const pid = await a.node.spawn();
    const meta = "m".repeat(LIMITS.metadataBytes);
    await expect(a.node.register("heavy", pid, { meta })).rejects.toMatchObject(over("metadataBytes"));
    await expect(a.node.join("heavy", pid, { meta })).rejects.toMatchObject(over("metadataBytes"));
    await a.node.register("light", pid);
    await a.node.settled();
    await expect(b.node.update("light", { set: meta }, { timeoutMs: 2_000 })).rejects.toMatchObject(
      over("metadataBytes"),
    );
    expect(await a.node.namesOf(pid)).toStrictEqual(["light"]);
    expect(await a.node.groupsOf(pid)).toStrictEqual([]);
    await a.node.exit(pid);
  });

  test("the messageBytes limit bounds the size of messages, calls and replies (guarantee X2)", async () => {
    const [echo, far] = [await a.node.spawn("echo"), await b.node.spawn("record")];
    const message = "m".repeat(LIMITS.messageBytes);
    await expect(a.node.send(far, message)).rejects.toMatchObject(over("messageBytes"));
    await expect(a.node.call(echo, message)).rejects.toMatchObject(over("messageBytes"));
    await b.node.join("far", far);
    await expect(b.node.publish("far", message)).rejects.toMatchObject(over("messageBytes"));
    expect(await b.node.received(far)).toStrictEqual([]);
    await a.node.exit(echo);
    await b.node.exit(far);
  });

  test("a node's limit on registered names also counts names that other nodes register for its processes (guarantee X2)", async () => {
    const pid = await c.node.spawn();
    const first = await c.node.raceMany("limited-", 30, pid);
    const second = await a.node.raceMany("limited-also-", 30, pid);
    expect(first.won.length + second.won.length).toBe(LIMITS.namesPerNode);
    expect(second.failed.length).toBe(10);
    for (const error of second.failed) expect(error).toMatchObject(over("namesPerNode"));
    // Names in other scopes count toward the same limit.
    await c.node.openScope("second");
    await expect(c.in("second").register("limited", pid)).rejects.toMatchObject(over("namesPerNode"));
    await c.node.exit(pid);
    const next = await c.node.spawn();
    await c.node.register("limited-0", next);
    await c.node.exit(next);
  });

  test("a full mailbox drops messages and counts them, and refuses calls (guarantee X2)", async () => {
    const pid = await b.node.spawn("hang", { mailbox: 10 });
    const full = async (): Promise<number> => (await b.node.stats()).messages.mailboxFull;
    expect(await a.node.sendMany(pid, 50)).toStrictEqual({ taken: 50 });
    await eventually(async () => (await full()) === 40);
    // One message has left the mailbox for a handler that never returns, so there is room for one more.
    await eventually(async () => (await b.node.stats()).mailboxes === 9);
    await a.node.sendMany(pid, 2);
    await eventually(async () => (await full()) === 41);
    await expect(a.node.call(pid, "one more")).rejects.toMatchObject({
      code: "LIMIT_EXCEEDED",
      limit: "mailbox",
      allowed: 10,
    });
    expect(await full()).toBe(42);
    await b.node.exit(pid);
  });

  test("a watcher gets a fresh snapshot when its event queue overflows (guarantee X2)", async () => {
    const pid = await b.node.spawn();
    await a.node.watchNamesLazily();
    expect(await a.node.readNames(1)).toMatchObject([{ kind: "state" }]);
    await b.node.registerMany("watched-", 25, pid);
    await b.node.settled();
    const [resync] = await a.node.readNames(1);
    expect(resync).toMatchObject({ kind: "resync" });
    expect(resync).toHaveProperty("registrations.length", 25);
    expect((await a.node.stats()).resyncs).toBe(1);
    await b.node.register("watched-after", pid);
    expect(await a.node.readNames(1)).toMatchObject([
      { kind: "registered", registration: { name: "watched-after" } },
    ]);
    await b.node.exit(pid);
  });

  test("the outboundBytes limit bounds the send buffer during a bus outage (guarantee X2)", async () => {
    const pid = await b.node.spawn("record");
    cluster.proxy(a).cut();
    await eventually(
      async () =>
        await a.node.flushed({ timeoutMs: 50 }).then(
          () => false,
          () => true,
        ),
    );
    const { taken, error } = await a.node.sendMany(pid, 200, "p".repeat(4_096));
    expect(error).toMatchObject(over("outboundBytes"));
    expect(taken).toBeGreaterThan(40);
    expect((await a.node.stats()).outbound.queuedBytes).toBeLessThanOrEqual(LIMITS.outboundBytes);
    cluster.proxy(a).heal();
    await a.node.flushed({ timeoutMs: 10_000 });
    await a.node.send(pid, { taken: "last" });
    await eventually(async () => (await b.node.received(pid)).length === taken + 1);
    const numbers = (await b.node.received(pid)).map(({ message }) => (message as { taken: unknown }).taken);
    expect(numbers).toStrictEqual([...Array.from({ length: taken }, (_, index) => index), "last"]);
    await b.node.exit(pid);
  });

  test("a node limits its number of processes, monitors, watches and namespaces (guarantee X2)", async () => {
    const pids: Pid[] = [];
    await expect(spawnUntilRefused(pids)).rejects.toMatchObject(over("processes"));
    expect((await a.node.stats()).processes).toBe(LIMITS.processes);
    for (const pid of pids) await a.node.exit(pid);
    const pid = await b.node.spawn();
    for (let index = 0; index < LIMITS.monitors; index += 1) await a.node.monitor(pid);
    await expect(a.node.monitor(pid)).rejects.toMatchObject(over("monitors"));
    await b.node.exit(pid);
    // The earlier test of the slow watcher still holds one watch.
    const watches = [];
    for (let index = 1; index < LIMITS.watches; index += 1) watches.push(await a.node.watchGroups());
    await expect(a.node.watchNodes()).rejects.toMatchObject(over("watches"));
    for (const watch of watches) await a.node.unwatch(watch);
    await a.node.openScope("second");
    await a.node.openScope("third");
    await expect(a.node.openScope("fourth")).rejects.toMatchObject(over("scopes"));
  });

  test("every wait has a default timeout, and the number of pending requests is bounded (guarantee X2)", async () => {
    const pid = await c.node.spawn("hang", { concurrency: 100 });
    await expect(a.node.call(pid, 1)).rejects.toMatchObject({ code: "TIMEOUT", timeoutMs: LIMITS.callMs });
    const calls = Array.from({ length: LIMITS.pendingCalls + 5 }, () =>
      a.node.call(pid, 1, { timeoutMs: 1_000 }),
    );
    const codes = (await Promise.allSettled(calls)).map((call) =>
      call.status === "rejected" ? call.reason.code : "answered",
    );
    expect(codes.filter((code) => code === "LIMIT_EXCEEDED").length).toBe(5);
    expect(codes.filter((code) => code === "TIMEOUT").length).toBe(LIMITS.pendingCalls);
    await expect(a.node.waitFor("never there")).rejects.toMatchObject({
      code: "TIMEOUT",
      timeoutMs: LIMITS.registerMs,
    });
    c.signal("SIGSTOP");
    const { failed } = await a.node.raceMany("too many-", LIMITS.pendingRequests + 7, pid);
    c.signal("SIGCONT");
    expect(failed.filter(({ limit }) => limit === "pendingRequests").length).toBe(7);
    expect(failed.filter(({ code }) => code === "TIMEOUT").length).toBe(LIMITS.pendingRequests);
    expect((await a.node.stats()).pendingRequests).toBe(0);
  });

  async function spawnUntilRefused(pids: Pid[]): Promise<never> {
    for (;;) pids.push(await a.node.spawn());
  }
});

describe("node shutdown", () => {
  beforeAll(async () => {
    cluster = await WorkerCluster.start(3, { proxied: true });
    [a, b, c] = cluster.workers;
  });
  afterAll(() => cluster[Symbol.asyncDispose]());

  test("stopping a node ends all pending operations and rejects later calls (guarantee X3)", async () => {
    await useAll(c);
    const hang = await b.node.spawn("hang");
    const waits = [c.node.waitFor("never there"), c.node.call(hang, 1), c.node.call({ name: "far" }, 1)];
    await eventually(async () => (await b.node.stats()).messages.delivered >= 2);
    await Promise.all([cluster.stopNode(c), c.node.stop()]);
    for (const wait of await Promise.allSettled(waits)) {
      expect(wait).toMatchObject({ status: "rejected", reason: { code: "BUS_CLOSED" } });
    }
    for (const [method, told] of Object.entries(await c.node.afterStop())) {
      expect([method, told]).toMatchObject([method, { code: "BUS_CLOSED" }]);
    }
    expect((await c.saw("closed")).closed).toBe("stopped");
    const { reason } = await c.saw("exited");
    expect(reason).toStrictEqual({ kind: "shutdown" });
  });

  test.each(["connected", "cut off"] as const)(
    "stopping a node that is %s leaks no timer or socket (guarantee X3)",
    async (how) => {
      const worker = how === "connected" ? a : b;
      await cluster.stopNode(worker);
      await worker.node.trackResources();
      await cluster.startNode(worker);
      await useAll(worker);
      expect((await worker.node.openResources()).tracked).toContain("TCPWRAP");
      if (how === "cut off") cluster.proxy(worker).cut();
      await cluster.stopNode(worker);
      let left: readonly string[] = [];
      await eventually(
        async () => {
          left = leftOver(await worker.node.openResources());
          return left.length === 0;
        },
        { what: () => `left over: ${left.join(", ")}` },
      );
      // Only the IPC channel to this test keeps the process alive now.
      worker.finish();
      expect(await within(worker.ended, 5_000)).toStrictEqual({ code: 0, signal: null });
    },
  );

  /** Uses every feature that could leak a handle. */
  async function useAll(worker: Worker): Promise<void> {
    const { node } = worker;
    const [pid, slow] = [await node.spawn("echo"), await node.spawn("slow", { ms: 50 })];
    await node.register(`used by ${worker.name}`, pid, { meta: 1, resolve: "never" });
    await node.join("used", [pid, slow]);
    await node.openScope("used");
    await worker.in("used").register("used", pid);
    await node.watchNames();
    await node.watchGroups();
    await node.watchNodes();
    for (const other of cluster.running) {
      if (other === worker) continue;
      const far = await other.node.spawn("hang");
      if ((await other.node.whereis("far")) === undefined) await other.node.register("far", far);
      await node.monitor(far);
      await node.monitor({ node: cluster.id(other) });
      await expect(node.call(far, 1, { timeoutMs: 20 })).rejects.toMatchObject({ code: "TIMEOUT" });
    }
    await node.call(slow, 1);
    await node.publish("used", 1);
    await node.settled();
  }
});

function leftOver({ before, after, tracked }: OpenResources): readonly string[] {
  const rest = [...before];
  const added = after.filter((resource) => {
    const index = rest.indexOf(resource);
    if (index >= 0) rest.splice(index, 1);
    return index < 0;
  });
  return [...added, ...tracked];
}

async function within<T>(promise: Promise<T>, ms: number): Promise<T | "too late"> {
  let timer: NodeJS.Timeout | undefined;
  const late = new Promise<"too late">((resolve) => {
    timer = setTimeout(() => resolve("too late"), ms);
  });
  try {
    return await Promise.race([promise, late]);
  } finally {
    clearTimeout(timer);
  }
}
