import { describe, expect, test } from "vitest";
import { defineObject, defineService } from "../../../src/index.ts";
import {
  hang,
  type LogLine,
  logOfRun,
  onNodes,
  stopwatch,
  WORK,
  type WorkKind,
} from "../../support/drains.ts";

const calls = { save: () => "saved" };
const Plain = defineObject("plain", { state: () => 0, calls });
const Hooked = defineObject("hooked", { state: () => 0, calls, onStop() {} });

const linesOf = (log: readonly LogLine[], phase: string) => log.filter((line) => line["phase"] === phase);

describe("a singleton without a successor", () => {
  test.each<[WorkKind, number, number | undefined, number]>([
    ["handler", 30_000, undefined, 5],
    ["handler", 30_000, 1_000, 5],
    ["handler", 9_000, undefined, 3],
    ["stream's source", 120_000, undefined, 5],
    ["stream's source", 9_000, 1_000, 3],
    ["service's method", 30_000, undefined, 28],
  ])(
    "beside an endless %s, with deadlineMs %i and acceptMs %s, stops after %i s",
    (kind, deadlineMs, acceptMs, second) =>
      onNodes(1, async ([node], sim) => {
        const stops: number[] = [];
        await node.singleton("index", () => ({ stop: () => void stops.push(seconds()) })).ready();
        WORK[kind](node, hang);
        await sim.sleep(100);
        const seconds = stopwatch(sim);
        await node.drain({ deadlineMs, acceptMs });
        expect(stops).toEqual([second]);
      }),
  );

  test("does not stay for the calls that it makes to a service", () =>
    onNodes(1, async ([node], sim) => {
      const stops: number[] = [];
      const Mailer = defineService("mailer", { calls: { send: () => sim.sleep(300) } });
      node.serve(Mailer);
      const job = node.singleton("index", ({ signal }) => {
        const timer = setInterval(() => node.send({ service: "mailer" }, { call: "send" }), 100);
        signal.addEventListener("abort", () => clearInterval(timer));
        return { stop: () => void stops.push(seconds()) };
      });
      await job.ready();
      await sim.sleep(1_000);
      const seconds = stopwatch(sim);
      await node.drain();
      expect(stops).toEqual([0]);
    }));

  test("a send after its stay is dropped with a warning", async () => {
    const log = await logOfRun(1, async ([node], sim) => {
      await node.singleton("index", () => ({ handle() {} })).ready();
      WORK.handler(node, () => sim.sleep(7_000).then(() => node.send({ name: "index" }, "late")));
      await node.drain();
    });
    expect(log.filter(({ level }) => level === "warn")).toMatchObject([{ singleton: "index", messages: 1 }]);
  });

  test.each([
    ["of 9 s can still use objects", 9_000, 1, 15, ["saved"]],
    ["of 9 s can still use the objects of another node", 9_000, 2, 15, ["saved"]],
    ["that hangs delays onStop only by the singleton's stay", 60_000, 2, 15, []],
    ["that is over does not delay onStop", 0, 1, 10, ["saved"]],
  ] as const)("beside endless work, a stop %s", (_what, stopMs, nodes, second, expected) =>
    onNodes(nodes, async (all, sim) => {
      const [node] = all;
      const [onStops, answers]: [number[], string[]] = [[], []];
      const Room = defineObject("room", {
        state: () => 0,
        calls,
        onStop: () => void onStops.push(seconds()),
      });
      node.host(Plain);
      sim.nodes.at(-1)?.host(Room);
      node.singleton("index", () => ({
        async stop() {
          await sim.sleep(stopMs);
          answers.push(await node.object(Room, "lobby").save());
        },
      }));
      await sim.sleep(2_000);
      await node.object(Room, "lobby").save();
      WORK.handler(node, hang);
      const seconds = stopwatch(sim);
      await Promise.all(all.map((each) => each.drain()));
      expect([onStops, answers]).toEqual([[second], expected]);
    }),
  );
});

