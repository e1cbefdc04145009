import { EventEmitter, on } from "node:events";
import { PassThrough } from "node:stream";
import { expect, test } from "vitest";
import { defineService, type ServiceContext, serviceNamed } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

async function open(names = "a") {
  const cluster = new ServiceCluster("streams");
  const seen = { produced: 0, finished: 0, emitter: new EventEmitter() };
  const Feed = defineService("feed", {
    streams: {
      async *count(
        { signal }: ServiceContext,
        total: number,
        options: { bytes?: number; pauseMs?: number } = {},
      ) {
        const row = { index: 0, text: "x".repeat(options.bytes ?? 0) };
        try {
          for (; row.index < total && !signal.aborted; row.index += 1) {
            seen.produced += 1;
            yield row;
            if (options.pauseMs !== undefined) await cluster.sleep(options.pauseMs, signal);
          }
        } finally {
          seen.finished += 1;
        }
      },
      *broken() {
        yield 1;
        throw new Error("disk failed");
      },
      events: () => on(seen.emitter, "row"),
    },
  });
  await cluster.open(names, () => Feed);
  return { cluster, Feed, feed: cluster.caller.service(Feed), seen };
}

const indexesUpTo = (total: number) => Array.from({ length: total }, (_, index) => index);

test.each([
  [10_000, 0],
  [12, 500_000],
])(
  "a service stream delivers all of %i values in order (padding per value: %i bytes) (guarantee V10)",
  async (total, bytes) => {
    const { cluster, feed } = await open();
    const rows = await cluster.until(collect(feed.count(total, { bytes })));
    expect(rows.map(({ index }) => index)).toEqual(indexesUpTo(total));
    await cluster.run(100);
    expect(cluster.leftovers()).toBe(0);
  },
);

test("an oversized value fails a service stream and ends its generator (guarantee V10)", async () => {
  const { cluster, feed, seen } = await open();
  const error = await cluster.failure(collect(feed.count(2, { bytes: 2_000_000 })));
  expect(error).toMatchObject({ outcome: "unknown", cause: { code: "LIMIT_EXCEEDED" } });
  expect(seen.finished).toBe(1);
});

test("a slow reader applies backpressure to a service stream without closing it (guarantee V10)", async () => {
  const { cluster, feed, seen } = await open();
  const rows = feed.count(1_000, { bytes: 10_000 });
  await cluster.until(rows[Symbol.asyncIterator]().next());
  await cluster.run(90_000);
  expect(seen.produced).toBeLessThan(25);
  expect(await cluster.until(collect(rows))).toHaveLength(999);
});

test("a service stream delivers each value without waiting for the next (guarantee V10)", async () => {
  const { cluster, Feed } = await open();
  const rows: unknown[] = [];
  const done = collect(cluster.caller.service(Feed, { timeoutMs: 100 }).count(2, { pauseMs: 9_000 }), rows);
  await cluster.eventually(() => rows.length > 0, 50);
  expect(rows).toHaveLength(1);
  expect(await cluster.until(done)).toHaveLength(2);
});

test("a service stream delivers the values yielded before its generator threw, then throws", async () => {
  const { cluster, feed } = await open();
  const values: number[] = [];
  expect(await cluster.failure(collect(feed.broken(), values))).toMatchObject({
    cause: { message: "disk failed" },
  });
  expect(values).toEqual([1]);
});

test.each([
  ["calling", "caller"],
  ["serving", "a"],
])(
  "a service stream neither loses nor repeats values when the %s node reconnects (guarantee V10)",
  async (_role, name) => {
    const { cluster, feed } = await open();
    const done = collect(feed.count(300, { pauseMs: 3 }));
    for (let outage = 0; outage < 5; outage += 1) {
      await cluster.run(101);
      cluster.network.disconnect(name);
      await cluster.run(50);
      cluster.network.reconnect(name);
    }
    expect((await cluster.until(done)).map(({ index }) => index)).toEqual(indexesUpTo(300));
  },
);

test.each(["is killed", "closes at its deadline", "drains until its deadline"])(
  "the reader of an unfinished service stream gets an error if the serving instance %s (guarantee V10)",
  async (how) => {
    const { cluster, feed, seen } = await open("ab");
    const failure = collect(feed.count(1_000, { pauseMs: 100 })).catch((error) => error);
    await cluster.run(500);
    const name = cluster.server("a").node.stats().services["feed"]?.running === 1 ? "a" : "b";
    const { instance, node } = cluster.server(name);
    if (how === "is killed") cluster.network.kill(name);
    else
      await cluster.until(
        how.startsWith("closes") ? instance.close({ deadlineMs: 300 }) : node.drain({ deadlineMs: 300 }),
      );
    expect(await cluster.until(failure)).toMatchObject({ outcome: "unknown" });
    if (how !== "is killed") expect(seen.finished).toBe(1);
  },
);

