import { expect, test } from "vitest";
import { objectTypesOf, singletonsOf } from "../../../src/api/overview.ts";
import { memoryObjects } from "../../../src/index.ts";
import { Shells } from "../../support/clusters/shells.ts";
import { setUp } from "../node/strict/fixture.ts";
import { Counter } from "./overview-fixture.ts";

test("the cluster overview on any node lists an object type's hosts, active objects and failures", async () => {
  const shells = new Shells("overview");
  const [a, b, visitor] = await shells.startAll("a", "b", "visitor");
  const look = () => shells.until(objectTypesOf(visitor));
  expect(await look()).toEqual([]);
  const store = memoryObjects();
  a.host(Counter, { store, deployment: 1 });
  b.host(Counter, { store, deployment: 1 });
  await shells.run(1_000);
  const quiet = { shards: 0, active: 0, ready: true, deployment: 1, awaited: { shards: 0, forMs: 0 } };
  expect(await look()).toEqual([
    {
      ...{ type: "counter", strict: false, stored: true, free: 1_024, missedBy: [] },
      hosts: [a.id, b.id].map((node) => ({ ...quiet, node, failing: [] })),
    },
  ]);
  for (let key = 0; key < 50; key += 1) await shells.until(visitor.object(Counter, String(key)).add(1));
  for (let times = 0; times < 3; times += 1) {
    await expect(shells.until(visitor.object(Counter, "broken").add(1))).rejects.toThrow("no such counter");
    await shells.run(1_000);
  }
  const [type] = await look();
  const hosts = type?.hosts ?? [];
  expect(hosts.map(({ active }) => active)).toEqual([a, b].map((node) => node.stats().objects.active));
  expect(hosts.map(({ shards }) => shards)).toEqual([a, b].map((node) => node.stats().objects.shards));
  expect(type?.free).toBe(1_024 - a.stats().objects.shards - b.stats().objects.shards);
  expect(hosts.flatMap(({ failing }) => failing)).toEqual([
    { key: "broken", times: 3, reason: "no such counter" },
  ]);
  // Old failures are no longer listed.
  await shells.run(400_000);
  expect((await look())[0]?.hosts.flatMap(({ failing }) => failing)).toEqual([]);
});

test("the cluster overview lists an unresponsive hosting node without its object count", async () => {
  const shells = new Shells("overview of a silent host");
  const [a, visitor] = await shells.startAll("a", "visitor");
  a.host(Counter);
  await shells.run(1_000);
  shells.network.kill("a");
  const [type] = await shells.until(objectTypesOf(visitor));
  expect(type?.hosts).toMatchObject([{ node: a.id, active: null }]);
});

test("the cluster overview lists a singleton's running node, its standbys and its start failures", async () => {
  const { shells, start } = setUp("overview of singletons");
  const [a, b, c] = [await start("a"), await start("b"), await start("c")];
  const names = () => singletonsOf(c).map(({ name }) => name);
  expect(names()).toEqual([]);
  const idle = () => ({});
  const broken = () => {
    throw new Error("no printer");
  };
  for (const node of [a, b]) node.singleton("billing", idle, { strict: true });
  a.singleton("printing", broken);
  b.singleton("printing", broken);
  await shells.run(10_000);
  expect(names()).toEqual(["billing", "printing"]);
  const [billing, printing] = singletonsOf(c);
  expect(billing).toMatchObject({ strict: true, failures: [] });
  expect(billing?.running).toHaveLength(1);
  expect([...(billing?.running ?? []), ...(billing?.standingBy ?? [])].sort()).toEqual([a.id, b.id]);
  expect(printing).toEqual({
    ...{ name: "printing", strict: false, running: [], standingBy: [a.id, b.id] },
    failures: [a, b].map(({ id }) => ({ node: id, reason: "no printer" })),
  });
});
