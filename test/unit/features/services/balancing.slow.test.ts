import { expect, test } from "vitest";
import { defineService, type ServiceContext } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { countOf, ServiceCluster } from "./cluster.ts";

/** Opens a service whose call and read return their node's name after that node's delay. */
async function open(names: string, delays: Record<string, number> = {}, concurrency?: number) {
  const cluster = new ServiceCluster("balancing");
  const starts: string[] = [];
  const running: Record<string, number> = {};
  const peaks: Record<string, number> = {};
  const define = (name: string) => {
    const work = async (_: ServiceContext) => {
      starts.push(name);
      running[name] = (running[name] ?? 0) + 1;
      peaks[name] = Math.max(peaks[name] ?? 0, running[name]);
      await cluster.sleep(delays[name] ?? 5);
      running[name] -= 1;
      return name;
    };
    return defineService("work", { calls: { call: work }, reads: { read: work } });
  };
  const Work = await cluster.open(names, define, { concurrency });
  return { cluster, define, peaks, starts, Work, work: cluster.caller.service(Work) };
}

test.each([1, 30])(
  "equally fast instances of a service get equal shares of the calls (concurrent calls: %i)",
  async (workers) => {
    const { cluster, work } = await open("abc");
    const names = await cluster.load(workers, 500, () => work.call());
    for (const name of "abc") expect(countOf(names, name) / names.length).toBeCloseTo(1 / 3, 1);
  },
);

test.each([1, 16])(
  "a slow service instance gets few calls until it recovers (concurrent calls: %i) (guarantee V4)",
  async (workers) => {
    const delays = { a: 200 };
    const { cluster, work } = await open("abc", delays);
    await cluster.load(workers, 1_000, () => work.call());
    const during = await cluster.load(workers, 2_000, () => work.call());
    expect(countOf(during, "a") / during.length).toBeLessThan(0.02);
    delays.a = 5;
    await cluster.load(1, 2_000, () => work.call());
    const after = await cluster.load(workers, 500, () => work.call());
    expect(countOf(after, "a") / after.length).toBeGreaterThan(0.28);
  },
);

test("load balancing does not favour a service instance that fails every call instantly", async () => {
  const { cluster, work } = await open("ab", { a: 20, b: 20 });
  const call = () => {
    throw new Error("no database");
  };
  await cluster.add("c", defineService("work", { calls: { call } }));
  const names = await cluster.load(16, 1_000, () => work.call().catch(() => "c"));
  expect(countOf(names, "c") / names.length).toBeLessThan(0.1);
});

test.each([1, 3])(
  "a service instance with concurrency 1 never runs two calls at once (calling nodes: %i) (guarantee V5)",
  async (callers) => {
    const { cluster, peaks, starts, Work } = await open("ab", { a: 50, b: 200 }, 1);
    const nodes = [cluster.caller];
    while (nodes.length < callers) nodes.push(await cluster.start(`caller${nodes.length}`));
    const done = await Promise.all(
      nodes.map((node) => cluster.load(4, 4_000, () => node.service(Work).call())),
    );
    expect(peaks).toEqual({ a: 1, b: 1 });
    expect(countOf(starts, "a") / countOf(starts, "b")).toBeCloseTo(4, 0);
    expect(starts.length).toBeGreaterThan(90);
    for (const { length } of done) expect(length).toBeGreaterThan((0.7 * starts.length) / callers);
    await cluster.run(100);
    expect(cluster.leftovers()).toBe(0);
  },
);

test("a running service method keeps its concurrency slot after its caller times out (guarantee V5)", async () => {
  const { cluster, peaks, Work, work } = await open("a", { a: 1_000 }, 1);
  const impatient = cluster.caller.service(Work, { timeoutMs: 100 });
  expect(await cluster.failure(impatient.call())).toMatchObject({ outcome: "unknown" });
  const waited = await cluster.failure(impatient.call());
  expect(waited).toMatchObject({ code: "TIMEOUT", outcome: "none" });
  expect(waited.message).toContain("concurrency");
  expect(await cluster.until(work.call())).toBe("a");
  expect(peaks).toEqual({ a: 1 });
});

