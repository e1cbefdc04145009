import { expect, test } from "vitest";
import { checked, defineObject, objectNamed } from "../../../../../src/features/objects/define.ts";
import { memoryObjects } from "../../../../../src/features/objects/stores/memory.ts";
import { failureOf, startCluster } from "../cluster.ts";

let reads = 0;
const Doc = defineObject("doc", {
  state: () => ({ text: "", other: 0, members: ["ann", "bob"] }),
  idleMs: 1_000,
  calls: {
    write(self, text: string) {
      self.state.text = text;
    },
    touch: (self) => (self.state.other += 1),
    remove: (self) => void self.state.members.pop(),
    sign: checked(
      { "~standard": { version: 1, vendor: "test", validate: () => ({ value: null }) } },
      (_self, input, user: string) => [input, user],
    ),
  },
  reads: {
    text({ members, text }, user = "ann") {
      reads += 1;
      if (!members.includes(user)) throw Object.assign(new Error("no"), { code: "REFUSED" });
      if (text === "broken") throw new Error("broken");
      return text;
    },
  },
});

function collect(watch: AsyncIterable<{ status: string; value?: unknown }>): string[] {
  const seen: string[] = [];
  void (async () => {
    for await (const { status, value } of watch) seen.push(`${status} ${value}`);
    seen.push("end");
  })();
  return seen;
}

async function start(seed: string, isStored = true) {
  const { nodes, shells, store } = await startCluster(seed, "a", "b", "c");
  const [a, b, c] = nodes;
  const options = { store: isStored ? store : undefined };
  const host = a.host(Doc, options);
  const doc = c.object(Doc, "x");
  await shells.until(doc.write("one"));
  return { a, b, c, doc, host, options, shells, store };
}

test("a watcher of an object yields the current value, then each changed value", async () => {
  const { c, doc, shells } = await start("values");
  const seen = collect(c.watch(Doc, "x", "text"));
  for (const call of [() => doc.touch(), () => doc.touch(), () => doc.write("two")]) {
    await shells.until<unknown>(call());
    await shells.run(100);
  }
  await shells.run(60_000);
  expect(seen).toEqual(["live one", "live two"]);
});

test("a watcher of an object shows a change only after it is saved", async () => {
  const { c, doc, shells, store } = await start("saved");
  const seen = collect(c.watch(Doc, "x", "text"));
  await shells.run(100);
  store.stall();
  const written = doc.write("two");
  await shells.run(1_000);
  expect(seen).toEqual(["live one"]);
  store.heal();
  await shells.until(written);
  await shells.run(100);
  expect(seen).toEqual(["live one", "live two"]);
});

test.each([
  ["a persistent", true],
  ["an in-memory", false],
])("a watcher keeps getting updates when %s object moves to another node", async (_label, isStored) => {
  const { b, c, doc, host, options, shells } = await start("move", isStored);
  const seen = collect(c.watch(Doc, "x", "text"));
  await shells.run(100);
  b.host(Doc, options);
  await shells.until(host.close());
  await shells.until(doc.write("two"));
  await shells.run(600);
  expect(seen).toEqual(["live one", "live two"]);
});

test("object watches of the same read method share their requests", async () => {
  const { a, c, doc, shells } = await start("shared");
  const controller = new AbortController();
  const all = Array.from({ length: 5 }, () =>
    collect(c.watch(Doc, "x", "text", { signal: controller.signal })),
  );
  await shells.run(30_000);
  reads = 0;
  await shells.until(doc.write("two"));
  await shells.run(100);
  expect([reads, c.stats().objects.watches, a.stats().objects.starts]).toEqual([1, 1, 1]);
  controller.abort();
  await shells.run(3_000);
  expect(all).toEqual(Array(5).fill(["live one", "live two", "end"]));
  expect([c.stats().objects.watches, c.stats().pendingCalls, a.stats().objects.active]).toEqual([0, 0, 0]);
});

test("an object watch goes stale on a read error, and ends when access is refused", async () => {
  const { c, doc, shells } = await start("errors");
  const seen = collect(c.watch(Doc, "x", "text", { args: ["bob"] }));
  for (const call of [
    () => doc.touch(),
    () => doc.write("broken"),
    () => doc.write("two"),
    () => doc.remove(),
  ]) {
    await shells.until<unknown>(call());
    await shells.run(1_100);
  }
  expect(seen).toEqual(["live one", "stale one", "live two", "refused undefined", "end"]);
  expect(c.stats().objects.watches).toBe(0);
});

test("refreshing an object watch shows the effect of every call that has already returned", async () => {
  const { b, c, shells } = await start("refresh");
  const watch = c.watch(Doc, "x", "text");
  await shells.until(watch.refresh());
  await shells.until(b.object(Doc, "x").write("two"));
  expect(await shells.until(watch.refresh())).toEqual({ status: "live", value: "two" });
  expect(watch.version).toMatch(/^\d+\.2$/);
});

test("a watcher of an object shows the initial state again after the store has lost its data", async () => {
  const { a, c, host, shells, store } = await start("lost");
  for (let claims = 0; claims < 50; claims += 1)
    await shells.until(store.claim({ type: "doc", key: "y", shard: 0 }, undefined));
  await shells.until(c.object(Doc, "y").write("old"));
  const seen = collect(c.watch(Doc, "y", "text"));
  await shells.run(100);
  await shells.until(host.close());
  a.host(Doc, { store: memoryObjects() });
  await shells.run(3_000);
  expect(seen).toEqual(["live old", "stale old", "live "]);
});

test("an object watch cannot be used to run a mutating method", async () => {
  const { c, doc, shells } = await start("calls");
  expect(() => c.watch(Doc, "x", "touch" as never)).toThrow(/one of the type's reads \(text\)/);
  const seen = collect(c.watch(objectNamed<typeof Doc>("doc"), "x", "touch" as never));
  await shells.run(3_000);
  expect(await shells.until(doc.touch())).toBe(1);
  await shells.until(c.stop());
  await shells.run(1);
  expect(seen).toEqual(["stale undefined", "end"]);
});

test("a method wrapped with schema validation receives the validated input and any further arguments", async () => {
  const { doc, shells } = await start("checked");
  expect(await shells.until(doc.sign("input" as never, "ann"))).toEqual([null, "ann"]);
});

test("a call with an idempotency id runs once, even when retried after 64 or 1,024 other calls", async () => {
  const { c, shells } = await start("repeats");
  const touch = (id: string, ageMs?: number) => c.object(Doc, "x", { id, ageMs }).touch();
  const others = (name: string, length: number) =>
    shells.until(Promise.all(Array.from({ length }, (_, index) => touch(`${name} ${index}`))));
  await shells.until(touch("first"));
  await others("some", 500);
  expect(await shells.until(touch("first"))).toBe(1);
  expect(await shells.until(touch("unsent", 1_000))).toBe(502);
  await others("more", 600);
  expect(await shells.until(failureOf(touch("first", 1_000)))).toMatchObject({ outcome: "unknown" });
  await shells.run(7_000);
  expect(await shells.until(touch("recent", 1_000))).toBe(1_103);
});
