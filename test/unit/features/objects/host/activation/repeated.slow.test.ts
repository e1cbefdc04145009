import { expect, test } from "vitest";
import { defineObject } from "../../../../../../src/index.ts";
import { onThreeNodes } from "../../../../node/three-nodes.ts";

const counterNamed = (name: string) =>
  defineObject(name, {
    idleMs: 500,
    state: () => ({ n: 0, starts: 0, stops: 0, alarms: 0 }),
    onStart: (self) => void self.state.starts++,
    onStop: (self) => void self.state.stops++,
    onAlarm: (self) => void self.state.alarms++,
    calls: {
      add: (self, by: number) => (self.state.n += by),
      alarm: (self, afterMs: number | undefined) => self.alarm(afterMs),
      forget: (self) => self.end({ forget: true }),
      fail(self) {
        self.state.n += 100;
        self.alarm(0);
        throw new Error("failed");
      },
    },
    reads: {
      all: (state) => state,
      n: ({ n }) => n,
      echo: ({ n }, value: unknown) => [n, value],
      even({ n }, code: string) {
        if (n % 2 === 1) throw Object.assign(new Error("odd"), { code });
        return n;
      },
      negated: ({ n }) => -n,
    },
  });
const Counter = counterNamed("counter");
const live = (value: unknown) => ({ status: "live", value });

test("watches with nearly equal arguments each get their own values", () =>
  onThreeNodes(async ([a, b], sim) => {
    a.host(Counter);
    // Some encodings differ only in a byte that is invalid UTF-8, in its high bit, or at their end.
    const numbers = [1, 72, 200, 201, 456, 328, -1, -2, 1.5, 1.75];
    const texts = ["1", "a", "A", "é", "è", "a".padStart(300), "b".padStart(300)];
    const values = [...numbers, ...texts, true, false, null, [], {}, [1, 2], [2, 1], new Set([1]), 1];
    const watches = values.map((value) => b.watch(Counter, "key", "echo", { args: [value] }));
    for (const n of [1, 2]) {
      await a.object(Counter, "key").add(1);
      await sim.sleep(500);
      expect(watches.map(({ current }) => current)).toEqual(values.map((value) => live([n, value])));
    }
  }));

test("watches that differ only in type, key or read each get their own value", () =>
  onThreeNodes(async ([a, b]) => {
    let n = 0;
    for (const type of [Counter, counterNamed("other")]) {
      a.host(type);
      for (const key of ["a,b", ["a", "b"], ["ab", ""], "ab"]) {
        await b.object(type, key).add(++n);
        expect(await b.watch(type, key, "n").refresh()).toEqual(live(n));
        expect(await b.watch(type, key, "negated").refresh()).toEqual(live(-n));
      }
    }
  }));

test("closing a watch leaves the others live, and all can be reopened", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    a.host(Counter, { store: sim.objects });
    const counter = a.object(Counter, "key");
    for (const round of [1, 2]) {
      const watches = [c, b, b, b].map((node, index) =>
        node.watch(Counter, "key", "echo", { args: [index === 1] }),
      );
      while (watches.length > 0) {
        const n = await counter.add(1);
        await sim.sleep(300);
        for (const [index, { current }] of watches.entries()) expect(current).toEqual(live([n, index === 1]));
        const closing = watches.pop();
        await closing?.[Symbol.asyncDispose]();
        await closing?.[Symbol.asyncDispose]();
      }
      await sim.sleep(3_000);
      expect(await counter.all()).toMatchObject({ stops: round });
    }
  }));

test("a watch recovers each time its read fails, and can be reopened after each refusal", () =>
  onThreeNodes(async ([a, b], sim) => {
    a.host(Counter);
    const failing = b.watch(Counter, "key", "even", { args: ["FAILED"] });
    for (const n of [0, 2, 4]) {
      const refused = b.watch(Counter, "key", "even", { args: ["REFUSED"] });
      await sim.sleep(1_000);
      expect([failing.current, refused.current]).toEqual([live(n), live(n)]);
      await a.object(Counter, "key").add(1);
      await sim.sleep(200);
      expect([failing.current, refused.current]).toEqual([
        { status: "stale", value: n },
        { status: "refused" },
      ]);
      await a.object(Counter, "key").add(1);
    }
  }));

test("a reopened watch turns stale in each partition, and live after it", () =>
  onThreeNodes(async ([a, b], sim) => {
    a.host(Counter, { store: sim.objects });
    await b.watch(Counter, "key", "n")[Symbol.asyncDispose]();
    const watch = b.watch(Counter, "key", "n");
    for (const n of [1, 2, 3]) {
      await a.object(Counter, "key").add(1);
      sim.heal();
      await sim.eventually(() => watch.current.status === "live" && watch.current.value === n);
      sim.partition([b]);
      await sim.eventually(() => watch.current.status === "stale", { withinMs: 14_000 });
    }
  }));

