import { expect, test } from "vitest";
import { type ClusterNode, defineError, defineObject } from "../../../../src/index.ts";
import { type Simulation, simulate } from "../../../../src/testing.ts";

const Locked = defineError("LOCKED");

/** A log of the calls that took effect. A negative number is refused while the log is empty, and accepted later. */
const Log = defineObject("log", {
  state: (): number[] => [],
  calls: {
    add: async (self, entry: number, workMs = 0) => {
      if (workMs > 0) await new Promise((resolve) => setTimeout(resolve, workMs));
      if (entry < 0 && self.state.length === 0) throw new Locked();
      self.state.push(entry);
    },
  },
  reads: { all: (state) => state },
});

interface Stage {
  readonly sim: Simulation;
  readonly caller: ClusterNode;
  readonly host: ClusterNode;
  readonly other: ClusterNode;
  /** Resolves with "ok", or the error's code. */
  add(entry: number, options?: { hasId?: boolean; workMs?: number; signal?: AbortSignal }): Promise<string>;
  entries(): Promise<readonly number[]>;
}

async function onStage(workload: (stage: Stage) => Promise<void>, options = {}) {
  await simulate({
    seeds: 3,
    ...options,
    async workload(sim) {
      const [caller, host, other] = sim.nodes as [ClusterNode, ClusterNode, ClusterNode];
      host.host(Log, { store: sim.objects });
      await sim.settle();
      const entries = () => caller.object(Log, "x").all();
      await entries();
      const add: Stage["add"] = (entry, { hasId = true, signal, workMs } = {}) =>
        caller
          .object(Log, "x", {
            timeoutMs: 20_000,
            ...(hasId && { id: `${entry}` }),
            ...(signal && { signal }),
          })
          .add(entry, workMs)
          .then(
            () => "ok",
            (error) => (error instanceof Locked ? "LOCKED" : error.code),
          );
      await workload({ add, caller, entries, host, other, sim });
    },
  });
}

const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

/** Each begins a fault. `heal` ends it. */
const CUTS: Record<string, (stage: Stage) => unknown> = {
  "the host disconnects": ({ host, sim }) => sim.disconnect(host),
  "the caller disconnects": ({ caller, sim }) => sim.disconnect(caller, { noticeAfterMs: 100 }),
  "requests vanish without a reconnect": ({ caller, host, sim }) => sim.deafen(caller, host),
};

test.each(Object.keys(CUTS))("retried calls keep their order if %s", (cut) =>
  onStage(async (stage) => {
    const { add, entries, sim } = stage;
    const results: Promise<string>[] = [];
    for (const entry of range(40)) {
      if (entry === 5) CUTS[cut]?.(stage);
      if (entry === 20) sim.heal();
      results.push(add(entry));
      await sim.sleep(20);
    }
    expect(await Promise.all(results)).toEqual(range(40).map(() => "ok"));
    expect(await entries()).toEqual(range(40));
  }),
);

test.each([
  ["short", [0.2, 10]],
  ["longer than the retry interval", [100, 150]],
])("calls without an id and sends stay behind a lost call, with round trips that are %s", (_, delayMs) =>
  onStage(
    async ({ add, caller, entries, host, sim }) => {
      sim.deafen(caller, host);
      const results = [add(0)];
      await sim.sleep(200);
      sim.heal();
      for (const entry of range(100).slice(1)) {
        if (entry % 2 === 0) results.push(add(entry, { hasId: false }));
        else caller.send({ object: "log", key: "x" }, { call: "add", args: [entry] });
        await sim.sleep(20);
      }
      // The stream of later calls must not keep the retry from succeeding.
      expect((await entries()).length).toBeGreaterThan(0);
      expect(new Set(await Promise.all(results))).toEqual(new Set(["ok"]));
      await sim.eventually(async () => (await entries()).length === 100);
      expect(await entries()).toEqual(range(100));
    },
    { delayMs },
  ),
);

test("a backlog of sends gets past a lost one over a narrow link", () =>
  onStage(
    async ({ caller, host, sim }) => {
      let lastEntry = -1;
      const add = (_: unknown, entry: number) => {
        if (entry === lastEntry + 1) lastEntry = entry;
      };
      host.host(defineObject("tally", { state: () => 0, calls: { add } }));
      await sim.settle();
      const send = (entry: number) =>
        caller.send({ object: "tally", key: "x" }, { call: "add", args: [entry], id: `${entry}` });
      sim.deafen(caller, host);
      send(0);
      await sim.sleep(100);
      sim.heal();
      for (const entry of range(1_000).slice(1)) send(entry);
      await sim.eventually(() => lastEntry === 999);
    },
    { seeds: 1, bytesPerSecond: 10_000 },
  ));

test("a retried call keeps its place if its request was lost in a gap", () =>
  onStage(
    async ({ add, caller, entries, host, sim }) => {
      // The host declares the caller down, cannot greet it again, and so drops the request after some seconds.
      sim.deafen(host, caller);
      sim.disconnect(caller);
      await sim.sleep(1_500);
      sim.reconnect(caller);
      const results = [add(0)];
      await sim.eventually(() => host.stats().discarded.tooEarly > 0);
      results.push(add(1), add(2, { hasId: false }));
      sim.heal();
      expect([await Promise.all(results), await entries()]).toEqual([["ok", "ok", "ok"], range(3)]);
    },
    { options: { failureDetection: { deadAfterMs: 30_000 } } },
  ));

test("a lost call that is aborted does not hold up later calls", () =>
  onStage(async ({ add, caller, entries, host, sim }) => {
    const controller = new AbortController();
    sim.deafen(caller, host);
    void add(0, { signal: controller.signal });
    await sim.sleep(50);
    sim.heal();
    const later = add(1);
    controller.abort();
    expect([await later, await entries()]).toEqual(["ok", [1]]);
  }));

