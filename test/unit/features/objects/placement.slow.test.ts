import { expect, test } from "vitest";
import { type ClusterNode, defineObject, LimitExceededError } from "../../../../src/index.ts";
import { onThreeNodes } from "../../node/three-nodes.ts";

test.each(["idle time", "move"])("an object that joins a group in onStart leaves it after its %s", (how) =>
  onThreeNodes(async ([a, b, c], sim) => {
    const roomOn = (node: ClusterNode) =>
      defineObject("room", {
        state: () => 0,
        calls: { enter() {} },
        onStart: (self) => void node.groups.join("rooms", self.pid, { meta: self.key }),
      });
    const room = c.object(roomOn(c), "lobby");
    async function list() {
      await sim.settle();
      return c.groups.members("rooms").map(({ meta }) => meta);
    }
    const host = a.host(roomOn(a), { store: sim.objects });
    await room.enter();
    expect(await list()).toEqual(["lobby"]);
    expect([...c.names.list()]).toEqual([]);
    if (how === "move") {
      b.host(roomOn(b), { store: sim.objects });
      await host.close();
    } else await sim.sleep(120_000);
    expect(await list()).toEqual([]);
    await room.enter();
    expect(await list()).toEqual(["lobby"]);
  }),
);

test.each(["drain", "crash"])("after a %s, an object starts only for a call or its alarm", (how) =>
  onThreeNodes(async ([a, b, c], sim) => {
    const starts: unknown[] = [];
    const Bell = defineObject("bell", {
      state: () => 0,
      calls: { touch: (self) => (self.state += 1), set: (self) => self.alarm(300_000) },
      onStart: (self) => void starts.push(self.key),
      onAlarm() {},
    });
    a.host(Bell, { store: sim.objects });
    for (const key of ["used", "unused"]) await c.object(Bell, key).touch();
    await c.object(Bell, "alarmed").set();
    starts.length = 0;
    b.host(Bell, { store: sim.objects });
    await b.settled();
    if (how === "drain") await a.drain();
    else sim.kill(a);
    // The new owner can start an object up to 40 s before its alarm.
    await sim.sleep(255_000);
    expect(starts).toEqual([]);
    expect(await c.object(Bell, "used").touch()).toBe(2);
    await sim.sleep(50_000);
    expect(starts).toEqual(["used", "alarmed"]);
  }),
);

test("a host at maxObjects refuses a call although another host has room", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const Box = defineObject("box", { state: () => 0, calls: { set: (self) => (self.state = 1) } });
    a.host(Box, { maxObjects: 1 });
    b.host(Box, { maxObjects: 100 });
    await sim.sleep(10_000);
    const calls = Array.from({ length: 20 }, (_, index) => c.object(Box, `${index}`).set());
    const results = await Promise.allSettled(calls);
    const errors = results.flatMap((result) => (result.status === "rejected" ? [result.reason] : []));
    expect(errors.length).toBeGreaterThan(0);
    for (const error of errors) expect(error).toBeInstanceOf(LimitExceededError);
    expect([a, b].map((node) => node.stats().objects.active)).toEqual([1, 19 - errors.length]);
  }));

test.each([false, true])(
  "a drain aborts a long onAlarm at its reserve, and repeats it (strict: %s)",
  (strict) =>
    onThreeNodes(async ([a, b], sim) => {
      const runs: { pid: string; signal: AbortSignal }[] = [];
      const Job = defineObject("job", {
        strict,
        state: () => 0,
        calls: { start: (self) => self.alarm(0) },
        async onAlarm({ pid, signal }) {
          runs.push({ pid, signal });
          await sim.eventually(() => signal.aborted || runs.length > 1);
          signal.throwIfAborted();
        },
      });
      a.host(Job, { store: sim.objects });
      await a.object(Job, "report", { timeoutMs: 30_000 }).start();
      await sim.eventually(() => runs.length === 1);
      b.host(Job, { store: sim.objects });
      await b.settled();
      const drained = a.drain({ deadlineMs: 20_000 });
      await sim.sleep(17_500);
      expect(runs.map(({ signal }) => signal.aborted)).toEqual([false]);
      await sim.sleep(1_000);
      expect(runs[0]?.signal.aborted).toBe(true);
      await drained;
      await sim.eventually(() => runs.length === 2);
      expect(runs.map(({ pid }) => pid.split("/")[0])).toEqual([a.id, b.id]);
    }),
);

test("a member of the hosts' group without valid metadata gets no calls", () =>
  onThreeNodes(async ([a, b, c], sim) => {
    const Door = defineObject("door", { state: () => 0, calls: { knock: () => "open" } });
    const meta = { shards: new Uint8Array(129).fill(255), deployment: 1, isAble: true };
    const received: unknown[] = [];
    const stranger = b.spawn((message) => void received.push(message));
    a.host(Door);
    b.groups.join("objects:door", stranger, { meta });
    await sim.settle();
    expect([await c.object(Door, "front").knock(), received]).toEqual(["open", []]);
  }));