test("a service keeps over 80% of its throughput under threefold overload", async () => {
  const { cluster, Work } = await open("ab", { a: 20, b: 20 }, 1);
  const calls: Promise<unknown>[] = [];
  for (let step = 0; step < 1_500; step += 1) {
    calls.push(
      cluster.caller
        .service(Work, { timeoutMs: 250 })
        .call()
        .then(() => "answered", String),
    );
    await cluster.run(10 / 3);
  }
  expect(countOf(await cluster.until(Promise.all(calls)), "answered")).toBeGreaterThan(0.8 * 470);
});

test("a routing key maps to the same service instance across callers and restarts (guarantee V6)", async () => {
  const { cluster, define, Work } = await open("abc");
  const keys = Array.from({ length: 200 }, (_, index) => `user${index}`);
  const owners = (node = cluster.caller) =>
    cluster.until(Promise.all(keys.map((key) => node.service(Work, { key }).call())));
  const first = await owners();
  expect(await owners(cluster.server("b").node)).toEqual(first);
  await cluster.until(cluster.server("a").node.drain());
  await cluster.add("a", define("a"));
  expect(await owners()).toEqual(first);
  await cluster.add("d", define("d"));
  const moved = (await owners()).filter((owner, index) => owner !== first[index]);
  expect(new Set(moved)).toEqual(new Set("d"));
  expect(moved.length / keys.length).toBeCloseTo(0.25, 0.8);
});

test("calls with a routing key wait for their busy service instance instead of going to another (guarantee V6)", async () => {
  const { cluster, Work } = await open("abc", {}, 1);
  const keyed = cluster.caller.service(Work, { key: "ann" });
  expect(new Set(await cluster.load(10, 200, () => keyed.call())).size).toBe(1);
});

test.each(["drain", "close"])(
  "a rolling restart of service instances with %s() fails no call (guarantee V2)",
  async (how) => {
    const { cluster, define, work } = await open("abc", { a: 100, b: 100, c: 100 });
    const load = cluster.load(8, 2_500, () => Promise.all([work.call(), work.read()]));
    for (const name of "abc") {
      await cluster.add(name.toUpperCase(), define(name));
      const { instance, node } = cluster.server(name);
      await cluster.until(how === "drain" ? node.drain() : instance.close().then(() => node.stop()), 300);
    }
    expect((await load).length).toBeGreaterThan(100);
  },
);

test.each(["kill", "partition"])(
  "when one service instance is lost (%s), only the non-retryable calls sent to it fail (guarantee V3)",
  async (fault) => {
    const { cluster, work } = await open("abc");
    let longestMs = 0;
    const read = async () => {
      const startMs = cluster.nowMs;
      await work.read();
      longestMs = Math.max(longestMs, cluster.nowMs - startMs);
    };
    await cluster.load(9, 200, read);
    const loads = Promise.all([
      cluster.load(9, 1_000, read),
      cluster.load(3, 1_000, () => work.call().catch((error) => error.outcome)),
    ]);
    if (fault === "kill") cluster.network.kill("a");
    else cluster.network.partition([["a"], ["b", "c", "caller"]], { blackHole: true });
    const [, calls] = await loads;
    expect(longestMs).toBeLessThan(100);
    expect(new Set(calls)).toEqual(new Set(["b", "c", "unknown"]));
  },
);

test("service reads fail over from an unreachable node regardless of the retry budget (guarantee V3)", async () => {
  const { cluster, work } = await open("ab", { a: 300, b: 300 });
  const reads = Array.from({ length: 200 }, () => work.read());
  cluster.network.partition([["a"], ["b", "caller"]], { blackHole: true });
  expect(new Set(await cluster.until(Promise.all(reads)))).toEqual(new Set("b"));
});

