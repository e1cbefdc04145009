import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import type { NodeStats } from "../../../src/index.ts";
import { eventually, pause } from "../../support/eventually.ts";
import { NatsServer } from "../../support/servers/nats-server.ts";
import {
  countOf,
  idsOf,
  jobsOf,
  KIB,
  readAll,
  resultOf,
  startLoad,
  untilAborted,
  upTo,
} from "../../support/services/calls.ts";
import { NEVER_MS, type RemoteNode, sharedJobHosts } from "../../support/services/cluster.ts";
import { type Job, SERVICE } from "../../support/services/jobs.ts";

const newCluster = sharedJobHosts();

test.concurrent("a service's stream delivers every value once and in order across a NATS restart (guarantee V10)", {
  tags: "slow",
}, async () => {
  await using server = await NatsServer.start();
  // The two nodes reconnect at different times, which must not count as the death of the later one.
  await using cluster = newCluster({ server, failureDetection: { disconnectGraceMs: NEVER_MS } });
  const caller = await cluster.caller();
  const a = await cluster.serve("a");
  const jobs = jobsOf(caller);
  const indexes = await readAll(
    jobs.count({ id: "stream", heldBy: ["a"] }, 1_000, 4 * KIB),
    async (index) => {
      if (index > 0) return;
      // After this round trip, the instance knows that the reader wants more.
      await jobs.write({ id: "call" });
      // The next values go to a server that will never forward them.
      server.signal("SIGSTOP");
      await a.run("release");
      await eventually(async () => (await a.run("stats")).yielded > 1);
      await server.kill();
      await server.run();
    },
  );
  expect(indexes).toStrictEqual(upTo(1_000));
  expect(caller.stats().reconnects).toBeGreaterThan(0);
  expect(await cluster.runs()).toStrictEqual(["call", "stream"]);
});

test.concurrent("a call is not retried if the service instance running it is killed (guarantee V1)", async () => {
  await using cluster = newCluster();
  const caller = await cluster.caller();
  const a = await cluster.serveAlone("a", { concurrency: 1 });
  const running = resultOf(jobsOf(caller).write({ id: "running", heldBy: ["a"] }));
  await a.saw("began", "running");
  const waiting = jobsOf(caller).write({ id: "waiting" });
  const expired = jobsOf(caller, { timeoutMs: 50 }).write({ id: "expired" });
  await expect(expired).rejects.toMatchObject({ code: "TIMEOUT", outcome: "none" });
  await cluster.serve("b");
  await a.process.kill();
  expect(await running).toMatchObject({ outcome: "unknown" });
  expect([await waiting, await jobsOf(caller).write({ id: "later" })]).toStrictEqual(["b", "b"]);
  expect(await cluster.runs()).toStrictEqual(["later", "running", "waiting"]);
});

test.concurrent("no request fails while service instances are gracefully replaced under load (guarantee V2)", {
  tags: "slow",
}, async () => {
  await using cluster = newCluster();
  const jobs = jobsOf(await cluster.caller());
  const a = await cluster.serveAlone("a");
  const stopLoad = startLoad(jobs);
  const replace = async (old: RemoteNode, start: () => Promise<RemoteNode>, end: () => Promise<void>) => {
    const held = (id: string): Job => ({ id, heldBy: [old.name] });
    const results = Promise.all(
      [jobs.write(held("call")), jobs.read(held("read")), readAll(jobs.count(held("stream"), 5, 0))].map(
        resultOf,
      ),
    );
    await old.saw("began", "call", "read", "stream", "load");
    const next = await start();
    const ended = end();
    await cluster.untilListed(old.name, false);
    await next.saw("began", "load");
    // The process may exit before it confirms the command.
    await resultOf(old.run("release"));
    expect(await results).toStrictEqual([old.name, expect.any(String), upTo(5)]);
    // The deadline is an hour away, and the load goes on.
    await ended;
    next.events.length = 0;
    return next;
  };
  const second = await replace(
    a,
    () => cluster.serve("b"),
    async () => {
      a.process.signal("SIGTERM");
      expect(await a.process.ended()).toBe(0);
    },
  );
  await replace(
    second,
    () => cluster.serve("c"),
    () => second.run("close", NEVER_MS),
  );
  expect(await stopLoad()).toStrictEqual([]);
});

