import { AsyncLocalStorage } from "node:async_hooks";
import { expect, onTestFinished, test } from "vitest";
import { createPubSub, defineObject, defineService, startNode } from "../../../src/index.ts";
import { onThreeNodes } from "./three-nodes.ts";

test("onRefused, together and a schema's chooser see the caller's async context", () =>
  onThreeNodes(async ([a]) => {
    const tenants = new AsyncLocalStorage<string>();
    onTestFinished(() => tenants.disable());
    const seen: string[] = [];
    const note = (callback: string): undefined => void seen.push(`${callback} ${tenants.getStore()}`);
    const node = await startNode({ cluster: a.cluster, onRefused: () => note("onRefused") });
    const together = (): string => note("together") ?? "all";
    const Box = defineObject("box", { state: () => 0, calls: { go() {} }, together });
    a.host(Box);
    await tenants.run("acme", async () => {
      node.send(a.spawn().pid, "x".repeat(1_000_000));
      createPubSub(node, { messages: () => note("messages") }).broadcast("news", 1);
      await node.object(Box, "key").go();
    });
    expect(seen).toEqual(expect.arrayContaining(["onRefused acme", "messages acme", "together acme"]));
  }));

test.each([
  { options: {}, expected: "unknown" },
  { options: { deadlineMs: 50_000 }, expected: "done" },
])("a drain with $options ends a worker's job of 40 s with $expected", ({ options, expected }) =>
  onThreeNodes(async ([a, b], sim) => {
    const work = () => new Promise((resolve) => setTimeout(resolve, 40_000, "done"));
    const Jobs = defineService("jobs", { calls: { work } });
    b.serve(Jobs, { concurrency: 1 });
    const jobs = a.service(Jobs, { timeoutMs: 60_000 });
    const result = jobs.work().catch(({ outcome }) => outcome);
    await sim.sleep(1_000);
    await b.drain(options);
    expect(await result).toBe(expected);
  }),
);
