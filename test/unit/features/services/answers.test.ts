import { expect, test } from "vitest";
import { defineService } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

class Decimal {
  toJSON(): string {
    return "1.50";
  }
}

async function open(useToJSON: boolean, answer: unknown) {
  const cluster = new ServiceCluster("answers");
  const Rows = await cluster.open("a", () =>
    defineService("rows", {
      useToJSON,
      calls: { get: (_, _filter?: unknown) => answer },
      streams: { list: () => [answer] },
    }),
  );
  return { cluster, rows: cluster.caller.service(Rows) };
}

const builtIns = [new Date(1), Buffer.from("a"), new Error("kept")];

test.each<[string, unknown, unknown]>([
  ["a whole answer", new Decimal(), "1.50"],
  ["nested parts", [{ toJSON: () => new Map([[1, new Decimal()]]) }], [new Map([[1, "1.50"]])]],
  [
    "an object whose toJSON is not enumerable",
    [Object.defineProperty({ password: "x" }, "toJSON", { value: () => "ann" })],
    ["ann"],
  ],
  ["an array that has toJSON", { tags: Object.assign(["a"], { toJSON: () => "a" }) }, { tags: "a" }],
  ["no date, buffer or error", builtIns, builtIns],
])("useToJSON replaces %s", async (_, answer, sent) => {
  const { cluster, rows } = await open(true, answer);
  expect(await cluster.until(Promise.all([rows.get(), collect(rows.list())]))).toEqual([sent, [sent]]);
});

test("useToJSON does not apply to arguments", async () => {
  const { cluster, rows } = await open(true, 1);
  expect((await cluster.failure(rows.get(new Decimal()))).code).toBe("INVALID_ARGUMENT");
});

test.each<[string, unknown, string]>([
  ["a class instance", { price: new Decimal() }, "useToJSON"],
  ["a toJSON function", { toJSON: () => 1 }, "useToJSON"],
  ["too many bytes", "x".repeat(600_000), "messageBytes"],
])("an answer with %s counts as a failure, whose error names the option", async (_, answer, option) => {
  const { cluster, rows } = await open(false, answer);
  expect((await cluster.failure(rows.get())).message).toContain(option);
  expect((await cluster.failure(collect(rows.list()))).message).toContain(option);
  const methods = Object.values(cluster.server("a").node.stats().services["rows"]?.methods ?? {});
  expect(methods.flatMap(({ failures }) => Object.values(failures))).toEqual([1, 1]);
});

test("an answer is encoded once, and a one-way run's result never", async () => {
  let encodings = 0;
  const { cluster, rows } = await open(true, [{ toJSON: () => ++encodings }]);
  cluster.caller.send({ service: "rows" }, { call: "get" });
  await cluster.until(rows.get());
  expect(encodings).toBe(1);
});
