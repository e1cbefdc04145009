import { expect, test } from "vitest";
import type { ClusterNode } from "../../../../../src/api/cluster-node.ts";
import { defineObject } from "../../../../../src/features/objects/define.ts";
import { failureOf, startCluster } from "../cluster.ts";

const KEYS = 60;
const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => (self.state += 1) } });
const INCOMPLETE = { code: "NODE_DOWN", message: expect.stringContaining("is incomplete") };

async function setUp() {
  const { nodes, shells } = await startCluster("lost host", "a", "b", "reader");
  const [a, b, reader] = nodes;
  for (const node of [a, b]) node.host(Counter);
  await shells.run(100);
  await shells.until(
    Promise.all(Array.from({ length: KEYS }, (_, key) => reader.object(Counter, `${key}`).add())),
  );
  /** Counts the exported states, and runs `meanwhile` after the first state. */
  const exportWith = (meanwhile: () => unknown): Promise<unknown> => {
    const count = async (): Promise<number> => {
      const lines = new Set<string>();
      for await (const line of reader.states(Counter).export())
        if (lines.add(line).size === 1) await meanwhile();
      return lines.size;
    };
    return shells.until(failureOf(count()));
  };
  const firstPage = (node: ClusterNode) => shells.until(node.states(Counter).list({ limit: 5 }));
  /** Counts the keys that follow a cursor. */
  const restOf = (node: ClusterNode, next: string | undefined): Promise<unknown> => {
    const count = async (after: string | undefined): Promise<number> => {
      const page = await node.states(Counter).list({ after });
      return page.keys.length + (page.next === undefined ? 0 : await count(page.next));
    };
    return shells.until(failureOf(count(next)));
  };
  return { a, b, exportWith, firstPage, restOf, reader, shells };
}

test("losing a node fails a running export of in-memory objects, but not a later listing", async () => {
  const { b, exportWith, reader, shells } = await setUp();
  expect(await exportWith(() => b.stop())).toMatchObject({ ...INCOMPLETE, node: b.id });
  expect((await shells.until(reader.states(Counter).list({ limit: 1 }))).keys).toHaveLength(1);
});

test("an export of in-memory objects is complete if a new hosting node replaces the draining nodes", async () => {
  const { a, b, exportWith, reader } = await setUp();
  const replaceHosts = async (): Promise<void> => {
    await b.drain();
    reader.host(Counter);
    await a.drain();
  };
  expect(await exportWith(() => void replaceHosts())).toEqual({ resolved: KEYS });
});

test("an export of in-memory objects fails if all hosting nodes drain before a new one starts", async () => {
  const { a, b, exportWith, reader } = await setUp();
  const replaceHosts = () => Promise.all([a.drain(), b.drain()]).then(() => reader.host(Counter));
  expect(await exportWith(replaceHosts)).toMatchObject(INCOMPLETE);
});

test("a paged listing of in-memory objects fails if a node is lost between pages", async () => {
  const { a, b, firstPage, reader, restOf, shells } = await setUp();
  const { next } = await firstPage(reader);
  await shells.until(b.stop());
  await shells.run(100);
  await firstPage(reader);
  for (const node of [reader, a])
    expect(await restOf(node, next)).toMatchObject({ ...INCOMPLETE, node: b.id });
});

test("a paged object listing is unaffected by a node lost before it began", async () => {
  const { a, b, firstPage, reader, restOf, shells } = await setUp();
  await firstPage(a);
  await shells.until(b.stop());
  await shells.run(100);
  const { next } = await firstPage(reader);
  expect(await restOf(a, next)).toEqual({ resolved: a.stats().objects.active - 5 });
});

test("a paged object listing fails if a node joins and is lost between pages", async () => {
  const { a, b, firstPage, reader, restOf, shells } = await setUp();
  const { next } = await firstPage(b);
  reader.host(Counter);
  await shells.run(100);
  await shells.until(b.drain());
  await shells.until(reader.stop());
  await shells.run(100);
  expect(await restOf(a, next)).toMatchObject({ ...INCOMPLETE, node: reader.id });
});

test("a listing of in-memory objects continues on any node after a node has drained", async () => {
  const { a, b, firstPage, reader, restOf, shells } = await setUp();
  const { next } = await firstPage(reader);
  await shells.until(b.drain());
  await shells.run(100);
  for (const node of [reader, a]) expect(await restOf(node, next)).toEqual({ resolved: KEYS - 5 });
});

test("listing object states rejects a damaged cursor", async () => {
  const { firstPage, reader, restOf } = await setUp();
  const { next = "" } = await firstPage(reader);
  expect(await restOf(reader, `${next.split("=")[0]}=abcd`)).toMatchObject({ code: "INVALID_ARGUMENT" });
});

test("a paginated listing detects that a node joined and crashed between pages, even after many joins", async () => {
  const hostNames = Array.from({ length: 12 }, (_, index) => `host${index}`);
  const { nodes, shells } = await startCluster("many hosts", "first", "reader", "lost", ...hostNames);
  const [first, reader, lost, ...others] = nodes;
  first.host(Counter);
  await shells.run(100);
  await shells.until(Promise.all(["a", "b"].map((key) => first.object(Counter, key).add())));
  const { next } = await shells.until(first.states(Counter).list({ limit: 1 }));
  for (const node of [lost, ...others]) node.host(Counter);
  await shells.run(100);
  for (let key = 0; lost.stats().objects.active === 0; key += 1)
    await shells.until(first.object(Counter, `${key}`).add());
  await shells.run(100);
  await shells.until(lost.stop());
  await shells.run(100);
  const rest = await shells.until(failureOf(reader.states(Counter).list({ after: next })));
  expect(rest).toMatchObject({ ...INCOMPLETE, node: lost.id });
});
