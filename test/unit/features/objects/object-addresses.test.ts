import { expect, test } from "vitest";
import { CallFailedError, defineObject, InvalidArgumentError, memoryObjects } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

const List = defineObject("list", {
  state: () => ({ todos: [] as string[] }),
  idleMs: 10_000,
  calls: {
    add(self, title: string) {
      self.state.todos.push(title);
      return self.state.todos.length;
    },
    fail(): void {
      throw new Error("no more");
    },
  },
  reads: { todos: (state) => state.todos },
});

async function setUp(seed: string) {
  const shells = new Shells(seed);
  const [a, b, c] = await shells.startAll("a", "b", "c");
  const store = memoryObjects();
  for (const node of [a, b]) node.host(List, { store });
  await shells.run(1_000);
  const failure = (promise: Promise<unknown>) =>
    shells.until(
      promise.then(
        () => undefined,
        (error: unknown) => error,
      ),
    );
  return { shells, a, b, c, failure };
}

test("calls and messages addressed by object type and key arrive in order from any node", async () => {
  const { a, b, c, failure, shells } = await setUp("object addresses");
  const home = { object: "list", key: "home" };
  expect(await shells.until(c.call(home, { call: "add", args: ["milk"] }))).toBe(1);
  for (const node of [a, b, c]) node.send(home, { call: "add", args: [node.name] });
  await shells.run(100);
  const todos = await shells.until(c.call<string[]>(home, { call: "todos" }));
  expect([...todos].sort()).toEqual(["a", "b", "c", "milk"]);
  c.send(home, { call: "add", args: ["first"] });
  expect(await shells.until(c.call(home, { call: "add", args: ["then"] }))).toBe(6);
  expect(await shells.until(c.call({ object: "list", key: ["home"] }, { call: "todos" }))).toEqual([]);
  // A call with an id runs only once.
  const once = { call: "add", args: ["bread"], id: "1" };
  expect(await shells.until(c.call(home, once))).toBe(7);
  expect(await shells.until(c.call(home, once))).toBe(7);
  const error = await failure(c.call(home, { call: "fail" }));
  expect(error).toBeInstanceOf(CallFailedError);
  expect(error).toMatchObject({ outcome: "unsaved" });
});

test("a message sent to an object is copied, and failed sends are counted", async () => {
  const { a, c, shells } = await setUp("object sends");
  const args = ["milk"];
  c.send({ object: "late", key: "home" }, { call: "add", args });
  args[0] = "poison";
  // The message has been waiting for a host of its type.
  a.host(defineObject("late", List.definition));
  c.send({ object: "list", key: "home" }, { call: "fail" });
  c.send({ object: "list", key: "home" }, { call: "unknown" });
  await shells.run(100);
  expect(await shells.until(c.call({ object: "late", key: "home" }, { call: "todos" }))).toEqual(["milk"]);
  expect(c.stats().messages).toMatchObject({ handlerErrors: 1, undelivered: 1 });
  expect(shells.log.filter(({ level }) => level === "warn")).toMatchObject([
    { details: { object: "list", key: "home", error: expect.stringContaining('"unknown"') } },
    { details: { object: "list", key: "home", error: expect.stringContaining("no more") } },
  ]);
});

test("an invalid object address or message is rejected before anything is sent", async () => {
  const { c, failure } = await setUp("wrong object addresses");
  const home = { object: "list", key: "home" };
  const wrong: readonly (readonly [to: object, message: unknown, path: string])[] = [
    [{ object: "", key: "home" }, { call: "todos" }, "to.object"],
    [{ object: "list" }, { call: "todos" }, "to.key"],
    [{ object: "list", key: 5 }, { call: "todos" }, "to.key"],
    [{ object: "list", key: [] }, { call: "todos" }, "to.key"],
    [{ ...home, scope: "rooms" }, { call: "todos" }, "to.scope"],
    [home, "todos", "message"],
    [home, undefined, "message"],
    [home, { call: 5 }, "message.call"],
    [home, { call: "todos", args: "milk" }, "message.args"],
    [home, { call: "todos", arguments: [] }, "message.arguments"],
    [home, { call: "todos", id: "" }, "message.id"],
  ];
  for (const [to, message, path] of wrong) {
    const error = await failure(c.call(to as typeof home, message));
    expect(error).toBeInstanceOf(InvalidArgumentError);
    expect(error).toMatchObject({ path });
    expect(() => c.send(to as typeof home, message)).toThrow(InvalidArgumentError);
  }
  // This error is detected on the object's node, not by the caller.
  expect(await failure(c.call(home, { call: "constructor" }))).toMatchObject({
    ...{ path: "method", outcome: "none" },
    message: 'Objects of type "list" have no call or read "constructor". Known: add, fail, todos.',
  });
});

test("an object monitor fires when the running object ends, and never starts the object", async () => {
  const { a, b, c, shells } = await setUp("object monitors");
  const home = { object: "list", key: "home" };
  const active = () => a.stats().objects.active + b.stats().objects.active;
  expect((await shells.until(c.monitor(home).down)).reason).toEqual({ kind: "noSuchProcess" });
  expect((await shells.until(c.monitor({ object: "unknown", key: "x" }).down)).reason.kind).toBe(
    "noSuchProcess",
  );
  expect([active(), c.stats().monitors]).toEqual([0, 0]);
  await shells.until(c.call(home, { call: "add", args: ["milk"] }));
  const monitor = c.monitor(home);
  const cancelled = [c.monitor(home), c.monitor(home)];
  expect(cancelled[0]?.cancel()).toBe(true);
  await shells.run(1_000);
  expect(cancelled.map((each) => each.cancel())).toEqual([false, true]);
  expect(c.stats().monitors).toBe(1);
  expect(active()).toBe(1);
  const down = await shells.until(monitor.down);
  expect(down.reason).toEqual({ kind: "normal" });
  expect([a.id, b.id]).toContain(down.node);
  expect(active()).toBe(0);
  expect(monitor.cancel()).toBe(false);
});

test("an object monitor fires when the object's node crashes", async () => {
  const { a, b, c, shells } = await setUp("object monitors and crashes");
  const home = { object: "list", key: "home" };
  await shells.until(c.call(home, { call: "add", args: ["milk"] }));
  const monitor = c.monitor(home);
  await shells.run(10);
  const owner = a.stats().objects.active === 1 ? a : b;
  shells.network.kill(owner.name);
  expect(await shells.until(monitor.down)).toMatchObject({ node: owner.id, reason: { kind: "nodeDown" } });
});

test("calls to an unknown object type leave no routing state behind", async () => {
  const { c, failure, shells } = await setUp("unknown object types");
  const { watches } = c.stats();
  const calls = Array.from({ length: 20 }, (_, index) =>
    c.call({ object: `unknown ${index}`, key: "x" }, { call: "add" }, { timeoutMs: 100 }),
  );
  for (const call of calls)
    expect(await failure(call)).toMatchObject({
      code: "TIMEOUT",
      outcome: "none",
      message: expect.stringMatching(/No node runs objects of type "unknown \d+"/),
    });
  await shells.run(10_000);
  expect(c.stats().watches).toBe(watches);
});

test("stopping a node cancels its object monitors and its calls to unknown object types", async () => {
  const { c, shells } = await setUp("objects and a stop");
  c.call({ object: "unknown", key: "x" }, { call: "add" }, { timeoutMs: 60_000 }).catch(() => undefined);
  c.monitor({ object: "list", key: "home" });
  await shells.until(c.stop());
  await shells.run(70_000);
});
