import { expect, test } from "vitest";
import { type ClusterNode, defineService, serviceNamed } from "../../../../src/index.ts";
import { ServiceCluster } from "./cluster.ts";

const quote = () => 1;
const Pricing = defineService("pricing", { reads: { quote } });

class Empty {}

class Rows {
  *rows() {}
}

test.each<[string, unknown, string]>([
  ["null", null, "definition"],
  ["the misspelled key 'read'", { read: { quote } }, "definition.read"],
  ["a function in place of an object of methods", { calls: quote }, "definition.calls"],
  ["a class instance without methods", { reads: new Empty() }, "definition.reads"],
  ["a Map in place of an object of methods", { reads: new Map([["quote", quote]]) }, "definition.reads"],
  ["an array in place of an object of methods", { reads: [quote] }, "definition.reads"],
  ["a class instance with methods", { reads: new Rows() }, "definition.reads"],
  ["a method that is not a function", { streams: { quote: 1 } }, "definition.streams.quote"],
  ["a method without a name", { calls: { "": quote } }, "A name in definition.calls"],
  [
    "a method listed in both 'calls' and 'streams'",
    { calls: { quote }, streams: { quote } },
    "definition.streams.quote",
  ],
  ["a generator listed under 'calls'", { calls: { *rows() {} } }, "definition.calls.rows"],
  ["an async generator listed under 'reads'", { reads: { async *rows() {} } }, "definition.reads.rows"],
])("defineService rejects an invalid definition: %s", (_, definition, path) => {
  expect(() => defineService("pricing", definition as never)).toThrow(
    expect.objectContaining({ name: "InvalidArgumentError", path }),
  );
});

test.each<[string, (name: string) => { readonly name: string }]>([
  ["defineService", (name) => defineService(name, {})],
  ["serviceNamed", serviceNamed],
])("%s accepts service names of 1 to 200 bytes", (_, named) => {
  expect(named("é".repeat(100)).name).toHaveLength(100);
  for (const name of ["", `${"é".repeat(100)}x`])
    expect(() => named(name)).toThrow(expect.objectContaining({ path: "name" }));
});

const to = { service: "pricing" };

test.each<[string, (node: ClusterNode) => unknown, string]>([
  [
    "serving a service that has a name but no definition",
    (node) => node.serve(serviceNamed("pricing")),
    "type",
  ],
  ["serve() with a concurrency of 0", (node) => node.serve(Pricing, { concurrency: 0 }), "concurrency"],
  ["serve() with an unknown option", (node) => node.serve(Pricing, { workers: 1 } as never), "workers"],
  ["service() with a string as its type", (node) => node.service("pricing" as never), "type"],
  ["service() with a number as its key", (node) => node.service(Pricing, { key: 7 as never }), "key"],
  ["service() with an unknown option", (node) => node.service(Pricing, { keys: "a" } as never), "keys"],
  [
    "closing a service with a negative deadline",
    (node) => node.serve(Pricing).close({ deadlineMs: -1 }),
    "deadlineMs",
  ],
  ["closing a service with an unknown option", (node) => node.serve(Pricing).close({ ms: 1 } as never), "ms"],
])("the service API throws an InvalidArgumentError for %s", async (_, act, path) => {
  const cluster = new ServiceCluster("options");
  const node = await cluster.start("a");
  expect(await cluster.failure((async () => act(node))())).toMatchObject({
    name: "InvalidArgumentError",
    path: expect.stringContaining(path),
  });
});

test.each<[string, object, object, string]>([
  ["an empty service name", { service: "" }, { call: "quote" }, "to.service"],
  ["an empty routing key", { ...to, key: "" }, { call: "quote" }, "to.key"],
  ["an unknown field in the address", { ...to, keys: "a" }, { call: "quote" }, "to.keys"],
  ["an idempotency id, which only objects support", to, { call: "quote", id: "1" }, "message.id"],
])("a service call with an invalid argument is rejected: %s", async (_, address, message, path) => {
  const cluster = new ServiceCluster("address");
  const node = await cluster.start("a");
  const error = await cluster.failure(node.call(address as never, message));
  expect(error).toMatchObject({ name: "InvalidArgumentError", outcome: "none", path });
});
