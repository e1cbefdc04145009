import { expect, test } from "vitest";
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
import type { Job } from "../../support/services/jobs.ts";

const newCluster = sharedJobHosts();

test.concurrent("a service's stream delivers every value once and in order across a NATS restart (guarantee V10)", async () => {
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

test.concurrent("no request fails while service instances are gracefully replaced under load (guarantee V2)", async () => {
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

test.concurrent.each([
  ["down after SIGKILL", "SIGKILL", {}],
  ["suspected of failure after SIGSTOP", "SIGSTOP", { heartbeatMs: 300, suspectAfterMs: 1_200 }],
] as const)(
  "only read-only calls are retried elsewhere when a service's node is %s (guarantee V3)",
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

test.concurrent("all callers route a key to the same service instance, even across restarts (guarantee V6)", async () => {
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

test.concurrent("a service's running calls and streams are aborted when their caller is killed (guarantee V9)", async () => {
  await using cluster = newCluster();
  const [a, caller] = await Promise.all([cluster.serve("a"), cluster.node("caller")]);
  await caller.run("callAndStream", untilAborted("call"), untilAborted("stream"));
  await a.saw("began", "call", "stream");
  expect(a.ids("aborted")).toStrictEqual([]);
  await caller.process.kill();
  await a.saw("aborted", "call", "stream");
  await a.saw("ended", "call", "stream");
});

test.concurrent("a stream throws instead of restarting elsewhere when its service instance is killed (guarantee V10)", async () => {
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
