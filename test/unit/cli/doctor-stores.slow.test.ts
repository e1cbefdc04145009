import { expect, test } from "vitest";
import { objectTypesOf } from "../../../src/api/overview.ts";
import { checkObjects } from "../../../src/cli/doctor/objects.ts";
import { defineObject } from "../../../src/features/objects/define.ts";
import type { ObjectStore } from "../../../src/features/objects/store.ts";
import { damaged } from "../../../src/features/objects/stores/damage.ts";
import { failureOf, startCluster } from "../features/objects/cluster.ts";

const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => ++self.state } });

/** Starts two hosts, and a third node that calls them and runs the doctor's check. */
async function start(seed: string, overrides: Partial<ObjectStore> = {}) {
  const { nodes, shells, store } = await startCluster(seed, "a", "b", "doctor");
  const [a, b, doctor] = nodes;
  const wrapped: ObjectStore = {
    claim: (...args) => store.claim(...args),
    save: (...args) => store.save(...args),
    due: (...args) => store.due(...args),
    ...overrides,
  };
  for (const node of [a, b]) node.host(Counter, { store: wrapped });
  await shells.run(1_000);
  return {
    store,
    call: () => shells.until(failureOf(doctor.object(Counter, "x").add())),
    async findings() {
      const types = await shells.until(objectTypesOf(doctor, { checkStores: true }));
      return checkObjects(types, 10_000).map(({ level, what, remedy }) => `${level}: ${what} -> ${remedy}`);
    },
    shells,
  };
}

test("the doctor command reports an unreachable object store as a single problem, which clears after recovery", async () => {
  const { call, findings, shells, store } = await start("unreachable");
  expect(await findings()).toEqual([]);
  store.refuse();
  await call();
  expect(await findings()).toEqual([
    expect.stringMatching(
      /^fail: The store of type "counter" cannot be used by a, b: The simulated store refuses\. -> Correct what that error names/,
    ),
  ]);
  await shells.run(3_000);
  store.heal();
  expect(await findings()).toEqual([expect.stringMatching(/^warn: The store could not load the object "x"/)]);
  expect(await call()).toEqual({ resolved: 1 });
  expect(await findings()).toEqual([]);
});

test("the doctor command detects an unresponsive object store before any object has used it", async () => {
  const { findings, store } = await start("hanging");
  store.stall();
  expect(await findings()).toEqual([
    expect.stringContaining("cannot be used by a, b: The store did not answer within 3000 ms."),
  ]);
});

test.each([
  ["save", "save of [ab]"],
  // The first host has never loaded an object, so it passes the call on to the second.
  ["claim", "load of a, b"],
])(
  "the doctor command reports an object store in which only the %s() method fails",
  async (method, request) => {
    const { call, findings } = await start("partly", {
      [method]: () => Promise.reject(new Error("read-only")),
    });
    await call();
    expect(await findings()).toEqual([
      expect.stringMatching(`^fail: The store of type "counter" fails every ${request}: read-only`),
    ]);
  },
);

test("the doctor command does not report damaged data as a store failure", async () => {
  const fail = () => Promise.reject(damaged("The folder x", "it is empty"));
  const { call, findings } = await start("damaged", { claim: fail, due: fail });
  await call();
  expect(await findings()).toEqual([
    expect.stringMatching(/^fail: The object "x" .* is damaged.* -> Correct its state/),
  ]);
});
