import { expect, test } from "vitest";
import { checkStrictJobs } from "../../../../src/cli/doctor/strict-jobs.ts";
import { type ClusterNode, defineObject, LeaseMismatchError, TimeoutError } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { SERVER_CHECK } from "../../../../src/node/strict/limits.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { DISAGREEMENT } from "../../../support/disagreements.ts";
import { setUp, TTL_MS } from "./fixture.ts";

const WAIT = { wait: true, timeoutMs: 10 * TTL_MS };

function setUpTwoStores(seed = "agreement") {
  const fixture = setUp(seed);
  const { shells } = fixture;
  const register = (node: ClusterNode, name = "job") => node.strictNames.register(name, node.spawn(), WAIT);
  return {
    ...fixture,
    other: new MemoryLeases({ clock: shells.clock, random: new SeededRandom("other"), servers: 3 }),
    register,
    hold: (node: ClusterNode, name?: string) => shells.until(register(node, name)),
    warnings: () =>
      shells.log.filter(({ message }) => DISAGREEMENT.test(message)).map(({ details }) => details),
  };
}

test("a newcomer with other lease servers is refused until the others leave", async () => {
  const { failure, hold, other, register, shells, start } = setUpTwoStores();
  const b = await start("b");
  await shells.until((await hold(b)).release());
  const a = await start("a", { leases: other });
  const error = await failure(register(a));
  expect(error).toBeInstanceOf(LeaseMismatchError);
  expect(error).toMatchObject({ node: b.id, message: expect.stringContaining("same servers") });
  await hold(b);
  const c = await start("c");
  await hold(c, "another");
  await shells.until(Promise.all([b.stop(), c.stop()]));
  await shells.run(100);
  await hold(a);
});

test.each([0, 1, 2, 3, 5, 8])("of two nodes that differ and begin %d ms apart, one goes on", async (ms) => {
  const { other, register, shells, start } = setUpTwoStores(`together ${ms}`);
  const [a, b] = [await start("a"), await start("b", { leases: other })];
  await shells.until(Promise.all([a, b].map((node) => node.strictNames.lookup("job"))));
  const first = Promise.allSettled([register(b)]);
  await shells.run(ms);
  const results = await shells.until(Promise.all([first, Promise.allSettled([register(a)])]));
  expect(results.map(([{ status }]) => status).sort()).toEqual(["fulfilled", "rejected"]);
});

test("nodes that differ and meet after a split keep their names, and get no more", async () => {
  const { failure, hold, other, register, shells, start, warnings } = setUpTwoStores();
  const [a, b] = [await start("a"), await start("b", { leases: other })];
  const lease = await hold(a);
  shells.network.partition([["a"], ["b"]]);
  await shells.eventually(() => b.nodes().length === 1);
  for (const node of [a, b]) node.singleton("billing", () => {}, { strict: true });
  await shells.run(5_000);
  shells.network.heal();
  await shells.eventually(() => warnings().length === 2);
  for (const node of [a, b]) expect(await failure(register(node, "new"))).toBeInstanceOf(LeaseMismatchError);
  expect(lease.isHeld()).toBe(true);
  expect(await shells.until(checkStrictJobs(await start("doctor")))).toMatchObject([
    { level: "warn", what: expect.stringContaining('"billing" runs on 2 nodes') },
  ]);
  await shells.until(b.stop());
  await shells.run(100);
  await hold(a, "new");
});

test("a node that has not asked for a strict name blocks nobody, and opens no connection", async () => {
  const { hold, other, shells, start, warnings } = setUpTwoStores();
  const [a, b] = [await start("a"), await start("b")];
  const unused = await start("c", { leases: Object.assign(other, { opensLate: true }) });
  const plain = await shells.start("d");
  await hold(b, "another");
  await hold(a);
  expect(b.strictNames.whereis("job")).toBeUndefined();
  expect(unused.stats().leases.servers).toBe(0);
  expect(plain.stats().messages.unasked).toBe(0);
  expect(warnings()).toEqual([]);
});

