import { expect, expectTypeOf, test } from "vitest";
import { defineObject, type NatsBusOptions, type ObjectType } from "../../../src/index.ts";

interface List {
  todos: string[];
}

test("the functions of a definition return the state's type", () => {
  const { definition } = defineObject("list", {
    state: (key) => ({ todos: [String(key)] }),
    upgrade: (old) => ({ todos: old as string[] }),
    calls: { count: (self) => self.state.todos.length },
  });
  expectTypeOf(definition.state).returns.toEqualTypeOf<List>();
  expectTypeOf(definition.merge).exclude<undefined>().returns.toEqualTypeOf<List>();
  expectTypeOf(definition.onStart).exclude<undefined>().returns.toEqualTypeOf<void | Promise<void>>();
  expect(definition.upgrade?.(["milk"], 1).todos).toEqual(["milk"]);
});

test("an async definition is an object type of the awaited state", async () => {
  const type = defineObject("list", { state: async (key) => ({ todos: [String(key)] }), calls: {} });
  expectTypeOf<
    typeof type extends ObjectType<infer S, infer _C, infer _R> ? S : never
  >().toEqualTypeOf<List>();
  expect((await type.definition.state("home")).todos).toEqual(["home"]);
});

test("TLS options can be read without a check for false", () => {
  const options: readonly NatsBusOptions[] = [{ tls: false }, { tls: { caFile: "ca.pem" } }];
  expect(options.map(({ tls }) => tls?.caFile)).toEqual([undefined, "ca.pem"]);
});
