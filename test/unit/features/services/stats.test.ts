import { expect, test } from "vitest";
import { defineService, type ServiceContext } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

function define(cluster: ServiceCluster) {
  return defineService("jobs", {
    calls: { work: (_: ServiceContext, ms: number) => cluster.sleep(ms) },
    streams: {
      async *rows(_: ServiceContext, ms: number) {
        yield await cluster.sleep(ms);
      },
    },
  });
}

test("service stats count running and refused calls, and keep their totals after close()", async () => {
  const cluster = new ServiceCluster("stats");
  const Jobs = await cluster.open("a", () => define(cluster), { concurrency: 1 });
  const { instance, node } = cluster.server("a");
  const stats = () => node.stats().services["jobs"];
  const calls = Promise.all([node, cluster.caller].map((from) => from.service(Jobs).work(100)));
  await cluster.run(50);
  expect(stats()).toMatchObject({ instances: 1, running: 1, busy: 1 });
  await cluster.until(calls);
  await cluster.until(instance.close());
  const totals = { busy: 1, methods: { work: { calls: 2, latency: { count: 2 } } } };
  expect(stats()).toMatchObject({ instances: 0, running: 0, ...totals });
  node.serve(Jobs);
  expect(stats()).toMatchObject({ instances: 1, ...totals });
});

test("a slow service method logs one warning, but a long-lived stream does not", async () => {
  const cluster = new ServiceCluster("slow");
  const node = await cluster.start("a", { limits: { slowCallbackMs: 300 } });
  const Jobs = define(cluster);
  node.serve(Jobs);
  const jobs = node.service(Jobs);
  await cluster.until(Promise.all([jobs.work(200), jobs.work(1_000), collect(jobs.rows(1_000))]));
  expect(cluster.log.filter(({ level }) => level === "warn")).toMatchObject([
    { details: { callback: "jobs.work", service: "jobs" } },
  ]);
});

test("the timeout error of a service call names the method that is still running", async () => {
  const cluster = new ServiceCluster("explain");
  const Jobs = await cluster.open("a", () => define(cluster));
  const error = await cluster.failure(cluster.caller.service(Jobs, { timeoutMs: 1_000 }).work(2_000));
  expect(error.message).toContain("jobs.work (a service) is still running");
});
