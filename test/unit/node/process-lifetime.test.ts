import { expect, test } from "vitest";
import { BusClosedError, defineService } from "../../../src/index.ts";
import { onThreeNodes } from "./three-nodes.ts";

test("a handler answers first if it exits through setImmediate", () =>
  onThreeNodes(async ([a, b]) => {
    for (const caller of [a, b]) {
      const worker = a.spawn(async (_message, { self }) => {
        setImmediate(() => self.exit());
        return "bye";
      });
      expect(await caller.call(worker.pid, 0)).toBe("bye");
      expect(await worker.exited).toEqual({ kind: "normal" });
    }
  }));

test("a pid reaches no process after its node restarts", () =>
  onThreeNodes(async ([a, b], sim) => {
    const { pid } = b.spawn(() => "old");
    const next = (await sim.restart(b)).spawn(() => "new");
    await sim.settle();
    expect(next.pid.split("/")[1]).toBe(pid.split("/")[1]);
    await expect(a.call(pid, 0)).rejects.toMatchObject({ outcome: "none" });
  }));

test("the handler keeps running while onNotice awaits", () =>
  onThreeNodes(async ([a, b], sim) => {
    const awaiting = new Set<string>();
    const holder = a.spawn(() => [...awaiting], {
      async onNotice({ kind }) {
        awaiting.add(kind);
        await sim.sleep(200);
        awaiting.delete(kind);
      },
    });
    await a.names.register("cart", holder);
    await a.names.transfer("cart", b.spawn().pid);
    expect(await b.call(holder.pid, 0)).toEqual(["nameTakenOver"]);
    await sim.sleep(300);
    const drained = a.drain();
    expect(await b.call(holder.pid, 0)).toEqual(["draining"]);
    await drained;
  }));

test("in a drain, onNotice can send, but an abort listener cannot", () =>
  onThreeNodes(async ([a, b], sim) => {
    const got: unknown[] = [];
    const { pid } = b.spawn((message) => got.push(message));
    let refusal: unknown;
    a.spawn(undefined, { onNotice: () => a.send(pid, "notice") }).signal.addEventListener("abort", () => {
      try {
        a.send(pid, "abort");
      } catch (error) {
        refusal = error;
      }
    });
    await a.drain();
    await sim.sleep(100);
    expect(got).toEqual(["notice"]);
    expect(refusal).toBeInstanceOf(BusClosedError);
  }));

test("a handler that awaits drain() holds it up until the deadline", () =>
  onThreeNodes(async ([a], sim) => {
    const beganAtMs = sim.nowMs;
    a.send(
      a.spawn(() => a.drain({ deadlineMs: 1_000 })),
      0,
    );
    await a.closed;
    expect(sim.nowMs - beganAtMs).toBeGreaterThan(900);
  }));

test("a drain waits for onNotice, but not for work that begins when the process has ended", () =>
  onThreeNodes(async ([a], sim) => {
    const done: string[] = [];
    const save = (where: string) => sim.sleep(2_500).then(() => done.push(where));
    const saved = a.spawn(undefined, { onNotice: () => save("onNotice") }).exited.then(() => save("exited"));
    await a.drain();
    expect(done).toEqual(["onNotice"]);
    await saved;
  }));

test("a drain does not wait for a call made outside a handler", () =>
  onThreeNodes(async ([a, b], sim) => {
    const call = a.call(b.spawn(() => sim.sleep(2_000)).pid, 0).catch((error) => error);
    await a.drain();
    expect(await call).toBeInstanceOf(BusClosedError);
  }));

test("a drain waits for a service call made outside a handler, but only if it began before the drain", () =>
  onThreeNodes(async ([a, b], sim) => {
    const Slow = defineService("slow", { calls: { wait: (_, ms: number) => sim.sleep(ms) } });
    b.serve(Slow);
    await sim.sleep(500);
    const early = a.service(Slow).wait(2_000);
    const drained = a.drain();
    const late = a.service(Slow).wait(4_000);
    expect(await Promise.allSettled([early, late, drained])).toMatchObject([
      { status: "fulfilled" },
      { reason: expect.any(BusClosedError) },
      { status: "fulfilled" },
    ]);
  }));

test("a monitor of a name follows the process, not the name", () =>
  onThreeNodes(async ([a, b]) => {
    const holder = a.spawn();
    await a.names.register("cart", holder);
    await a.settled();
    const { down } = b.monitor({ name: "cart" });
    await a.names.unregister("cart");
    await a.settled();
    holder.exit({ kind: "killed" });
    expect(await down).toMatchObject({ pid: holder.pid, reason: { kind: "killed" } });
  }));

