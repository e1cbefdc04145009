import { runInNewContext } from "node:vm";
import { expect, expectTypeOf, test } from "vitest";
import {
  defineService,
  type ServiceContext,
  type ServiceHandle,
  serviceNamed,
} from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

/* The compiler checks `expectTypeOf` and `@ts-expect-error` when the project is type-checked. */

interface Reads {
  quote(context: ServiceContext, sku: string): number;
  discount?(context: ServiceContext): number;
}

interface Streams {
  history(context: ServiceContext, sku: string): Iterable<string>;
}

class Orders {
  readonly label = (_: ServiceContext, sku: string) => sku;

  add(_: ServiceContext, amount: number): number {
    return amount;
  }
}

function find(context: ServiceContext, id: number): string;
function find(context: ServiceContext, ids: number[], limit?: number): Promise<string[]>;
function find(context: ServiceContext): null;
function find(): unknown {
  return null;
}

function rows(context: ServiceContext, as: "text"): Iterable<string>;
function rows(context: ServiceContext, as: "bytes"): AsyncIterable<Uint8Array>;
function rows(): unknown {
  return [];
}

test("a service keeps its method types when its methods are declared through TypeScript interfaces", async () => {
  const reads: Reads = { quote: (_, sku) => sku.length };
  const streams: Streams = { history: (_, sku) => [sku] };
  const Pricing = defineService("pricing", {
    calls: { left: (context) => context.remainingMs() },
    reads,
    streams,
  });
  const cluster = new ServiceCluster("interfaces");
  await cluster.open("a", () => Pricing);
  const pricing = cluster.caller.service(serviceNamed<typeof Pricing>("pricing"));
  expectTypeOf<keyof typeof pricing>().toEqualTypeOf<"left" | "quote" | "discount" | "history">();
  expectTypeOf(pricing.left).toEqualTypeOf<() => Promise<number>>();
  expectTypeOf(pricing.quote).toEqualTypeOf<(sku: string) => Promise<number>>();
  expectTypeOf(pricing.discount).toEqualTypeOf<(() => Promise<number>) | undefined>();
  expectTypeOf(pricing.history).toEqualTypeOf<(sku: string) => AsyncIterable<string>>();
  expect(await cluster.until(collect(pricing.history("fig")))).toEqual(["fig"]);
});

test("defineService refuses a class instance, whose private methods would be callable", () => {
  expect(() => defineService("shop", { calls: new Orders() })).toThrow(/definition\.calls.*plain object/s);
});

test("defineService accepts a plain object from another realm", () => {
  const reads: Reads = runInNewContext("({ quote() {} })");
  expect(Object.keys(defineService("pricing", { reads }).definition.reads)).toEqual(["quote"]);
});

test("a service handle keeps the overloads of a method, and rejects other arguments", () => {
  const Search = defineService("search", { reads: { find }, streams: { rows } });
  expectTypeOf((search: ServiceHandle<typeof Search>) => {
    expectTypeOf(search.find(1)).toEqualTypeOf<Promise<string>>();
    expectTypeOf(search.find([1], 5)).toEqualTypeOf<Promise<string[]>>();
    expectTypeOf(search.find()).toEqualTypeOf<Promise<null>>();
    expectTypeOf(search.rows("text")).toEqualTypeOf<AsyncIterable<string>>();
    expectTypeOf(search.rows("bytes")).toEqualTypeOf<AsyncIterable<Uint8Array>>();
    // @ts-expect-error No overload takes a string.
    void search.find("1");
    // @ts-expect-error Only the overload for arrays takes a limit.
    void search.find(1, 5);
    // @ts-expect-error The method does not exist.
    void search.lost();
  }).toBeFunction();
});

test("a service handle replaces a method's type parameters with their constraints", () => {
  const Generic = defineService("generic", {
    calls: { echo: <T>(_: ServiceContext, value: T) => value },
    reads: { first: async <T extends { id: string }>(_: ServiceContext, items: T[]) => items[0] },
    streams: { each: <T extends string, L extends T[]>(_: ServiceContext, items: L) => items },
  });
  type Handle = ServiceHandle<typeof Generic>;
  expectTypeOf<Handle["echo"]>().toEqualTypeOf<(value: unknown) => Promise<unknown>>();
  expectTypeOf<Handle["first"]>().toEqualTypeOf<
    (items: { id: string }[]) => Promise<{ id: string } | undefined>
  >();
  expectTypeOf<Handle["each"]>().toEqualTypeOf<(items: string[]) => AsyncIterable<string>>();
});

test("a service client's type includes methods that return never, void or any", () => {
  const Edges = defineService("edges", {
    calls: {
      fail: (): never => expect.unreachable(),
      log() {},
      parse: (_, text: string) => JSON.parse(text),
    },
  });
  type Handle = ServiceHandle<typeof Edges>;
  expectTypeOf<Handle["fail"]>().toEqualTypeOf<() => Promise<never>>();
  expectTypeOf<Handle["log"]>().toEqualTypeOf<() => Promise<void>>();
  expectTypeOf<Handle["parse"]>().parameters.toEqualTypeOf<[string]>();
});

test("a service definition with a wrongly typed method does not compile", () => {
  expectTypeOf((reads: Reads, withoutContext: URLSearchParams) => {
    // @ts-expect-error The first parameter must be the context.
    defineService("a", { calls: withoutContext });
    // @ts-expect-error The first parameter must be the context.
    defineService("a", { calls: { quote: (sku: string) => sku } });
    // @ts-expect-error A stream must return an iterable.
    defineService("a", { streams: reads });
    // @ts-expect-error An object literal may hold only methods.
    defineService("a", { reads: { quote: 1 } });
    // @ts-expect-error A class is not an instance.
    defineService("a", { reads: Orders });
  }).toBeFunction();
});