test("an alarm that is set twice fires once, at the time that was set last", () =>
  onThreeNodes(async ([a, b], sim) => {
    a.host(Counter, { store: sim.objects });
    const counter = b.object(Counter, "key");
    for (const [alarms, firstMs] of [500, 1_000, 1_500, undefined].entries()) {
      await counter.alarm(firstMs);
      await counter.alarm(1_000);
      await sim.sleep(800);
      expect(await counter.all()).toMatchObject({ alarms });
      await sim.sleep(400);
      expect(await counter.all()).toMatchObject({ alarms: alarms + 1 });
    }
    await counter.alarm(500);
    await counter.alarm(undefined);
    await sim.sleep(1_000);
    expect(await counter.all()).toMatchObject({ alarms: 4 });
  }));

test("the backoff of a failing alarm starts over after a success", () =>
  onThreeNodes(async ([a], sim) => {
    const times: number[] = [];
    const Flaky = defineObject("flaky", {
      state: () => ({}),
      calls: { start: (self) => self.alarm(0) },
      onAlarm(self) {
        if (times.push(sim.nowMs) % 3 !== 0) throw new Error("failed");
        if (times.length === 3) self.alarm(1_000);
      },
    });
    a.host(Flaky);
    await a.object(Flaky, "key").start();
    const startMs = sim.nowMs;
    await sim.sleep(16_000);
    expect(times.map((ms) => Math.round(Math.abs(ms - startMs) / 1_000))).toEqual([0, 2, 6, 7, 9, 13]);
  }));

test("the backoff of a failing start starts over after a success", () =>
  onThreeNodes(async ([a], sim) => {
    let starts = 0;
    const Flaky = defineObject("flaky", {
      state: () => ({}),
      calls: { end: (self) => self.end() },
      onStart() {
        if (++starts % 3 !== 0) throw new Error("failed");
      },
    });
    a.host(Flaky);
    for (const round of [1, 2]) {
      for (const backoffMs of [100, 200]) {
        await expect(a.object(Flaky, "key").end()).rejects.toMatchObject({ outcome: "none" });
        await sim.sleep(backoffMs + 20);
      }
      await a.object(Flaky, "key").end();
      expect(starts).toBe(3 * round);
    }
  }));

test.each([true, false])(
  "an object that moves back and forth keeps its call ids, alarm and watch (store: %s)",
  (hasStore) =>
    onThreeNodes(async ([a, b, c], sim) => {
      const options = hasStore ? { store: sim.objects } : {};
      let host = a.host(Counter, options);
      const watch = c.watch(Counter, "key", "all");
      for (const [index, next] of [b, a, b].entries()) {
        const n = index + 1;
        const add = () => c.object(Counter, "key", { id: `call ${n}` }).add(1);
        expect(await add()).toBe(n);
        await c.object(Counter, "key").alarm(2_000);
        const former = host;
        host = next.host(Counter, options);
        await next.settled();
        await former.close();
        expect(await add()).toBe(n);
        await sim.sleep(2_500);
        expect(watch.current).toEqual(live({ n, alarms: n, stops: n, starts: n + 1 }));
      }
    }),
);

test("a call id counts once per object, however often the object idles", () =>
  onThreeNodes(async (nodes, sim) => {
    const [a] = nodes;
    a.host(Counter, { store: sim.objects });
    for (const stops of [0, 1, 2]) {
      for (const key of ["a", "bb"]) {
        for (const [index, id] of ["id", "ID", "id "].entries()) {
          const calls = nodes.map((node) => node.object(Counter, key, { id }).add(key.length));
          expect(await Promise.all(calls)).toEqual(nodes.map(() => (index + 1) * key.length));
        }
        expect(await a.object(Counter, key).all()).toMatchObject({ n: 3 * key.length, stops });
      }
      await sim.sleep(3_000);
    }
  }));

test("each failed call is undone, also after the object was deleted", () =>
  onThreeNodes(async ([a, b], sim) => {
    a.host(Counter, { store: sim.objects });
    const counter = b.object(Counter, "key");
    for (const n of [1, 2, 1, 2, 1]) {
      await expect(counter.fail()).rejects.toMatchObject({ outcome: "unsaved" });
      await expect(counter.fail()).rejects.toMatchObject({ outcome: "unsaved" });
      await counter.add(1);
      expect(await counter.all()).toMatchObject({ n, alarms: 0 });
      if (n === 2) await counter.forget();
    }
  }));
