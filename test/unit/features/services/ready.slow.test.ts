import { expect, test } from "vitest";
import { defineService } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

async function open(ready: (cluster: ServiceCluster) => unknown) {
  const cluster = new ServiceCluster("ready");
  const define = (name: string) =>
    defineService("jobs", {
      calls: { work: (_, ms: number) => cluster.sleep(ms).then(() => name) },
      streams: {
        async *list() {
          yield 1;
          await cluster.sleep(4_000);
          yield 2;
        },
      },
    });
  const Jobs = await cluster.open("a", define, { ready: () => ready(cluster) });
  return { cluster, define, jobs: (key?: string) => cluster.caller.service(Jobs, { key }) };
}

test.each<[string, () => unknown]>([
  ["returns false", () => false],
  ["throws", () => Promise.reject(new Error("no database"))],
  ["hangs", () => new Promise(() => {})],
])("an instance gets no calls while ready %s", async (_, failing) => {
  let check = failing;
  const { cluster, jobs } = await open(() => check());
  for (const outages of [1, 2]) {
    expect(await cluster.failure(jobs().work(1))).toMatchObject({
      outcome: "none",
      message: expect.stringContaining("`ready`"),
    });
    check = () => undefined;
    await cluster.run(6_000);
    expect(await cluster.until(jobs().work(1))).toBe("a");
    expect(
      cluster.log.filter(({ level, message }) => level === "warn" && message.includes("not ready")),
    ).toHaveLength(outages);
    check = failing;
    await cluster.run(6_100);
  }
});

test("an instance that is not ready finishes its work, and its keys move until it recovers", async () => {
  let isReady = true;
  const { cluster, define, jobs } = await open(() => isReady);
  const running = Promise.all([jobs().work(4_000), collect(jobs().list())]);
  await cluster.run(50);
  await cluster.add("b", define("b"));
  const owners = () => cluster.until(Promise.all([..."0123456789"].map((key) => jobs(key).work(1))));
  const before = await owners();
  expect(before).toContain("a");
  isReady = false;
  await cluster.run(1_100);
  expect(await owners()).not.toContain("a");
  expect(await cluster.until(running)).toEqual(["a", [1, 2]]);
  isReady = true;
  await cluster.run(1_100);
  expect(await owners()).toEqual(before);
});

test("no call fails while an instance's readiness keeps changing", async () => {
  let checks = 0;
  const { cluster, jobs } = await open(() => ++checks % 2 === 1);
  expect(new Set(await cluster.load(4, 4_500, () => jobs().work(20)))).toEqual(new Set("a"));
});

test.each(["close", "drain"])(
  "ready runs at once, then a second after each result, until a %s",
  async (end) => {
    const cluster = new ServiceCluster("checks");
    const node = await cluster.start("a");
    const startMs = cluster.nowMs;
    const times: number[] = [];
    const ready = () => {
      times.push(Math.round((cluster.nowMs - startMs) / 100) * 100);
      return cluster.sleep(300);
    };
    const instance = node.serve(defineService("jobs", { calls: { work() {} } }), { ready });
    await cluster.run(2_700);
    await cluster.until<unknown>(end === "close" ? instance.close() : node.drain());
    await cluster.run(7_000);
    expect(times).toEqual([0, 1_300, 2_600]);
  },
);