test("calls through self.object get past a lost one over a slow link", () =>
  onStage(
    async ({ caller, entries, host, sim }) => {
      const Feeder = defineObject("feeder", {
        state: () => 0,
        calls: {
          start: () => undefined,
          feed: async (self) => {
            const calls: Promise<unknown>[] = [];
            for (const entry of range(30)) {
              if (entry === 2) sim.heal();
              calls.push(self.object(Log, "x", { id: `${entry}` }).add(entry));
              await sim.sleep(entry < 2 ? 100 : 10);
            }
            await Promise.all(calls);
          },
        },
      });
      caller.host(Feeder);
      await sim.settle();
      await caller.object(Feeder, "y").start();
      sim.deafen(caller, host);
      await caller.object(Feeder, "y").feed();
      expect(await entries()).toEqual(range(30));
    },
    { delayMs: [60, 80] },
  ));

/** Loses the replies to the calls that `begin` makes, because the host declares the caller down before it can resend them. */
async function loseReplies({ caller, host, sim }: Stage, begin: () => Promise<string>[], forMs = 300) {
  sim.deafen(host, caller);
  const results = begin();
  await sim.sleep(forMs);
  sim.disconnect(caller);
  await sim.sleep(1_500);
  sim.heal();
  return Promise.all(results);
}

test("a call whose error was lost does not run again behind a later call", () =>
  onStage(async (stage) => {
    const { add, entries } = stage;
    expect(await loseReplies(stage, () => [add(-1), add(2)])).toEqual(["LOCKED", "ok"]);
    expect(await entries()).toEqual([2]);
    // The program's own retry is a new call.
    expect([await add(-1), await entries()]).toEqual(["ok", [2, -1]]);
  }));

test("a repeated error keeps its cause", () =>
  onStage(async (stage) => {
    let runs = 0;
    const fail = () => {
      throw new Error(`run ${++runs}`, { cause: Object.assign(new Error("reset"), { code: "ECONNRESET" }) });
    };
    const Flaky = defineObject("flaky", { state: () => 0, calls: { fail, pass: () => "ok" } });
    stage.host.host(Flaky);
    await stage.sim.settle();
    await stage.caller.object(Flaky, "x").pass();
    const flaky = stage.caller.object(Flaky, "x", { id: "1" });
    const begin = () => [
      flaky.fail().catch(({ cause }) => `${cause.message} ${cause.cause.code}`),
      flaky.pass(),
    ];
    expect(await loseReplies(stage, begin)).toEqual(["run 1 ECONNRESET", "ok"]);
  }));

test("a call whose error was lost runs behind a later call if its object has moved", () =>
  onStage(async ({ add, caller, entries, host, other, sim }) => {
    sim.deafen(host, caller);
    const results = [add(-1), add(2)];
    await sim.sleep(300);
    sim.kill(host);
    other.host(Log, { store: sim.objects });
    expect([await Promise.all(results), await entries()]).toEqual([
      ["ok", "ok"],
      [2, -1],
    ]);
  }));

test("a call whose error was lost runs again if no later call of its node has arrived", () =>
  onStage(async (stage) => {
    const { add, entries, other } = stage;
    setTimeout(() => other.object(Log, "x").add(1), 100);
    expect([await loseReplies(stage, () => [add(-1)]), await entries()]).toEqual([["ok"], [1, -1]]);
  }));

test.each([
  ["its node was full", "LIMIT_EXCEEDED"],
  ["its object failed to start", "CALL_FAILED"],
])("a call does not run behind a later one if %s, and that reply was lost", (_, code) =>
  onStage(async (stage) => {
    const { caller, host, sim } = stage;
    const ran: string[] = [];
    let isBroken = code === "CALL_FAILED";
    const Door = defineObject("door", {
      state: () => 0,
      onStart: () => {
        if (isBroken) throw new Error("broken");
      },
      calls: { enter: (_self, who: string) => void ran.push(who), close: (self) => self.end() },
    });
    host.host(Door, { maxObjects: 1 });
    await sim.settle();
    if (!isBroken) await host.object(Door, "other").enter("other");
    ran.length = 0;
    const enter = (who: string) =>
      caller
        .object(Door, "x", { id: who })
        .enter(who)
        .then(
          () => "ok",
          (error) => error.code,
        );
    const later = async () => {
      await sim.sleep(100);
      if (!isBroken) await host.object(Door, "other").close();
      isBroken = false;
      await sim.sleep(1_200);
      return enter("second");
    };
    expect(await loseReplies(stage, () => [enter("first"), later()], 1_500)).toEqual([code, "ok"]);
    expect(ran).toEqual(["second"]);
  }),
);

test("a call that is retried because another node claimed its object keeps its place", () =>
  onStage(
    async ({ add, entries, sim }) => {
      let lastId: unknown;
      const save = sim.objects.save.bind(sim.objects);
      sim.objects.save = async (id, ...rest) => {
        if (lastId === undefined) {
          lastId = id;
          await sim.objects.claim(id, rest.at(-1) as never);
        }
        return save(id, ...rest);
      };
      const results: Promise<string>[] = [];
      for (const entry of range(30)) {
        results.push(add(entry, { workMs: entry < 5 ? 5 : 0 }));
        await sim.sleep(2);
      }
      expect(new Set(await Promise.all(results))).toEqual(new Set(["ok"]));
      expect([lastId !== undefined, await entries()]).toEqual([true, range(30)]);
    },
    { seeds: 5 },
  ));