test("a silent peer delays only the first grant", async () => {
  const { hold, shells, start } = setUpTwoStores();
  const [a] = [await start("a"), await start("b")];
  await shells.until(a.strictNames.lookup("job"));
  shells.network.partition([["a"], ["b"]]);
  const timeOf = async (name: string) => {
    const startMs = shells.clock.now().monotonicMs;
    await hold(a, name);
    return shells.clock.now().monotonicMs - startMs;
  };
  expect(await timeOf("first")).toBeLessThan(SERVER_CHECK.waitMs + 100);
  expect(await timeOf("second")).toBeLessThan(100);
});

test("a registration that times out while it waits for a silent peer frees its name", async () => {
  const { failure, shells, start } = setUpTwoStores();
  const [a] = [await start("a"), await start("b")];
  await shells.until(a.strictNames.lookup("job"));
  shells.network.partition([["a"], ["b"]]);
  const process = a.spawn();
  const error = await failure(a.strictNames.register("job", process, { timeoutMs: 200 }));
  expect(error).toBeInstanceOf(TimeoutError);
  const lease = await shells.until(a.strictNames.register("job", process));
  expect(lease.isHeld()).toBe(true);
});

test("a peer whose lease servers are down blocks nobody, and is refused when they return", async () => {
  const { cutAll, failure, healAll, hold, other, register, shells, start } = setUpTwoStores();
  const a = await start("a");
  await shells.until((await hold(a)).release());
  cutAll();
  await shells.eventually(() => a.stats().leases.reached === 0);
  await hold(await start("b", { leases: other }));
  healAll();
  expect(await failure(register(a))).toBeInstanceOf(LeaseMismatchError);
});

test("later grants cost no question and no probe", async () => {
  const { hold, shells, start } = setUpTwoStores();
  const [a, b] = [await start("a"), await start("b")];
  await hold(b, "another");
  await hold(a, "first");
  await shells.run(100);
  const before = [a, b].map((node) => node.stats().leases.requests);
  await hold(a);
  expect(a.stats().leases.requests - (before[0] ?? 0)).toBeLessThanOrEqual(6);
  expect(b.stats().leases.requests).toBe(before[1]);
});

test("strict singletons and objects report a mismatch, and recover", async () => {
  const { failure, hold, other, shells, start } = setUpTwoStores();
  const [a, b] = [await start("a"), await start("b", { leases: other })];
  await hold(a);
  const counter = defineObject("counter", { strict: true, state: () => 0, calls: { ping: () => "pong" } });
  b.host(counter);
  const job = b.singleton("billing", () => {}, { strict: true });
  expect(String(await failure(b.object(counter, "x").ping()))).toContain(`${a.id} uses other lease servers`);
  await shells.eventually(() =>
    shells.log.some(({ details }) => "singleton" in details && "error" in details),
  );
  expect(job.runsHere).toBe(false);
  await shells.until(a.stop());
  await shells.eventually(() => job.runsHere);
  expect(await shells.until(b.object(counter, "x").ping())).toBe("pong");
});

test("doctor stays silent during a failover", async () => {
  const { shells, start, store, warnings } = setUpTwoStores();
  const [a, b, doctor] = [await start("a"), await start("b"), await start("doctor")];
  await shells.until(a.singleton("job", () => {}, { strict: true }).ready());
  const next = b.singleton("job", () => {}, { strict: true });
  shells.network.partition([["a"], ["b", "doctor"]]);
  for (const server of store.servers.keys()) store.cut(server, a.id);
  for (let second = 0; second < 30; second += 1) {
    expect(await shells.until(checkStrictJobs(doctor))).toEqual([]);
    await shells.run(1_000);
  }
  expect(next.runsHere).toBe(true);
  expect(warnings()).toEqual([]);
});