test("a drain waits for a service stream that ends before the deadline (guarantee V2)", async () => {
  const { cluster, feed } = await open();
  const done = collect(feed.count(10, { pauseMs: 100 }));
  await cluster.run(50);
  await cluster.until(cluster.server("a").node.drain(), 1_100);
  expect(await cluster.until(done)).toHaveLength(10);
});

test.each(["leaves the loop", "aborts without reading on", "dies"])(
  "an abandoned service stream runs its generator's finally block: the reader %s (guarantee V9)",
  async (how) => {
    const { cluster, Feed, seen } = await open();
    const abort = new AbortController();
    const rows = cluster.caller.service(Feed, { signal: abort.signal }).count(1e9)[Symbol.asyncIterator]();
    await cluster.until(rows.next());
    if (how === "leaves the loop") await rows.return?.();
    else if (how === "dies") cluster.network.kill("caller");
    else abort.abort("enough");
    await cluster.run(3_000);
    expect(seen.finished).toBe(1);
    expect(cluster.server("a").node.stats().services["feed"]?.running).toBe(0);
    if (how.startsWith("aborts")) await expect(rows.next()).rejects.toBe("enough");
  },
);

test("the iterator's return() ends an idle service stream on both the calling and the serving node", async () => {
  const { cluster, feed, seen } = await open();
  const events = feed.events()[Symbol.asyncIterator]();
  const next = events.next();
  await cluster.run(100);
  expect(seen.emitter.listenerCount("row")).toBe(1);
  void events.return?.();
  expect(await cluster.until(next, 10)).toEqual({ done: true, value: undefined });
  await cluster.run(100);
  expect(seen.emitter.listenerCount("row")).toBe(0);
  expect(cluster.leftovers()).toBe(0);
});

test.each([
  ["an idle Node.js stream", 0, "node"],
  ["an idle web stream", 0, "web"],
  ["a Node.js stream that the method returns after the reader has left", 200, "node"],
])("a reader that stops iterating a service stream closes its source: %s", async (_, delayMs, kind) => {
  const cluster = new ServiceCluster("sources");
  let released = 0;
  const release = () => {
    released += 1;
  };
  const destroy = (_: unknown, done: (error: Error) => void) => {
    release();
    done(new Error("cannot close"));
  };
  const tail = async (): Promise<AsyncIterable<unknown>> => {
    await cluster.sleep(delayMs);
    return kind === "web" ? new ReadableStream({ cancel: release }) : new PassThrough({ destroy });
  };
  const Logs = await cluster.open("a", () => defineService("logs", { streams: { tail } }));
  const lines = cluster.caller.service(Logs).tail()[Symbol.asyncIterator]();
  void lines.next();
  await cluster.until(cluster.sleep(100));
  await lines.return?.();
  await cluster.until(cluster.sleep(300));
  expect(released).toBe(1);
  expect(cluster.leftovers()).toBe(0);
});

test("service streams wait instead of failing when the outbound queue is full (guarantee V10)", async () => {
  const { cluster, Feed, feed } = await open("");
  const node = await cluster.start("small", { limits: { outboundBytes: 1024 * 1024 } });
  node.serve(Feed);
  const streams = Array.from({ length: 8 }, () => collect(feed.count(2, { bytes: 400_000 })));
  expect((await cluster.until(Promise.all(streams))).flat()).toHaveLength(16);
});

test("a service stream that is aborted while its last value is handled throws the abort reason", async () => {
  const { cluster, Feed } = await open();
  const abort = new AbortController();
  const read = async () => {
    for await (const _ of cluster.caller.service(Feed, { signal: abort.signal }).count(1, { pauseMs: 10 })) {
      await cluster.sleep(100);
      abort.abort("enough");
    }
  };
  expect(await cluster.failure(read())).toBe("enough");
});

test("a service stream throws its timeout error even if iteration starts after the timeout", async () => {
  const { cluster, Feed } = await open("");
  const rows = cluster.caller.service(serviceNamed<typeof Feed>("feed"), { timeoutMs: 50 }).count(1);
  await cluster.run(100);
  expect(await cluster.failure(collect(rows))).toMatchObject({ code: "TIMEOUT", outcome: "none" });
});
