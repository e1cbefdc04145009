import { expect, test } from "vitest";
import { defineObject, objectNamed } from "../../../../../../src/features/objects/define.ts";
import { pause } from "../../../../../../src/kernel/time/clock.ts";
import { failureOf, startCluster } from "../../cluster.ts";

test("thousands of calls queued behind a slow call all run", async () => {
  const { nodes, shells } = await startCluster("deep line", "a");
  const [a] = nodes;
  const Counter = defineObject("counter", {
    state: () => ({ count: 0 }),
    calls: {
      add: (self) => {
        self.state.count += 1;
        return self.state.count;
      },
      wait: () => pause(shells.clock, 100),
    },
  });
  a.host(Counter);
  const counter = a.object(Counter, "x", { timeoutMs: 60_000 });
  const slow = counter.wait();
  const calls = Array.from({ length: 4_000 }, () => counter.add());
  await shells.until(slow);
  expect(await shells.until(Promise.all(calls))).toEqual(calls.map((_, index) => index + 1));
});

test("a reply shows the state as its call left it, even if other calls follow at once", async () => {
  const { nodes, shells } = await startCluster("answers", "a", "b");
  const [a, b] = nodes;
  const List = defineObject("list", {
    state: () => [] as string[],
    calls: {
      add(self, line: string) {
        self.state.push(line);
        return self.state;
      },
      wait: () => pause(shells.clock, 100),
    },
  });
  a.host(List);
  for (const node of [a, b]) {
    const list = node.object(List, node.name);
    const slow = list.wait();
    const both = [list.add("one"), list.add("two")];
    await shells.until(slow);
    expect(await shells.until(Promise.all(both))).toEqual([["one"], ["one", "two"]]);
  }
});

test("a call whose result cannot be serialized leaves the state unchanged", async () => {
  const { nodes, shells, store } = await startCluster("large answers", "a", "b");
  const [a, b] = nodes;
  const define = (name: string) =>
    defineObject(name, {
      state: () => 0,
      calls: {
        add(self, bytes: number) {
          self.state += 1;
          return "x".repeat(bytes);
        },
      },
      reads: { count: (state) => state },
    });
  const Kept = define("kept");
  const InMemory = define("in memory");
  a.host(Kept, { store });
  a.host(InMemory);
  for (const type of [Kept, InMemory])
    for (const id of [undefined, "once"]) {
      const object = b.object(type, "x", { id });
      expect(await shells.until(failureOf(object.add(600_000)))).toMatchObject({ outcome: "unsaved" });
      expect(await shells.until(object.count())).toBe(0);
    }
});

test("call arguments are copied when the call is made", async () => {
  const { nodes, shells, store } = await startCluster("arguments", "a", "b");
  const [a, b] = nodes;
  const List = defineObject("list", {
    state: () => [] as string[],
    calls: {
      add: (self, { title }: { title: string }) => void self.state.push(title),
      async pass(self, title: string) {
        const given = { title };
        const added = self.object(objectNamed<typeof List>("list"), "other").add(given) as Promise<void>;
        given.title = "changed";
        await added;
      },
    },
    reads: { titles: (state) => state },
  });
  const given = { title: "early" };
  const early = b.object(List, "x").add(given);
  given.title = "changed";
  await shells.run(100);
  a.host(List, { store });
  await shells.until(early);
  given.title = "late";
  const late = b.object(List, "x").add(given);
  given.title = "changed";
  await shells.until(late);
  await shells.until(b.object(List, "x").pass("nested"));
  expect(await shells.until(b.object(List, "x").titles())).toEqual(["early", "late"]);
  expect(await shells.until(b.object(List, "other").titles())).toEqual(["nested"]);
});

test("a call that saves and then throws reports an unknown outcome", async () => {
  const { nodes, shells, store } = await startCluster("saved by hand", "a", "b");
  const [a, b] = nodes;
  const Account = defineObject("account", {
    state: () => 0,
    calls: {
      async pay(self) {
        self.state += 1;
        await self.save();
        self.state += 10;
        throw new Error("no network");
      },
    },
    reads: { sum: (state) => state },
  });
  a.host(Account, { store });
  const failure = await shells.until(failureOf(b.object(Account, "x").pay()));
  expect(failure).toMatchObject({ outcome: "unknown", cause: { message: "no network" } });
  expect(await shells.until(b.object(Account, "x").sum())).toBe(1);
});

test("an error reply waits until the changes that it could expose are saved", async () => {
  const { nodes, shells, store } = await startCluster("errors wait", "a", "b");
  const [a, b] = nodes;
  const Seat = defineObject("seat", {
    state: () => "",
    calls: {
      take(self, user: string) {
        if (self.state !== "") throw new Error(`taken by ${self.state}`);
        self.state = user;
      },
    },
  });
  a.host(Seat, { store });
  const seat = b.object(Seat, "x");
  await shells.until(failureOf(b.object(Seat, "x").take("")));
  store.stall();
  const taken = seat.take("ann");
  let refused: unknown;
  const second = failureOf(seat.take("bob")).then((error) => {
    refused = error;
  });
  await shells.run(1_000);
  expect(refused).toBeUndefined();
  store.heal();
  await shells.until(taken);
  await shells.until(second);
  expect(refused).toMatchObject({ outcome: "unsaved", cause: { message: "taken by ann" } });
});

test("two different methods called with the same id do not share a result", async () => {
  const { nodes, shells, store } = await startCluster("named calls", "a");
  const [a] = nodes;
  const Account = defineObject("account", {
    state: () => 0,
    calls: {
      pay: (self, sum: number) => {
        self.state += sum;
        return self.state;
      },
      refund: (self, sum: number) => {
        self.state -= sum;
        return self.state;
      },
    },
  });
  a.host(Account, { store });
  const order = a.object(Account, "ann", { id: "order 7" });
  expect(await shells.until(Promise.all([order.pay(5), order.pay(5)]))).toEqual([5, 5]);
  expect(await shells.until(order.refund(5))).toBe(0);
});
