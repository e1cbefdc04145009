import fc from "fast-check";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { defineObject, objectNamed } from "../../../../../../src/features/objects/define.ts";
import { shardOf } from "../../../../../../src/features/objects/shards.ts";
import type { AnyDefinition, Self } from "../../../../../../src/features/objects/types.ts";
import { anyValue } from "../../../../any-value.ts";
import { repeated } from "../../../../marathon.ts";
import { failureOf, startCluster } from "../../cluster.ts";

type Bag = Record<string, unknown>;

const SHARED = { list: [] as unknown[] };

/** Values that a call can create and store in its state, in addition to its arguments. */
const MADE: Record<string, (state: Bag) => unknown> = {
  frozen: () => Object.freeze({ list: Object.freeze([1]) }),
  buffer: () => Buffer.from("abc"),
  getter: () => Object.defineProperty({}, "list", { get: () => [2], enumerable: true }),
  outside: () => SHARED,
  alias: (state) => state["x"],
  subclass: () => new (class extends Date {})(5),
  extra: () => Object.assign([1], { dropped: true }),
};

const calls = {
  put: (self: Self<Bag>, field: string, value: unknown) => {
    self.state[field] = value;
  },
  make: (self: Self<Bag>, field: string, kind: string) => {
    self.state[field] = MADE[kind]?.(self.state);
  },
  push: (self: Self<Bag>, field: string) => (self.state[field] as typeof SHARED).list.push(0),
  describe: (self: Self<Bag>, field: string) => {
    const value = self.state[field];
    const { constructor: maker, dropped } = Object(value);
    return [
      Object.isFrozen(value),
      typeof maker === "function" && maker.name,
      dropped,
      value === self.state["x"],
    ];
  },
  get: (self: Self<Bag>) => self.state,
  async saveAndThrow(self: Self<Bag>, field: string) {
    self.state[field] = "saved";
    await self.save();
    self.state[field] = "lost";
    throw new Error("after the save");
  },
  forget: (self: Self<Bag>) => self.end({ forget: true }),
};

const field = fc.constantFrom("x", "y", "count");
const step = fc.oneof(
  fc.tuple(fc.constant("put"), field, fc.oneof(anyValue, fc.integer({ min: -2, max: 2 }))),
  { weight: 3, arbitrary: fc.tuple(fc.constant("make"), field, fc.constantFrom(...Object.keys(MADE))) },
  { weight: 4, arbitrary: fc.tuple(fc.constantFrom("push", "describe"), field) },
  fc.tuple(fc.constantFrom("get", "look", "saveAndThrow", "forget"), field),
);

const SCHEMAS = {
  "no schema": undefined,
  "a schema that drops fields and fills in defaults": z
    .object({ x: z.any(), count: z.number().min(0).default(0) })
    .partial({ x: true }),
  "a schema whose transform is not idempotent": z.looseObject({
    count: z
      .number()
      .transform((count) => count + 1)
      .catch(0),
  }),
};

test.each(Object.entries(SCHEMAS))(
  "reloading an object between calls does not change their results (with %s)",
  async (name, schema) => {
    const { nodes, shells, store } = await startCluster(name, "a");
    const [node] = nodes;
    const Box = defineObject("box", {
      state: (): Bag => ({}),
      schema: schema as never,
      calls: { ...calls, reload: (self) => self.end() },
      reads: { look: (state) => state },
    });
    node.host(Box, { store });
    let runs = 0;
    const answersTo = async (steps: readonly (readonly [readonly [string, ...unknown[]], boolean])[]) => {
      runs += 1;
      SHARED.list = [];
      const address = { object: "box", key: `run ${runs}` };
      const answers: unknown[] = [];
      for (const [[call, ...args], reloads] of steps) {
        answers.push(
          await node.call(address, { call, args }).catch((error) => [error.outcome, error.cause?.message]),
        );
        SHARED.list.push("changed from outside");
        if (reloads) await node.call(address, { call: "reload" });
      }
      return answers;
    };
    await fc.assert(
      fc.asyncProperty(
        fc.array(fc.tuple(step, fc.boolean()), { minLength: 4, maxLength: 12 }),
        async (steps) => {
          const without = await shells.until(answersTo(steps.map(([call]) => [call, false])));
          expect(await shells.until(answersTo(steps))).toEqual(without);
        },
      ),
      { seed: 1, numRuns: repeated(20) },
    );
  },
);

/** Starts one node that can host successive definitions of the type "box". */
async function setUp(seed: string) {
  const { nodes, shells, store } = await startCluster(seed, "a");
  const [node] = nodes;
  let close = async (): Promise<void> => undefined;
  return {
    shells,
    async deploy(parts: Partial<AnyDefinition>) {
      await shells.until(close());
      await shells.run(10);
      const reads = { look: (state: unknown) => state };
      const definition = { state: () => ({}), calls: calls as never, reads, ...parts };
      const host = node.host(defineObject("box", definition), { store });
      close = () => host.close();
    },
    call: (call: string, ...args: unknown[]) =>
      shells.until(node.call({ object: "box", key: "k" }, { call, args })),
    /** Takes the object from its owner, as another node would after a crash. */
    async stored() {
      const claimed = await shells.until(
        store.claim({ type: "box", key: "k", shard: shardOf("box", "k") }, undefined),
      );
      return claimed === "superseded" ? claimed : claimed.record;
    },
  };
}

