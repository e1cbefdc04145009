import { getEventListeners } from "node:events";
import { expect, test } from "vitest";
import type { NodeStats } from "../../../src/index.ts";
import { eventually, pause } from "../../support/eventually.ts";
import {
  countOf,
  idsOf,
  jobsOf,
  KIB,
  readAll,
  resultOf,
  untilAborted,
} from "../../support/services/calls.ts";
import { sharedJobHosts } from "../../support/services/cluster.ts";
import { type Job, SERVICE } from "../../support/services/jobs.ts";

const newCluster = sharedJobHosts();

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

test.concurrent("a service's stream throws if it is still open when its node's drain deadline passes (guarantee V2)", async () => {
  await using cluster = newCluster({ limits: { drainMs: 100 } });
  const jobs = jobsOf(await cluster.caller());
  const a = await cluster.serveAlone("a");
  const read = readAll(jobs.count(untilAborted("stream"), 2, 0), () => a.process.signal("SIGTERM"));
  await expect(read).rejects.toMatchObject({ outcome: "unknown" });
});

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
