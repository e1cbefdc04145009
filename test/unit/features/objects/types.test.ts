import { expect, expectTypeOf, test } from "vitest";
import {
  defineObject,
  type NatsBusOptions,
  type ObjectDefinition,
  type ObjectType,
} from "../../../../src/index.ts";

interface List {
  todos: string[];
}

test("the functions of an object definition are typed to return the state's type", () => {
  const { definition } = defineObject("list", {
    state: (key) => ({ todos: [String(key)] }),
    upgrade: (old) => ({ todos: old as string[] }),
    calls: { count: (self) => self.state.todos.length },
  });
  expectTypeOf<ReturnType<typeof definition.state>>().toEqualTypeOf<List>();
  expectTypeOf<ReturnType<NonNullable<typeof definition.merge>>>().toEqualTypeOf<List>();
  expectTypeOf<ReturnType<NonNullable<typeof definition.onStart>>>().toEqualTypeOf<void | Promise<void>>();
  expect(definition.upgrade?.(["milk"], 1).todos).toEqual(["milk"]);
});

test("a definition with an async state() infers the awaited state type", async () => {
  const type = defineObject("list", { state: async (key) => ({ todos: [String(key)] }), calls: {} });
  expectTypeOf<
    typeof type extends ObjectType<infer S, infer _C, infer _R> ? S : never
  >().toEqualTypeOf<List>();
  expect((await type.definition.state("home")).todos).toEqual(["home"]);
});

test("a hand-written ObjectType compiles with any definition that has the right state type", () => {
  type None = Record<never, never>;
  const definition: ObjectDefinition<List, None, None> = { state: () => ({ todos: [] }), calls: {} };
  const defined = defineObject("list", definition);
  const copy: typeof defined = { ...defined, definition: { ...definition, idleMs: 5 } };
  const types: ObjectType<List, None, None>[] = [
    { name: "annotated", definition },
    { name: "async", definition: { state: async (key) => ({ todos: [String(key)] }), calls: {} } },
    { name: "hook", definition: { ...definition, onStart: (self) => self.state.todos.push("milk") } },
  ];
  expectTypeOf<
    (() => string) extends typeof defined.definition.state ? true : false
  >().toEqualTypeOf<false>();
  expect([copy, types[0]].map((type) => type?.definition.state("home").todos)).toEqual([[], []]);
});

test("fields of the NATS tls option can be read without narrowing its type", () => {
  const options: readonly NatsBusOptions[] = [{ tls: false }, { tls: { caFile: "ca.pem" } }];
  expect(options.map(({ tls }) => tls?.caFile)).toEqual([undefined, "ca.pem"]);
});
