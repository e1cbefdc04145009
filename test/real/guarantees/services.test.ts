import { expect, test } from "vitest";
import { eventually, pause } from "../../support/eventually.ts";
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
import { type RemoteNode, sharedJobHosts } from "../../support/services/cluster.ts";
import { SERVICE } from "../../support/services/jobs.ts";

const newCluster = sharedJobHosts();

/** Waits until the instance has turned a call away for lack of room. */
async function untilBusy(instance: RemoteNode): Promise<void> {
  await eventually(async () => ((await instance.run("stats")).node.services[SERVICE]?.busy ?? 0) > 0);
}

test.concurrent("calls wait rather than exceed a service instance's concurrency limit (guarantee V5)", async () => {
  await using cluster = newCluster();
  const callers = await Promise.all([cluster.caller(), cluster.caller()]);
  const a = await cluster.serve("a", { concurrency: 2 });
  const calls = callers.flatMap((caller) =>
    idsOf("job", 15).map((id) => jobsOf(caller).write({ id, heldBy: ["a"] })),
  );
  await eventually(() => a.ids("began").length >= 2);
  const b = await cluster.serve("b", { concurrency: 1 });
  await eventually(() => a.ids("began").length + b.ids("ended").length === calls.length);
  await a.run("release");
  expect(countOf(await Promise.all(calls), "b")).toBe(28);
  expect([(await a.run("stats")).peak, (await b.run("stats")).peak]).toStrictEqual([2, 1]);
});

test.concurrent("a caller is not starved by another caller that keeps the only service instance busy (guarantee V5)", async () => {
  await using cluster = newCluster();
  const [greedy, modest] = await Promise.all([cluster.caller(), cluster.caller()]);
  const a = await cluster.serve("a", { concurrency: 1 });
  const stopLoad = startLoad(jobsOf(greedy));
  await a.saw("began", "load");
  for (const id of idsOf("turn", 10)) expect(await jobsOf(modest).write({ id })).toBe("a");
  expect([await stopLoad(), (await a.run("stats")).peak]).toStrictEqual([[], 1]);
});

test.concurrent("an aborted service method counts toward the concurrency limit until it returns (guarantee V5)", async () => {
  await using cluster = newCluster();
  const caller = await cluster.caller();
  const a = await cluster.serve("a", { concurrency: 1 });
  const aborter = new AbortController();
  void resultOf(jobsOf(caller, { signal: aborter.signal }).write({ id: "first", heldBy: ["a"] }));
  await a.saw("began", "first");
  aborter.abort();
  await a.saw("aborted", "first");
  const second = jobsOf(caller).write({ id: "second" });
  await Promise.race([second, untilBusy(a)]);
  expect(await cluster.runs()).toStrictEqual(["first"]);
  await a.run("release");
  expect(await second).toBe("a");
});

test.concurrent("a call routed by key waits for that key's busy service instance, even if another instance is idle (guarantee V6)", async () => {
  await using cluster = newCluster();
  const caller = await cluster.caller();
  const instances = await Promise.all(["a", "b"].map((name) => cluster.serve(name, { concurrency: 1 })));
  const keyed = jobsOf(caller, { key: "user" });
  const owner = await keyed.write({ id: "first" });
  const calls = ["held", "waiting"].map((id) => keyed.write({ id, heldBy: [owner] }));
  expect(await jobsOf(caller).write({ id: "without a key" })).not.toBe(owner);
  await Promise.all(instances.map((instance) => instance.run("release")));
  expect(await Promise.all(calls)).toStrictEqual([owner, owner]);
});

test.concurrent("a call to a service without instances waits for one until it times out (guarantee V7)", async () => {
  await using cluster = newCluster();
  const caller = await cluster.caller();
  const waiting = jobsOf(caller).write({ id: "waiting" });
  await expect(jobsOf(caller, { timeoutMs: 50 }).write({ id: "expired" })).rejects.toMatchObject({
    code: "TIMEOUT",
    outcome: "none",
    message: expect.stringContaining(`"${SERVICE}"`),
  });
  await cluster.serve("a");
  expect(await waiting).toBe("a");
  expect(await cluster.runs()).toStrictEqual(["waiting"]);
});