test.concurrent("a service's stream throws if it is still open when its node's drain deadline passes (guarantee V2)", async () => {
  await using cluster = newCluster({ limits: { drainMs: 100 } });
  const jobs = jobsOf(await cluster.caller());
  const a = await cluster.serveAlone("a");
  const read = readAll(jobs.count(untilAborted("stream"), 2, 0), () => a.process.signal("SIGTERM"));
  await expect(read).rejects.toMatchObject({ outcome: "unknown" });
});

test.concurrent.each([
  ["down after SIGKILL", "SIGKILL", {}],
  ["suspected of failure after SIGSTOP", "SIGSTOP", { heartbeatMs: 300, suspectAfterMs: 1_200 }],
] as const)(
  "only read-only calls are retried elsewhere when a service's node is %s (guarantee V3)",
  { tags: "slow" },
  async (_, signal, failureDetection) => {
    await using cluster = newCluster({ failureDetection });
    const jobs = jobsOf(await cluster.caller());
    const a = await cluster.serveAlone("a");
    // Far more reads than may be repeated for being slow.
    const ids = idsOf("read", 60);
    const reads = Promise.all(ids.map((id) => resultOf(jobs.read({ id, heldBy: ["a"] }))));
    const call = resultOf(jobs.write({ id: "call", heldBy: ["a"] }));
    await a.saw("began", "call", ...ids);
    await cluster.serve("b");
    a.process.signal(signal);
    expect(await reads).toStrictEqual(ids.map(() => "b"));
    expect(await jobs.write({ id: "later" })).toBe("b");
    if (signal === "SIGKILL") expect(await call).toMatchObject({ outcome: "unknown" });
    else {
      a.process.signal("SIGCONT");
      await a.run("release");
      expect(await call).toBe("a");
    }
    expect(countOf(await cluster.runs(), "call")).toBe(1);
  },
);

test.concurrent("a read-only call that crashes service instances is tried at most three times (guarantee V3)", async () => {
  await using cluster = newCluster();
  const jobs = jobsOf(await cluster.caller());
  const instances = await Promise.all(["a", "b", "c", "d"].map((name) => cluster.serveAlone(name)));
  await expect(jobs.read({ id: "crash", fault: "crash" })).rejects.toMatchObject({ outcome: "unknown" });
  const survivor = await jobs.read({ id: "later" });
  expect(await cluster.runs()).toStrictEqual(["crash", "crash", "crash", "later"]);
  expect(instances.filter(({ process }) => !process.hasEnded).map(({ name }) => name)).toStrictEqual([
    survivor,
  ]);
});

test.concurrent("a paused service instance gets few calls, and its normal share after it resumes (guarantee V4)", async () => {
  await using cluster = newCluster();
  const jobs = jobsOf(await cluster.caller());
  const [a] = await Promise.all([cluster.serveAlone("a"), cluster.serve("b")]);
  const hasItsShare = async (): Promise<boolean> =>
    countOf(await Promise.all(idsOf("call", 40).map((id) => jobs.write({ id }))), "a") >= 15;
  await eventually(hasItsShare);
  a.process.signal("SIGSTOP");
  const calls: Promise<string>[] = [];
  for (const id of idsOf("stopped", 150)) {
    calls.push(jobs.write({ id }));
    // A call to the stopped instance has no answer to wait for.
    await Promise.race([calls.at(-1), pause(50)]);
  }
  a.process.signal("SIGCONT");
  expect(countOf(await Promise.all(calls), "a")).toBeLessThan(30);
  await eventually(hasItsShare);
});

test.concurrent("all callers route a key to the same service instance, even across restarts (guarantee V6)", {
  tags: "slow",
}, async () => {
  await using cluster = newCluster();
  const [first, second] = await Promise.all([cluster.caller(), cluster.caller()]);
  const [a] = await Promise.all([cluster.serveAlone("a"), cluster.serve("b"), cluster.serve("c")]);
  const keys = idsOf("key", 120);
  const ownersFor = (caller: typeof first) =>
    Promise.all(keys.map((key) => jobsOf(caller, { key }).write({ id: key })));
  const owners = await ownersFor(first);
  expect(new Set(owners)).toStrictEqual(new Set(["a", "b", "c"]));
  a.process.signal("SIGSTOP");
  const whileStopped = ownersFor(second);
  await pause(500);
  a.process.signal("SIGCONT");
  expect(await whileStopped).toStrictEqual(owners);
  await a.process.kill();
  await cluster.untilListed("a", false);
  await cluster.serve("a");
  expect(await ownersFor(second)).toStrictEqual(owners);
  await cluster.serve("d");
  const moved = (await ownersFor(first)).filter((owner, index) => owner !== owners[index]);
  expect(new Set(moved)).toStrictEqual(new Set(["d"]));
  expect(Math.abs(moved.length / keys.length - 1 / 4)).toBeLessThan(1 / 8);
});

