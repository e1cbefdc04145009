import { expect, test } from "vitest";
import { defineObject } from "../../../src/objects/define.ts";
import { failureOf, startStage } from "./stage.ts";

const KEYS = 60;
const Counter = defineObject("counter", { state: () => 0, calls: { add: (self) => (self.state += 1) } });
const INCOMPLETE = { code: "NODE_DOWN", message: expect.stringContaining("is incomplete") };

async function setUp() {
  const { nodes, shells } = await startStage("lost host", "a", "b", "reader");
  const [a, b, reader] = nodes;
  for (const node of [a, b]) node.host(Counter);
  await shells.run(100);
  await shells.until(
    Promise.all(Array.from({ length: KEYS }, (_, key) => reader.object(Counter, `${key}`).add())),
  );
  /** Counts the exported states, and runs `meanwhile` after the first. */
  const exportWith = (meanwhile: () => unknown): Promise<unknown> => {
    const count = async (): Promise<number> => {
      const lines = new Set<string>();
      for await (const line of reader.states(Counter).export())
        if (lines.add(line).size === 1) await meanwhile();
      return lines.size;
    };
    return shells.until(failureOf(count()));
  };
  return { a, b, exportWith, reader, shells };
}

test("an export without a store fails if a host is lost, and a new listing succeeds", async () => {
  const { b, exportWith, reader, shells } = await setUp();
  expect(await exportWith(() => b.stop())).toMatchObject({ ...INCOMPLETE, node: b.id });
  expect((await shells.until(reader.states(Counter).list({ limit: 1 }))).keys).toHaveLength(1);
});

test("an export without a store is whole if its hosts drain just as another starts", async () => {
  const { a, b, exportWith, reader } = await setUp();
  const replaceHosts = async (): Promise<void> => {
    await b.drain();
    reader.host(Counter);
    await a.drain();
  };
  expect(await exportWith(() => void replaceHosts())).toEqual({ resolved: KEYS });
});

test("an export without a store fails if the last hosts drain before another starts", async () => {
  const { a, b, exportWith, reader } = await setUp();
  const replaceHosts = () => Promise.all([a.drain(), b.drain()]).then(() => reader.host(Counter));
  expect(await exportWith(replaceHosts)).toMatchObject(INCOMPLETE);
});

test("a listing without a store fails if a host is lost between its pages", async () => {
  const { b, reader, shells } = await setUp();
  const { next } = await shells.until(reader.states(Counter).list({ limit: 5 }));
  await shells.until(b.stop());
  await shells.run(100);
  expect(await shells.until(failureOf(reader.states(Counter).list({ after: next })))).toMatchObject(
    INCOMPLETE,
  );
});
