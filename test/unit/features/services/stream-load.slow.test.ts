import { expect, test } from "vitest";
import { defineService } from "../../../../src/index.ts";
import { collect, countOf, ServiceCluster } from "./cluster.ts";

/** The instance named "x" throws at once. Streams ignore their signal, and idle until `finish()`. */
async function open(names: string, concurrency?: number) {
  const cluster = new ServiceCluster("stream-load");
  const runs: string[] = [];
  let finish = () => {};
  const finished = new Promise<void>((resolve) => {
    finish = resolve;
  });
  const begin = (name: string) => {
    runs.push(name);
    if (name === "x") throw new Error("no database");
    return name;
  };
  const define = (name: string) =>
    defineService("feed", {
      calls: {
        async work() {
          begin(name);
          await cluster.sleep(20);
          return name;
        },
      },
      streams: {
        async *follow() {
          yield begin(name);
          await finished;
        },
      },
    });
  const Feed = await cluster.open(names, define, { concurrency });
  const end = () => {
    finish();
    return cluster.eventually(() => cluster.leftovers() === 0);
  };
  return { cluster, define, end, feed: cluster.caller.service(Feed), runs };
}

test.each(["streams", "one-way messages"])("a broken instance gets few %s", async (kind) => {
  const { cluster, end, feed, runs } = await open("abx");
  for (let count = 0; count < 150; count += 1) {
    if (kind === "streams") collect(feed.follow()).catch(() => undefined);
    else cluster.caller.send({ service: "feed" }, { call: "work" });
    await cluster.run(10);
  }
  await end();
  expect(runs).toHaveLength(150);
  expect(countOf(runs, "x")).toBeLessThan(30);
});

test("idle streams do not push calls to a new instance", async () => {
  const { cluster, define, end, feed } = await open("a");
  for (let count = 0; count < 20; count += 1) void collect(feed.follow());
  await cluster.add("b", define("b"));
  const names = await cluster.load(4, 500, () => feed.work());
  expect(countOf(names, "a") / names.length).toBeGreaterThan(0.4);
  await end();
});

test.each([
  ["free their places by default", undefined, "a"],
  ["keep their places if concurrency is set", 2, "TIMEOUT"],
])("left streams that still run cause a warning, and %s", async (_, concurrency, result) => {
  const { cluster, end, feed } = await open("a", concurrency);
  const visit = async () => {
    for await (const _ of feed.follow()) break;
  };
  const warning = () => cluster.log.find(({ message }) => message.includes("context.signal"));
  await cluster.until(Promise.all(Array.from({ length: concurrency ?? 1_000 }, visit)));
  await cluster.run(4_000);
  expect(warning()).toBeUndefined();
  await cluster.run(1_100);
  expect(warning()).toMatchObject({ level: "warn", details: { service: "feed", method: "follow" } });
  expect(await cluster.until(feed.work().catch(({ code }) => code))).toBe(result);
  await end();
  expect(await cluster.until(feed.work())).toBe("a");
});