test("a service read that crashes its instances is attempted at most three times (guarantee V3)", async () => {
  const cluster = new ServiceCluster("poison");
  const killed: string[] = [];
  const define = (name: string) => {
    const read = () => {
      killed.push(name);
      cluster.network.kill(name);
    };
    return defineService("poison", { reads: { read } });
  };
  const Poison = await cluster.open("abcde", define);
  const error = await cluster.failure(cluster.caller.service(Poison, { timeoutMs: 60_000 }).read());
  expect(error).toMatchObject({ code: "NODE_DOWN", outcome: "unknown" });
  expect(killed).toHaveLength(3);
});

test("when all service instances slow down, retries of reads stay within the retry budget (guarantee V11)", async () => {
  const delays = { a: 5, b: 5, c: 5 };
  const { cluster, starts, work } = await open("abc", delays);
  await cluster.load(10, 500, () => work.read());
  Object.assign(delays, { a: 500, b: 500, c: 500 });
  starts.length = 0;
  await cluster.until(Promise.all(Array.from({ length: 300 }, () => work.read())));
  expect(starts.length).toBeGreaterThan(300);
  expect(starts.length).toBeLessThanOrEqual(350);
});

test("a hanging service instance gets few calls from a sequential caller (guarantee V4)", async () => {
  const { cluster, work } = await open("abc", { a: 1e6, b: 100, c: 100 });
  const names = await cluster.load(1, 30_000, () => work.call().catch(() => "a"));
  expect(countOf(names, "a") / names.length).toBeLessThan(0.05);
});

test("a recovered service instance regains its share of calls while old calls still hang (guarantee V4)", async () => {
  const delays = { a: 1e6, b: 50, c: 50 };
  const { cluster, Work } = await open("abc", delays);
  const patient = cluster.caller.service(Work, { timeoutMs: 60_000 });
  for (let call = 0; call < 9; call += 1) patient.call().catch(() => undefined);
  await cluster.run(1_000);
  delays.a = 50;
  await cluster.load(1, 8_000, () => patient.call());
  const names = await cluster.load(1, 1_500, () => patient.call());
  expect(countOf(names, "a") / names.length).toBeGreaterThan(0.28);
});

test("a hanging service read is retried on a busy instance once that instance is free", async () => {
  const delays = { a: 1e6, b: 1_500 };
  const { cluster, Work, work } = await open("ab", delays, 1);
  const other = await cluster.start("other");
  const keys = Array.from({ length: 20 }, (_, index) => `key${index}`);
  Object.assign(delays, { a: 1, b: 1 });
  const owners = await cluster.until(Promise.all(keys.map((key) => other.service(Work, { key }).call())));
  Object.assign(delays, { a: 1e6, b: 1_500 });
  const busy = other.service(Work, { key: keys[owners.indexOf("b")] }).call();
  await cluster.eventually(() => cluster.server("b").node.stats().services["work"]?.running === 1);
  delays.b = 1;
  expect(await cluster.until(Promise.all([work.read(), busy]))).toEqual(["b", "b"]);
});

test("a service read succeeds when three of four instances are killed at once (guarantee V3)", async () => {
  const { cluster, work } = await open("abcd");
  await cluster.load(1, 200, () => work.read());
  // Instances take turns, so the one that has just answered is tried last.
  const survivor = await cluster.until(work.read());
  for (const name of "abcd") if (name !== survivor) cluster.network.kill(name);
  expect(await cluster.until(work.read())).toBe(survivor);
});

test("no call fails if a program exits right after closing its service instance (guarantee V2)", async () => {
  const { cluster, work } = await open("ab", { a: 0, b: 0 });
  const load = cluster.load(16, 100, () => work.call());
  await cluster.sleep(20);
  await cluster.server("a").instance.close();
  cluster.network.kill("a");
  expect(await load).toContain("a");
});

test("a service read is retried on a third instance when it hangs on the first two", async () => {
  const delays = { a: 5, b: 5, c: 5 };
  const { cluster, work } = await open("abc", delays);
  await cluster.load(1, 200, () => work.read());
  const survivor = await cluster.until(work.read());
  Object.assign(delays, { a: 1e6, b: 1e6, c: 1e6, [survivor]: 5 });
  expect(await cluster.until(work.read())).toBe(survivor);
});

