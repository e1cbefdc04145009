import { describe, expect, test, vi } from "vitest";
import { NEAR_MS } from "../../../../../src/features/objects/host/activation/alarm.ts";
import { defineObject, memoryObjects } from "../../../../../src/index.ts";
import { onNodes } from "../../../../support/drains.ts";

const definition = { version: 2, upgrade: (old: unknown) => old, state: (): unknown => 0, calls: {} };
const Cart = defineObject("cart", definition);
const LARGE = { key: "k", version: 1, state: "x".repeat(2_000) };
const OTHER = { ...LARGE, state: "y" };

describe.each([
  ["a persistent", true],
  ["an in-memory", false],
])("for %s object", (_kind, isStored) => {
  test.each([
    ["importing a state writes it if none exists yet", undefined, LARGE, false, "imported"],
    ["importing a state that equals the current one writes nothing", LARGE, LARGE, true, "unchanged"],
    ["importing a different state overwrites the current one", OTHER, LARGE, true, "imported"],
    ["importing a different state keeps the current one if overwrite is off", OTHER, LARGE, false, "skipped"],
    [
      "importing writes a state if only its version differs",
      LARGE,
      { ...LARGE, version: 2 },
      true,
      "imported",
    ],
    ["importing writes a state if only its alarm differs", LARGE, { ...LARGE, alarmMs: 1 }, true, "imported"],
  ])("%s", (_, former, next, overwrite, result) =>
    onNodes(1, async ([node]) => {
      const store = memoryObjects();
      node.host(Cart, isStored ? { store } : {});
      const states = node.states(Cart);
      if (former !== undefined) await states.import(JSON.stringify(former));
      const save = vi.spyOn(store, "save");
      const counts = await states.import(JSON.stringify(next), { overwrite });
      expect(counts).toEqual({ imported: 0, unchanged: 0, skipped: 0, [result]: 1 });
      expect(await states.get("k")).toEqual(result === "imported" ? next : former);
      // A save gets more time for a larger state.
      expect(save.mock.calls.map((given) => given[4]?.timeoutMs)).toEqual(
        isStored && result === "imported" ? [5_002] : [],
      );
    }),
  );

  test.each([
    ["deleting an existing state reports a change", true],
    ["deleting a missing state reports it as absent", false],
  ])("%s", (_, exists) =>
    onNodes(1, async ([node]) => {
      const store = memoryObjects();
      node.host(Cart, isStored ? { store } : {});
      const states = node.states(Cart);
      if (exists) await states.import(JSON.stringify(LARGE));
      const save = vi.spyOn(store, "save");
      expect([await states.delete("k"), await states.get("k")]).toEqual([exists, undefined]);
      // The store must forget the claim, also if there was no state.
      expect(save.mock.calls.map((given) => [given[3], given[4]?.timeoutMs])).toEqual(
        isStored ? [[undefined, 5_000]] : [],
      );
    }),
  );
});

test("importing the state of a lease-backed object claims it with a fencing token, and saves under that claim", () =>
  onNodes(1, async ([node], sim) => {
    const Strict = defineObject("cart", {
      ...definition,
      strict: true,
      calls: { token: (self) => self.token },
    });
    const store = memoryObjects();
    node.host(Strict, { store });
    await sim.sleep(15_000);
    const [claim, save] = [vi.spyOn(store, "claim"), vi.spyOn(store, "save")];
    await node.states(Strict).import(JSON.stringify(LARGE));
    const id = expect.objectContaining({ type: "cart", key: "k" });
    const turn = (await claim.mock.results[0]?.value)?.turn;
    expect(save.mock.calls.map((given) => given.slice(0, 3))).toEqual([[id, turn, 1]]);
    const token = await node.object(Strict, "k").token();
    expect([typeof token, claim.mock.calls[0]?.slice(0, 2)]).toEqual(["bigint", [id, token]]);
  }));

test.each([
  ["starts a persistent object whose alarm is due soon", true, NEAR_MS - 1, true, 1],
  ["does not start a persistent object whose alarm is far off", true, NEAR_MS, true, 0],
  ["starts an in-memory object even if its alarm is far off", false, NEAR_MS, true, 1],
  ["does not start an in-memory object that has no alarm", false, undefined, true, 0],
  ["does not start an object whose type has no onAlarm hook", false, 0, false, 0],
])("importing a state %s", (_, isStored, afterMs, hasHook, starts) =>
  onNodes(1, async ([node], sim) => {
    const Timed = defineObject("cart", { ...definition, ...(hasHook && { onAlarm() {} }) });
    node.host(Timed, isStored ? { store: memoryObjects() } : {});
    // With the shard already taken, the import takes no time.
    await node.states(Timed).delete("k");
    await sim.sleep(Math.ceil(sim.nowMs) + 1_000 - sim.nowMs);
    const alarmMs = afterMs === undefined ? undefined : Date.now() + afterMs;
    await node.states(Timed).import(JSON.stringify({ ...OTHER, alarmMs }));
    await sim.sleep(0);
    expect(node.stats().objects.starts).toBe(starts);
  }),
);

test("a node lists a shard's in-memory object keys in sorted pages", () =>
  onNodes(1, async ([node]) => {
    const Together = defineObject("cart", { ...definition, together: () => "all" });
    node.host(Together);
    const states = node.states(Together);
    await states.import(
      ["kc", "x", ["kd"], "ka", "kb"].map((key) => `${JSON.stringify({ key, state: 1 })}\n`),
    );
    const first = await states.list({ prefix: "k", limit: 2 });
    const middle = await states.list({ prefix: "k", limit: 1, after: first.next });
    const last = await states.list({ prefix: "k", limit: 2, after: middle.next });
    expect([first.keys, middle.keys, last.keys, last.next]).toEqual([
      [["kd"], "ka"],
      ["kb"],
      ["kc"],
      undefined,
    ]);
  }));