describe("the log of a drain", () => {
  test("each phase that runs out of time logs once, in order", async () => {
    const log = await logOfRun(1, async ([node]) => {
      node.host(Plain);
      node.host(Hooked);
      await node.singleton("index", () => {}).ready();
      WORK["stream's source"](node, hang);
      await node.drain({ deadlineMs: 40_000 });
    });
    expect(log.filter(({ phase }) => phase !== undefined)).toMatchObject([
      { level: "info", phase: "singletons", deadlineMs: 40_000, busy: ["streams"] },
      { level: "warn", phase: "objects", deadlineMs: 40_000, busy: ["streams"] },
      { level: "warn", phase: "finish", busy: ["streams"] },
    ]);
  });

  test("a method that is aborted for a move to another host is logged", async () => {
    const log = await logOfRun(2, async (nodes, sim) => {
      const [leaving, staying] = nodes;
      const slow = { run: () => sim.sleep(10_500) };
      const Slow = defineObject("slow", { state: () => 0, calls: slow, onStop() {} });
      leaving.host(Slow);
      leaving
        .object(Slow, "a", { timeoutMs: 60_000 })
        .run()
        .catch(() => {});
      await sim.sleep(100);
      staying?.host(Slow);
      await sim.sleep(100);
      await leaving.drain({ deadlineMs: 5_000 });
    });
    expect(linesOf(log, "objects")).toMatchObject([{ deadlineMs: 5_000, busy: ["objects' methods"] }]);
  });

  test.each<[WorkKind, RegExp]>([
    ["handler", /^handler \(process n1@/],
    ["listener", /^listener \(topic "work"\)$/],
    ["loop over messages()", /^loop over the topic "work"$/],
    ["onNotice", /^onNotice \(/],
    ["withLock", /^withLock$/],
    ["service's method", /^services$/],
    ["service's stream", /^services$/],
    ["stream's source", /^streams$/],
    ["object's method", /^objects' methods$/],
    ["alarm", /^objects' methods$/],
  ])("the warning of the phase objects names a hung %s", async (kind, name) => {
    const log = await logOfRun(1, async ([node], sim) => {
      node.host(Plain);
      WORK[kind](node, hang);
      await sim.sleep(100);
      await node.drain({ deadlineMs: 5_000 });
    });
    expect(linesOf(log, "objects")).toMatchObject([
      { deadlineMs: 5_000, busy: [expect.stringMatching(name)] },
    ]);
  });

  test("a last host that drops queued sends names them", async () => {
    const log = await logOfRun(1, async ([node], sim) => {
      node.host(
        defineObject("mail", { state: () => 0, calls: { deliver: () => sim.sleep(500) }, onStop() {} }),
      );
      for (let sent = 0; sent < 100; sent += 1) node.send({ object: "mail", key: "a" }, { call: "deliver" });
      await sim.sleep(1_000);
      await node.drain();
    });
    expect(linesOf(log, "objects")).toMatchObject([{ busy: expect.arrayContaining(["sends to objects"]) }]);
  });

  test("each last host warns once, and names another node's work and the own deadline", async () => {
    let busyId = "";
    const log = await logOfRun(2, async ([busy, idle], sim) => {
      busyId = busy.id;
      busy.host(Plain);
      idle.host(Hooked);
      idle.host(defineObject("other", { state: () => 0, calls }));
      await sim.sleep(2_000);
      WORK["stream's source"](busy, hang);
      await Promise.all([busy.drain({ deadlineMs: 40_000 }), idle.drain()]);
    });
    expect(linesOf(log, "objects")).toMatchObject([
      { deadlineMs: 30_000, busy: [`work on ${busyId}`] },
      { deadlineMs: 40_000, busy: ["streams"] },
    ]);
  });

  test("a node whose objects and singletons have moved logs only the phase finish", async () => {
    const log = await logOfRun(2, async (nodes, sim) => {
      for (const node of nodes) node.host(Hooked);
      await nodes[0].singleton("index", () => ({ stop: () => sim.sleep(7_000) })).ready();
      nodes[1].singleton("index", () => {});
      await sim.sleep(2_000);
      WORK.handler(nodes[0], hang);
      await nodes[0].drain();
    });
    expect(log.flatMap(({ phase }) => phase ?? [])).toEqual(["finish"]);
  });

  test.each([
    ["ends in time log nothing", 8_000, []],
    ["hangs log once", 60_000, [{ busy: ["services"] }]],
  ])("singletons that stay for a service's method that %s", async (_what, ms, lines) => {
    const log = await logOfRun(1, async ([node], sim) => {
      for (const name of ["index", "mail"]) await node.singleton(name, () => {}).ready();
      WORK["service's method"](node, () => sim.sleep(ms));
      await sim.sleep(100);
      await node.drain();
    });
    expect(linesOf(log, "singletons")).toMatchObject(lines);
  });

  test("a line names at most 10 pieces of work", async () => {
    const log = await logOfRun(1, async ([node]) => {
      for (let topic = 0; topic < 25; topic += 1) node.send(node.spawn(hang), "work");
      await node.drain({ deadlineMs: 1_000 });
    });
    expect(linesOf(log, "finish")).toMatchObject([
      { busy: [...Array(10).fill(expect.any(String)), "15 more"] },
    ]);
  });
});
