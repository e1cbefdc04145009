import { inspect } from "node:util";
import { expect, test } from "vitest";
import { createPubSub, defineObject } from "../../../src/index.ts";
import { setUp } from "./strict/fixture.ts";

async function handles() {
  const { shells, start } = setUp("handles");
  const node = await start("a");
  const process = node.spawn((_message, { self }) => self === process);
  const lease = await shells.until(node.strictNames.register("job", process));
  const host = node.host(defineObject("cart", { state: () => ({}), calls: {} }));
  return { shells, node, process, lease, host };
}

function membersOf(value: object): string[] {
  const names = new Set<string>();
  for (let at = value; at !== Object.prototype; at = Object.getPrototypeOf(at))
    for (const name of Object.getOwnPropertyNames(at)) if (name !== "constructor") names.add(name);
  return [...names].sort();
}

test("the handle objects that the public API returns expose no internal properties", async () => {
  const { host, lease, process } = await handles();
  expect(membersOf(host)).toEqual(["close"]);
  expect(membersOf(process)).toEqual(["exit", "exited", "pid", "signal"]);
  expect(membersOf(lease).join(" ")).toBe("isHeld name pid release remainingMs scope signal token");
});

test("a handler gets the same process handle that spawn returned", async () => {
  const { node, process, shells } = await handles();
  expect(await shells.until(node.call(process, undefined))).toBe(true);
});

test("inspecting a handle object from the public API prints only a few fields", async () => {
  const { host, lease, node, process } = await handles();
  const print = (value: unknown) => inspect(value, { breakLength: Number.POSITIVE_INFINITY });
  const pubsub = createPubSub(node);
  expect([process, lease, host, node, pubsub, pubsub.subscribe("news", process)].map(print)).toEqual([
    `Process { pid: '${process.pid}' }`,
    `Lease { name: 'job', scope: 'default', pid: '${process.pid}', token: ${lease.token}n }`,
    "ObjectHost { type: 'cart', shards: 0 }",
    `ClusterNode { id: '${node.id}', name: 'a', cluster: 'test' }`,
    "PubSub { name: 'default' }",
    "Subscription { topic: 'news' }",
  ]);
  expect(print(new Proxy(node.names, {}))).toBe("[Names]");
  expect(JSON.stringify([pubsub, pubsub.subscribe("more", process)])).toBe(
    '[{"name":"default"},{"topic":"more"}]',
  );
});
