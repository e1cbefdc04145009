import { AsyncLocalStorage } from "node:async_hooks";
import { afterAll, expect, test } from "vitest";
import { defineService, type ServiceAround } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

const requests = new AsyncLocalStorage<string>();
// An enabled storage would slow down the promises of all later files in this worker.
afterAll(() => requests.disable());

async function open(around: ServiceAround) {
  const cluster = new ServiceCluster("around");
  const steps: string[] = [];
  const Jobs = defineService("jobs", {
    calls: {
      async work(_, id: string) {
        steps.push(`begin ${id}`);
        await cluster.sleep(100);
        steps.push(`end ${id}`);
        return id;
      },
      fail: () => Promise.reject(new Error("broken")),
      unsendable: () => new (class Row {})(),
    },
    streams: {
      async *list() {
        yield requests.getStore();
        await cluster.sleep(100);
        yield requests.getStore();
        steps.push("listed");
      },
    },
  });
  await cluster.open("a", () => Jobs, { around, concurrency: 1 });
  return { cluster, jobs: cluster.caller.service(Jobs), steps };
}

test("around wraps calls, one-way messages and a stream's whole iteration", async () => {
  const { cluster, jobs, steps } = await open(async (_, { args, method, service }, next) => {
    await requests.run("ann", next);
    steps.push(`${service}.${method}(${args})`);
    return "ignored";
  });
  expect(await cluster.until(jobs.work("1"))).toBe("1");
  expect(await cluster.until(collect(jobs.list()))).toEqual(["ann", "ann"]);
  cluster.caller.send({ service: "jobs" }, { call: "unsendable" });
  await cluster.run(100);
  expect(steps).toEqual(["begin 1", "end 1", "jobs.work(1)", "listed", "jobs.list()", "jobs.unsendable()"]);
});

test("around sees the errors of a method and of its answer, but cannot swallow them", async () => {
  const seen: unknown[] = [];
  const { cluster, jobs } = await open((_, __, next) => next().catch((error) => seen.push(error)));
  expect((await cluster.failure(jobs.fail())).message).toContain("broken");
  expect((await cluster.failure(jobs.unsendable())).message).toContain("Row");
  expect(seen).toHaveLength(2);
});

test("an error of around replaces the method's answer or error", async () => {
  const { cluster, jobs } = await open((_, __, next) =>
    next().finally(() => Promise.reject(new Error("mine"))),
  );
  for (const call of [() => jobs.work("1"), () => jobs.fail(), () => collect(jobs.list())])
    expect((await cluster.failure(call())).cause).toMatchObject({ message: "mine" });
});

test("around fails the call by returning without next(), which then rejects", async () => {
  const kept: (() => Promise<void>)[] = [];
  const { cluster, jobs, steps } = await open((_, __, next) => kept.push(next));
  expect((await cluster.failure(jobs.work("1"))).message).toContain("without calling next()");
  await expect(kept[0]?.()).rejects.toThrow("before `around` returns");
  expect(steps).toEqual([]);
});

test("a second next() rejects, and runs nothing", async () => {
  const { cluster, jobs, steps } = await open((_, __, next) => next().then(next));
  expect((await cluster.failure(jobs.work("1"))).message).toContain("only once");
  expect(steps).toEqual(["begin 1", "end 1"]);
});

test.each<[string, ServiceAround]>([
  ["returns", (_, __, next) => void next()],
  ["throws", (_, __, next) => Promise.race([next(), Promise.reject(new Error("early"))])],
])("a method keeps its place if around %s early", async (_, around) => {
  const { cluster, jobs, steps } = await open(around);
  await cluster.until(Promise.allSettled([jobs.work("1"), jobs.work("2")]));
  expect(steps).toEqual(["begin 1", "end 1", "begin 2", "end 2"]);
});
