import { expect, test } from "vitest";
import { checkStrictJobs } from "../../../../src/cli/doctor/strict-jobs.ts";
import type { ClusterNode } from "../../../../src/index.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { MemoryLeases } from "../../../../src/testing/memory-lease-store.ts";
import { DISAGREEMENT } from "../../../support/disagreements.ts";
import { setUp, TTL_MS } from "./fixture.ts";

const WAIT = { wait: true, timeoutMs: 10 * TTL_MS };

function setUpTwoStores() {
  const fixture = setUp("agreement");
  const { shells } = fixture;
  return {
    ...fixture,
    other: new MemoryLeases({ clock: shells.clock, random: new SeededRandom("other"), servers: 3 }),
    hold: (node: ClusterNode) => shells.until(node.strictNames.register("job", node.spawn(), WAIT)),
    warnings: () =>
      shells.log.filter(({ message }) => DISAGREEMENT.test(message)).map(({ details }) => details),
  };
}

test("a holder warns once of a later node with other lease servers", async () => {
  const { hold, other, shells, start, warnings } = setUpTwoStores();
  const a = await start("a");
  await hold(a);
  const b = await start("b", { leases: other });
  await shells.run(10 * TTL_MS);
  expect(warnings()).toMatchObject([{ strictName: "job", node: b.id }]);
  expect(a.stats().leases.warnings).toBe(1);
});

test("the server check changes no whereis, and opens no unused connection", async () => {
  const { hold, other, shells, start, warnings } = setUpTwoStores();
  const [a, b] = [await start("a"), await start("b")];
  const unused = await start("c", { leases: Object.assign(other, { opensLate: true }) });
  const plain = await shells.start("d");
  await hold(a);
  await shells.run(2 * TTL_MS);
  expect(b.strictNames.whereis("job")).toBeUndefined();
  expect(unused.stats().leases.servers).toBe(0);
  expect(plain.stats().messages.unasked).toBe(0);
  expect(warnings()).toEqual([]);
});

test("short locks leave some server checks for a long lease", async () => {
  const { hold, other, shells, start, warnings } = setUpTwoStores();
  const [a, b] = [await start("a"), await start("b", { leases: other })];
  for (let lock = 0; lock < 30; lock += 1) {
    await shells.until(a.strictNames.register("lock", a.spawn(), WAIT).then((lease) => lease.release()));
    await shells.run(1_500);
  }
  expect(warnings()).toEqual([]);
  await hold(a);
  await shells.run(TTL_MS);
  expect(warnings()).toMatchObject([{ strictName: "job", node: b.id }]);
});

test("a waiter warns when a strict name passes to another cluster", async () => {
  const { hold, shells, start, store, warnings } = setUpTwoStores();
  const [a, b, staging] = [await start("a"), await start("b"), await start("c", { cluster: "staging" })];
  const lease = await hold(a);
  for (const node of [staging, b]) {
    node.strictNames.register("job", node.spawn(), WAIT).catch(() => {});
    await shells.run(1_000);
  }
  // No message tells a waiter of another cluster that it is next, so b would overtake it.
  for (const server of store.servers.keys()) store.cut(server, b.id);
  await shells.until(lease.release());
  await shells.run(2_000);
  for (const server of store.servers.keys()) store.heal(server, b.id);
  await shells.run(TTL_MS);
  expect(warnings()).toMatchObject([a, staging].map(({ id }) => ({ strictName: "job", node: id })));
  expect(b.stats().leases.warnings).toBe(1);
});

test("doctor reports a strict singleton with two holders", async () => {
  const { other, shells, start } = setUpTwoStores();
  for (const node of [await start("a"), await start("b", { leases: other })])
    node.singleton("job", () => {}, { strict: true });
  const doctor = await start("doctor");
  await shells.run(2 * TTL_MS);
  expect(await shells.until(checkStrictJobs(doctor))).toMatchObject([
    { level: "warn", what: expect.stringContaining('"job" runs on 2 nodes') },
  ]);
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
