import { getEventListeners } from "node:events";
import { expect, onTestFinished, test } from "vitest";
import { ServiceClient } from "../../../../src/features/services/caller/client.ts";
import { defineService, type ServiceContext, type ServiceHandle } from "../../../../src/index.ts";
import { collect, ServiceCluster } from "./cluster.ts";

const Inner = defineService("inner", {
  calls: { echo: (_, value: number) => value, hang: () => new Promise(() => undefined) },
  streams: { rows: () => [1, 2] },
});

test.each<[string, (inner: ServiceHandle<typeof Inner>) => Promise<unknown>]>([
  ["call that is answered", (inner) => inner.echo(1)],
  ["call that times out", (inner) => inner.hang().catch(() => undefined)],
  ["stream that is read to its end", (inner) => collect(inner.rows())],
])("a nested service %s leaks no abort listeners", async (_, use) => {
  const cluster = new ServiceCluster("listeners");
  const node = await cluster.start("a");
  const { signal } = new AbortController();
  const countListeners = async (context: ServiceContext) => {
    await use(context.service(Inner, { signal, timeoutMs: 50 }));
    return [signal, context.signal].map((each) => getEventListeners(each, "abort").length);
  };
  const Outer = defineService("outer", { calls: { countListeners } });
  for (const type of [Inner, Outer]) node.serve(type);
  expect(await cluster.until(node.service(Outer).countListeners())).toEqual([0, 0]);
});

/** Each service that a node calls has a router, which watches the cluster's nodes until it is dropped. */
async function openClient() {
  const cluster = new ServiceCluster("routers");
  const shell = await cluster.startShell("caller", { failureDetection: { heartbeatMs: 30_000 } });
  onTestFinished(() => cluster.until(shell.close("stopped")));
  const client = new ServiceClient(shell.parts, () => []);
  const before = shell.parts.nodes.internalWatchers;
  const invocation = {
    method: "echo",
    kind: undefined,
    args: [1],
    key: undefined,
    signal: undefined,
    isNeededInDrain: () => true,
  };
  return {
    cluster,
    call: () => client.call({ ...invocation, service: "inner", timeoutMs: 50 }),
    routers: () => shell.parts.nodes.internalWatchers - before,
  };
}

test("a node keeps no routing state after a call to a service that does not exist", async () => {
  const { call, cluster, routers } = await openClient();
  const failure = call();
  expect(routers()).toBe(1);
  await cluster.failure(failure);
  expect(routers()).toBe(0);
});

test("a node drops its routing state for an idle service until the next call", async () => {
  const { call, cluster, routers } = await openClient();
  const server = await cluster.start("a", { failureDetection: { heartbeatMs: 30_000 } });
  server.serve(Inner);
  await cluster.until(call());
  await cluster.run(61_000);
  expect(routers()).toBe(1);
  await cluster.run(60_000);
  expect(routers()).toBe(0);
  expect(await cluster.until(call())).toBe(1);
  expect(routers()).toBe(1);
});