test("a monitor outlives the process that set it, unless it has its signal", () =>
  onThreeNodes(async ([a, b], sim) => {
    const target = b.spawn();
    const fired: string[] = [];
    const watcher = a.spawn((_message, { signal }) => {
      void a.monitor(target.pid).down.then(() => fired.push("plain"));
      void a.monitor(target.pid, { signal }).down.then(() => fired.push("with signal"));
    });
    await a.call(watcher, 0);
    watcher.exit();
    target.exit();
    await sim.sleep(100);
    expect(fired).toEqual(["plain"]);
  }));

test("down overtakes a mailbox, but its forwarded result does not", () =>
  onThreeNodes(async ([a, b], sim) => {
    const seen: unknown[] = [];
    const collector = a.spawn((message) => sim.sleep(100).then(() => seen.push(message)));
    const worker = b.spawn();
    const { down } = a.monitor(worker.pid);
    for (const message of ["first", "last"]) b.send(collector.pid, message);
    worker.exit();
    await down;
    seen.push("down");
    await a.call(collector, "forwarded");
    expect(seen).toEqual(["down", "first", "last", "forwarded"]);
  }));

test("a last message to a strict name can arrive after down", () =>
  onThreeNodes(async ([a, b], sim) => {
    const seen: unknown[] = [];
    await a.strictNames.register(
      "collector",
      a.spawn((message) => seen.push(message)),
    );
    const worker = b.spawn();
    void a.monitor(worker.pid).down.then(() => seen.push("down"));
    await sim.sleep(50);
    b.send({ strictName: "collector" }, "last");
    worker.exit();
    await sim.sleep(200);
    expect(seen).toEqual(["down", "last"]);
  }));

test.each(["gone", "unreachable"])("a late monitor reports nodeDown only if it has seen the %s node", (how) =>
  onThreeNodes(async ([a, b], sim) => {
    const worker = b.spawn();
    worker.exit();
    if (how === "gone") await sim.stop(b);
    else sim.disconnect(b);
    expect((await a.monitor(worker.pid).down).reason.kind).toBe("nodeDown");
    await sim.sleep(1_000);
    const newcomer = await sim.start("n4");
    expect((await newcomer.monitor(worker.pid).down).reason.kind).toBe("noSuchProcess");
  }),
);

test.each(["exit", "crash"])("a monitor ends a child after its parent's %s", (how) =>
  onThreeNodes(async ([a, b], sim) => {
    const [parent, child, unlinked] = [a.spawn(), b.spawn(), b.spawn()];
    void b.monitor(parent.pid, { signal: child.signal }).down.then(() => child.exit());
    await sim.sleep(1_000);
    expect(child.signal.aborted).toBe(false);
    if (how === "exit") parent.exit();
    else sim.kill(a);
    await sim.sleep(3_000);
    expect([child.signal.aborted, unlinked.signal.aborted]).toEqual([true, false]);
  }),
);

test.each([
  [2, "TimeoutError"],
  [3, "opened"],
])("with concurrency %i, two calls that wait for a later message end with %s", (concurrency, expected) =>
  onThreeNodes(async ([a, b]) => {
    const waiting: ((answer: string) => void)[] = [];
    function handle(message: unknown) {
      if (message === "wait") return new Promise((resolve) => waiting.push(resolve));
      for (const resolve of waiting) resolve("opened");
      return undefined;
    }
    const { pid } = a.spawn(handle, { concurrency });
    const calls = [b.call(pid, "wait"), b.call(pid, "wait")];
    b.send(pid, "open");
    const results = await Promise.all(calls.map((call) => call.catch(({ name }) => name)));
    expect(results).toEqual([expected, expected]);
  }),
);

test.each([
  [false, "TimeoutError"],
  [true, "pong"],
])("a timed-out call frees its slot only if callSignal settles it (settles: %s)", (settles, expected) =>
  onThreeNodes(async ([a, b]) => {
    const { pid } = a.spawn((message, { callSignal }) => {
      if (message === "ping") return "pong";
      return new Promise((resolve) => {
        if (settles) callSignal.addEventListener("abort", () => resolve(undefined));
      });
    });
    await expect(b.call(pid, "wait")).rejects.toMatchObject({ name: "TimeoutError" });
    expect(await b.call(pid, "ping").catch(({ name }) => name)).toBe(expected);
  }),
);