test("a recovered service instance keeps its share of calls when old calls time out (guarantee V4)", async () => {
  const delays = { a: 1e6, b: 50, c: 50 };
  const { cluster, Work } = await open("abc", delays);
  const patient = cluster.caller.service(Work, { timeoutMs: 8_000 });
  for (let call = 0; call < 30; call += 1) {
    patient.call().catch(() => undefined);
    if (call % 3 === 2) await cluster.until(cluster.sleep(3));
  }
  await cluster.run(900);
  delays.a = 50;
  await cluster.load(1, 7_000, () => patient.call());
  const names = await cluster.load(1, 1_500, () => patient.call());
  expect(countOf(names, "a") / names.length).toBeGreaterThan(0.28);
});

test("a node drains promptly even if it keeps calling its own service (guarantee V2)", async () => {
  const { cluster, Work } = await open("a", { a: 20 });
  const { node } = cluster.server("a");
  const loop = async () => {
    for (;;) await node.service(Work).call();
  };
  const ends = Array.from({ length: 4 }, () => loop().catch((error) => error.outcome));
  await cluster.until(cluster.sleep(100));
  await cluster.until(node.drain(), 200);
  expect(await Promise.all(ends)).toEqual(["none", "none", "none", "none"]);
});

test("a draining node handles the one-way messages that it has queued for its own service instance", async () => {
  const { cluster, starts } = await open("a", { a: 20 }, 1);
  const { node } = cluster.server("a");
  for (let job = 0; job < 5; job += 1) node.send({ service: "work" }, { call: "call" });
  await cluster.until(node.drain(), 300);
  expect(starts).toHaveLength(5);
});

test("a service instance that fails instantly does not attract the queued calls", async () => {
  const { cluster, Work } = await open("ab", { a: 200, b: 200 }, 1);
  await cluster.add(
    "c",
    defineService("work", { calls: { call: () => Promise.reject(new Error("no database")) } }),
    { concurrency: 1 },
  );
  const pool = cluster.caller.service(Work, { timeoutMs: 60_000 });
  const names = await cluster.until(
    Promise.all(Array.from({ length: 100 }, () => pool.call().catch(() => "c"))),
  );
  expect(countOf(names, "c")).toBeLessThan(15);
});

test("calls stay evenly balanced when all instances of a service throw errors equally often", async () => {
  const cluster = new ServiceCluster("errors");
  const runs: string[] = [];
  const define = (name: string) => {
    const find = (_: ServiceContext, isMissing: boolean) => {
      runs.push(name);
      if (isMissing) throw new Error("not found");
    };
    return defineService("users", { calls: { find } });
  };
  const Users = await cluster.open("abc", define);
  const random = new SeededRandom("errors");
  const find = () =>
    cluster.caller
      .service(Users)
      .find(random.u32() % 2 === 0)
      .catch(() => undefined);
  await cluster.load(6, 400, find);
  runs.length = 0;
  await cluster.load(6, 200, find);
  for (const name of "abc") expect(countOf(runs, name) / runs.length).toBeCloseTo(1 / 3, 1);
});

test("calls that fail on bad input do not stall a service's only free instance", async () => {
  const cluster = new ServiceCluster("bad inputs");
  const run = async (_: ServiceContext, ms: number) => {
    if (ms < 0) throw new Error("bad input");
    await cluster.sleep(ms);
  };
  const Jobs = await cluster.open("ab", () => defineService("jobs", { calls: { run } }), { concurrency: 1 });
  const jobs = cluster.caller.service(Jobs);
  jobs.run(60_000).catch(() => undefined);
  for (let job = 0; job < 12; job += 1) jobs.run(-1).catch(() => undefined);
  await expect(cluster.until(jobs.run(1), 2_000)).resolves.toBeUndefined();
});