test.concurrent("calls to a new service method go only to instances that have it (guarantee V8)", async () => {
  await using cluster = newCluster();
  const caller = await cluster.caller();
  const old = await cluster.serve("old", { isOld: true });
  const callAll = () => Promise.all(idsOf("job", 20).map((id) => jobsOf(caller).addedLater({ id })));
  const waiting = callAll();
  await expect(jobsOf(caller, { timeoutMs: 50 }).addedLater({ id: "expired" })).rejects.toMatchObject({
    code: "TIMEOUT",
    outcome: "none",
    message: expect.stringContaining('"addedLater"'),
  });
  expect(await jobsOf(caller).write({ id: "known" })).toBe("old");
  await cluster.serve("new");
  expect(new Set([...(await waiting), ...(await callAll())])).toStrictEqual(new Set(["new"]));
  expect(old.ids("began")).toStrictEqual(["known"]);
});

test.concurrent("a service method is aborted when its caller cancels, times out or stops reading (guarantee V9)", async () => {
  await using cluster = newCluster();
  const caller = await cluster.caller();
  const a = await cluster.serve("a");
  await jobsOf(caller).write({ id: "answered" });
  const aborter = new AbortController();
  const aborted = resultOf(jobsOf(caller, { signal: aborter.signal }).write(untilAborted("aborted")));
  await a.saw("began", "aborted");
  aborter.abort(new Error("no longer needed"));
  expect(await aborted).toBe(aborter.signal.reason);
  // On a busy machine, a short timeout can pass before the method begins.
  for (let timeoutMs = 100; !(await cluster.runs()).includes("timed out"); timeoutMs *= 2) {
    const call = jobsOf(caller, { timeoutMs }).write(untilAborted("timed out"));
    await expect(call).rejects.toMatchObject({ code: "TIMEOUT" });
  }
  for await (const _ of jobsOf(caller).count(untilAborted("left"), 2, 0)) break;
  await a.saw("aborted", "aborted", "timed out", "left");
  await a.saw("ended", "aborted", "timed out", "left");
  expect(a.ids("aborted")).not.toContain("answered");
});

test.concurrent("a service's stream sends each value immediately, and applies backpressure (guarantee V10)", async () => {
  await using cluster = newCluster();
  const jobs = jobsOf(await cluster.caller());
  const a = await cluster.serve("a");
  const indexes = await readAll(jobs.count({ id: "stream", heldBy: ["a"] }, 500, 16 * KIB), async (index) => {
    if (index === 0) await a.run("release");
    if (index !== 1) return;
    // Each round trip gives the generator time to run ahead.
    for (const id of idsOf("call", 20)) await jobs.write({ id });
    expect((await a.run("stats")).yielded * 16 * KIB).toBeLessThan(1024 * KIB);
  });
  expect(indexes).toStrictEqual(upTo(500));
  await expect(readAll(jobs.count({ id: "huge" }, 1, 600 * KIB))).rejects.toThrow("messageBytes");
});

test.concurrent("a read-only service call that throws is not retried (guarantee V11)", async () => {
  await using cluster = newCluster();
  const jobs = jobsOf(await cluster.caller());
  await cluster.serve("a");
  await expect(jobs.read({ id: "bad", fault: "throw" })).rejects.toMatchObject({
    code: "CALL_FAILED",
    outcome: "unknown",
    cause: { message: "job bad failed" },
  });
  expect(await cluster.runs()).toStrictEqual(["bad"]);
  await cluster.serve("b");
  for (const id of idsOf("bad", 50)) await expect(jobs.read({ id, fault: "throw" })).rejects.toThrow(id);
  // With a second instance, a busy machine can get some reads repeated for being slow.
  expect((await cluster.runs()).length).toBeLessThanOrEqual(51 + 5 + 20);
});

test.concurrent("slow read-only service calls are retried at most 20 times plus 10% of the number of calls (guarantee V11)", async () => {
  await using cluster = newCluster();
  const jobs = jobsOf(await cluster.caller());
  const [a, b] = await Promise.all([cluster.serve("a"), cluster.serve("b")]);
  const reads = Promise.all(idsOf("slow", 100).map((id) => jobs.read({ id, heldBy: ["a", "b"] })));
  await eventually(() => a.ids("began").length + b.ids("began").length > 100);
  await pause(300);
  await Promise.all([a.run("release"), b.run("release"), reads]);
  expect((await cluster.runs()).length).toBeLessThanOrEqual(100 + 10 + 20);
});