test.concurrent("a service's running calls and streams are aborted when their caller is killed (guarantee V9)", {
  tags: "slow",
}, async () => {
  await using cluster = newCluster();
  const [a, caller] = await Promise.all([cluster.serve("a"), cluster.node("caller")]);
  await caller.run("callAndStream", untilAborted("call"), untilAborted("stream"));
  await a.saw("began", "call", "stream");
  expect(a.ids("aborted")).toStrictEqual([]);
  await caller.process.kill();
  await a.saw("aborted", "call", "stream");
  await a.saw("ended", "call", "stream");
});

test.concurrent("a stream throws instead of restarting elsewhere when its service instance is killed (guarantee V10)", {
  tags: "slow",
}, async () => {
  await using cluster = newCluster();
  const jobs = jobsOf(await cluster.caller());
  const a = await cluster.serveAlone("a");
  const indexes: number[] = [];
  const read = readAll(jobs.count({ id: "stream" }, 10_000, 4 * KIB), async (index) => {
    if (indexes.push(index) !== 100) return;
    await cluster.serve("b");
    await a.process.kill();
  });
  await expect(read).rejects.toMatchObject({ outcome: "unknown" });
  expect(indexes).toStrictEqual(upTo(indexes.length));
  expect(await cluster.runs()).toStrictEqual(["stream"]);
});

test.concurrent("service calls and streams leak nothing on the calling or serving node, however they end (guarantee V12)", async () => {
  await using cluster = newCluster();
  const caller = await cluster.caller();
  const { signal } = new AbortController();
  const jobs = jobsOf(caller, { signal });
  const killed = await cluster.serveAlone("killed");
  const held = (id: string): Job => ({ id, heldBy: ["killed"] });
  const lost = [
    jobs.write(held("call")),
    jobs.read(held("read")),
    readAll(jobs.count(held("stream"), 2, 0)),
  ].map(resultOf);
  await killed.saw("began", "call", "read", "stream");
  const a = await cluster.serve("a", { concurrency: 2 });
  const heldBy = ({ services, ...stats }: NodeStats) => [
    ...[stats.pendingCalls, stats.pendingRequests, stats.pendingBytes, stats.inboundBytes],
    ...[stats.mailboxes, stats.monitors, stats.processes, services[SERVICE]?.running ?? 0],
  ];
  const look = async () => JSON.stringify([heldBy(caller.stats()), heldBy((await a.run("stats")).node)]);
  const unused = (stats: NodeStats) => [0, 0, 0, 0, 0, 0, stats.processes, 0];
  const expected = JSON.stringify([unused(caller.stats()), unused((await a.run("stats")).node)]);
  await killed.process.kill();
  await Promise.all(lost);
  const aborter = new AbortController();
  const abortable = jobsOf(caller, { signal: aborter.signal });
  const aborted = [
    abortable.write(untilAborted("aborted")),
    abortable.count(untilAborted("dropped"), 2, 0)[Symbol.asyncIterator]().next(),
    abortable.write(untilAborted("queued")),
  ].map(resultOf);
  await eventually(async () => (await a.run("stats")).node.services[SERVICE]?.running === 2);
  aborter.abort();
  await Promise.all(aborted);
  await jobs.write({ id: "answered" });
  await resultOf(jobs.read({ id: "thrown", fault: "throw" }));
  await resultOf(jobsOf(caller, { signal, timeoutMs: 50 }).write(untilAborted("timed out")));
  await readAll(jobs.count({ id: "complete" }, 3, 0));
  await resultOf(readAll(jobs.count({ id: "too large" }, 3, 600 * KIB)));
  for await (const _ of jobs.count({ id: "left" }, 1_000_000, KIB)) break;
  let seen = "";
  const isEmpty = async (): Promise<boolean> => {
    seen = await look();
    return seen === expected;
  };
  await eventually(isEmpty, { what: () => `wanted ${expected}, saw ${seen}` });
  expect([...a.ids("ended")].sort()).toStrictEqual([...a.ids("began")].sort());
  expect(getEventListeners(signal, "abort")).toStrictEqual([]);
});