describe.each([
  ["a mutating method", "get"],
  ["a read-only method", "look"],
])("calling %s", (_label, method) => {
  let codes = 0;
  const invent = () => {
    codes += 1;
    return { code: codes };
  };

  test("an object's initial state is saved before the first reply", async () => {
    const { call, deploy, stored } = await setUp("first");
    await deploy({ state: invent });
    const first = await call(method);
    expect(await stored()).toBeDefined();
    await deploy({ state: invent });
    expect(await call(method)).toEqual(first);
    await deploy({ state: invent });
    expect(await call(method)).toEqual(first);
  });

  test.each([
    ["an upgraded state", { version: 2, upgrade: invent }],
    [
      "a default value added by its schema",
      { schema: z.object({ code: z.number().default(() => invent().code) }) },
    ],
  ])("an object saves %s before it returns that data to a caller", async (_, parts) => {
    const { call, deploy } = await setUp("upgraded");
    await deploy({});
    await call("put", "x", "a field that the schema drops");
    await deploy(parts);
    const first = await call(method);
    await deploy(parts);
    expect(await call(method)).toEqual(first);
  });
});

test("reading a new object saves it only if its initial state is not deterministic", async () => {
  const { call, deploy, shells, stored } = await setUp("only read");
  await deploy({ state: async () => ({}) });
  await call("look");
  await deploy({ state: () => shells.clock.now().wallMs });
  expect(await stored()).toBeUndefined();
  const createdAt = await call("look");
  await deploy({});
  expect(await call("look")).toBe(createdAt);
});

test("an object's initial state is saved before a failed call's error is returned", async () => {
  const { call, deploy, shells } = await setUp("thrown");
  const guess = (self: Self<unknown>) => Promise.reject(new Error(`it is ${self.state}`));
  const attempt = async () => {
    await deploy({ state: () => shells.clock.now().wallMs, calls: { guess } });
    return call("guess").catch((error) => error.cause.message);
  };
  expect(await attempt()).toBe(await attempt());
});

test("an object whose stored state fails its schema cannot call other objects", async () => {
  const { call, deploy } = await setUp("damaged caller");
  await deploy({});
  await call("put", "count", -1);
  let isReached = false;
  const reach = (): void => {
    isReached = true;
  };
  const pay = (self: Self<unknown>) => Reflect.get(self.object(objectNamed("box"), "other"), "reach")();
  await deploy({ schema: z.object({ count: z.number().min(0).default(0) }), calls: { pay, reach } });
  await expect(call("pay")).rejects.toThrow("does not fit its schema");
  expect(isReached).toBe(false);
});

test("an upgrade() that returns nothing does not erase the state", async () => {
  const { call, deploy } = await setUp("no return");
  await deploy({});
  await call("put", "x", 1);
  await deploy({ version: 2, upgrade: () => undefined });
  await expect(call("get")).rejects.toThrow("upgrade() returned undefined");
  await deploy({});
  expect(await call("get")).toEqual({ x: 1 });
});

describe("state schema", () => {
  const schema = z.object({ count: z.number().min(0) });

  test("a call fails if it leaves a state that the schema rejects", async () => {
    const { call, deploy } = await setUp("refuses");
    await deploy({ schema, state: () => ({ count: 1 }) });
    for (const attempt of [() => call("put", "count", -1), () => call("saveAndThrow", "count")])
      expect(await failureOf(attempt())).toMatchObject({
        outcome: "unsaved",
        cause: { code: "INVALID_ARGUMENT", message: expect.stringContaining("state.count") },
      });
    expect(await call("get")).toEqual({ count: 1 });
  });

  test.each([
    ["HTML-escapes it", (text: string) => text.replaceAll("&", "&amp;")],
    ["converts it to another type", (text: string) => text.length],
  ])(
    "a stored field keeps its value even if the schema has a transform that %s",
    async (_, transform: (text: string) => unknown) => {
      const { call, deploy } = await setUp("transform");
      const parts = {
        schema: z.looseObject({ title: z.string().transform(transform) }),
        state: () => ({ title: "A & B" }),
      };
      for (const count of [1, 2]) {
        await deploy(parts);
        await call("put", "count", count);
      }
      expect(await call("get")).toEqual({ title: "A & B", count: 2 });
    },
  );

  test("a new object's initial state does not have to match its schema", async () => {
    const { call, deploy } = await setUp("incomplete");
    await deploy({ schema });
    expect([await call("look"), await call("get")]).toEqual([{}, {}]);
    await call("put", "count", 1);
    expect(await call("look")).toEqual({ count: 1 });
  });

  test.each([
    ["repaired", ["put", "count", 3], 3],
    ["deleted", ["forget"], 0],
  ] as const)(
    "a call can recover an object whose stored state fails the schema: the state is %s",
    async (_, [name, ...args], count) => {
      const { call, deploy } = await setUp("damaged");
      await deploy({});
      await call("put", "count", -1);
      const started: unknown[] = [];
      await deploy({ schema, state: () => ({ count: 0 }), onStart: (self) => void started.push(self.state) });
      for (const method of ["get", "look"])
        await expect(call(method)).rejects.toThrow("does not fit its schema");
      await call(name, ...args);
      expect(await call("look")).toEqual({ count });
      expect(started).toEqual([{ count }]);
    },
  );
});
