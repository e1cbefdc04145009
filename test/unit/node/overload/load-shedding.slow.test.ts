import { describe, expect, test } from "vitest";
import { type ClusterNode, defineObject, LimitExceededError } from "../../../../src/index.ts";
import { fraction, SeededRandom } from "../../../../src/kernel/random.ts";
import { pause } from "../../../../src/kernel/time/clock.ts";
import { BusyClock } from "../../../support/clocks/busy-clock.ts";
import { Shells } from "../../../support/clusters/shells.ts";
import { useShortStacks } from "../../short-stacks.ts";

useShortStacks();

type Job = (number: number) => unknown;
type Call = (
  client: ClusterNode,
  number: number,
  timeoutMs: number,
  signal?: AbortSignal,
) => Promise<unknown>;
type Callee = (server: ClusterNode, job: Job) => Call;

const processes =
  (count: number, concurrency = 1): Callee =>
  (server, job) => {
    const pids = Array.from({ length: count }, () => server.spawn(job, { concurrency }).pid);
    return (client, number, timeoutMs, signal) =>
      client.call(pids[number % count] as never, number, { timeoutMs, signal });
  };

const objects =
  (count: number, method: "call" | "read" = "call"): Callee =>
  (server, job) => {
    const type = defineObject("worker", {
      state: () => 0,
      calls: { call: (_self, number: number) => job(number) },
      reads: { read: (_state, number: number) => job(number) },
    });
    server.host(type);
    return (client, number, timeoutMs, signal) =>
      client.object(type, `${number % count}`, { timeoutMs, signal })[method](number);
  };

async function setUp(callee: Callee, costMs: (number: number) => number, usesCpu = false) {
  const shells = new Shells("late calls");
  const cpu = new BusyClock(shells.clock);
  const server = await shells.start("server", {}, cpu);
  const client = await shells.start("client");
  const other = await shells.start("other");
  const begun: number[] = [];
  const call = callee(server, (number) => {
    begun.push(number);
    return usesCpu ? cpu.work(costMs(number)) : pause(shells.clock, costMs(number));
  });
  await shells.run(500);
  const ended: { number: number; atMs: number; tookMs: number; error: unknown }[] = [];
  const nowMs = () => shells.clock.now().monotonicMs;
  const startMs = nowMs();
  let sent = 0;
  const send = (
    count: number,
    timeoutMs: number,
    signal?: AbortSignal,
    isElsewhere = false,
  ): Promise<unknown> =>
    Promise.all(
      Array.from({ length: count }, async () => {
        const [number, sentMs] = [sent++, nowMs()];
        const error = await call(isElsewhere ? other : client, number, timeoutMs, signal).then(
          () => undefined,
          (thrown: unknown) => thrown,
        );
        ended.push({ number, atMs: nowMs() - startMs, tookMs: nowMs() - sentMs, error });
      }),
    );
  return { begun, ended, send, server, shells };
}

function abortAfter({ clock }: Shells, delayMs: number): AbortSignal {
  const controller = new AbortController();
  clock.after(delayMs, () => controller.abort());
  return controller.signal;
}

/** A signal that never aborts. */
const shutdown = new AbortController().signal;

const isRefusal = (error: unknown) => error instanceof LimitExceededError && error.limit === "timeoutMs";

describe.each([3, 10])("calls arriving at %i times capacity", (load) => {
  test.each([
    ["a process", processes(1), 20, 50, false],
    ["a process with concurrent handlers", processes(1, 5), 100, 50, false],
    ["a CPU-bound process", processes(1), 20, 50, true],
    ["a node with many CPU-bound processes", processes(400), 20, 50, true],
    ["an object", objects(1), 20, 50, false],
    ["a CPU-bound object", objects(1), 20, 50, true],
    ["a node with many CPU-bound objects", objects(400), 20, 50, true],
    ["an object with CPU-bound read-only methods", objects(1, "read"), 20, 50, true],
  ])("%s keeps replying and refuses excess calls early", async (name, callee, costMs, perSecond, usesCpu) => {
    const { begun, ended, send, server, shells } = await setUp(callee, () => costMs, usesCpu);
    for (let tick = 0; tick < 150; tick += 1) {
      void send((load * perSecond) / 25, 1_000);
      await shells.run(40);
    }
    await shells.run(2_000);
    const steady = ended.filter(({ atMs }) => atMs >= 4_500 && atMs < 6_000);
    const failed = steady.filter(({ error }) => error !== undefined);
    expect(steady.length - failed.length).toBeGreaterThanOrEqual(0.9 * 1.5 * perSecond);
    expect(failed.filter(({ error }) => !isRefusal(error))).toEqual([]);
    expect(failed.filter(({ tookMs }) => tookMs < 100).length).toBeGreaterThan(0.7 * failed.length);
    const refused = ended.filter(({ error }) => isRefusal(error));
    const wasBegun = new Set(begun);
    expect(refused.filter(({ number }) => wasBegun.has(number))).toEqual([]);
    expect(refused[0]?.error).toMatchObject({ outcome: "none", allowed: 1_000 });
    expect(String(refused[0]?.error)).toMatch(/has not begun.*too busy.*timeoutMs is 1000/);
    if (!name.includes("many")) expect(begun).toEqual(begun.toSorted((one, other) => one - other));
    expect(server.stats()).toMatchObject({ inboundBytes: 0 });
    // A call refused just before its timeout may already have expired on the server's clock, which runs ahead under
    // load.
    const shed = refused.filter(({ tookMs }) => tookMs < 1_000 - costMs);
    expect(server.stats().messages.shedCalls).toBeGreaterThanOrEqual(shed.length);
  });
});

describe.each([
  ["a process", processes(1)],
  ["an object", objects(1)],
])("load shedding in %s", (_name, callee) => {
  test("calls in a burst are not started once they can no longer finish in time", async () => {
    const { begun, ended, send, shells } = await setUp(callee, () => 40);
    // The timeout falls in the middle of a call, because each frame of the burst has its own delay.
    await shells.until(send(300, 4_980));
    await shells.run(1_000);
    expect(ended.filter(({ error }) => error === undefined)).toHaveLength(124);
    expect(begun).toHaveLength(125);
  });

  test("an overloaded server keeps answering calls even if callers give up earlier than their stated timeout", async () => {
    const { ended, send, shells } = await setUp(callee, () => 40);
    for (let tick = 0; tick < 150; tick += 1) {
      void send(3, 1_000, abortAfter(shells, 700));
      await shells.run(40);
    }
    const answered = ended.filter(({ atMs, error }) => atMs >= 4_000 && error === undefined);
    expect(answered.length).toBeGreaterThan(45);
    await shells.run(1_000);
  });

  test.each([
    ["early in their timeout", 8, 20],
    ["late in their timeout", 4, 300],
  ])(
    "occasional cancelled calls do not trigger load shedding (cancelled %s)",
    async (_when, count, afterMs) => {
      const { ended, send, shells } = await setUp(callee, () => 20);
      const { signal } = new AbortController();
      const caller = async () => {
        for (let round = 0; round < 10; round += 1) await send(1, 500, signal);
      };
      const callers = Promise.all(Array.from({ length: 17 }, caller));
      for (let aborted = 0; aborted < count; aborted += 1) {
        const controller = new AbortController();
        void send(1, 500, controller.signal);
        await shells.run(afterMs);
        controller.abort();
        await shells.run(200);
      }
      await shells.until(callers);
      expect(ended.filter(({ error }) => isRefusal(error))).toEqual([]);
    },
  );

  test.each([
    ["without an abort signal", () => undefined, false],
    ["whose abort signal never fires", () => shutdown, false],
    ["from another node", () => new AbortController().signal, true],
  ])("a flood of cancelled calls does not starve calls %s", async (_what, signalOf, isElsewhere) => {
    const { ended, send, shells } = await setUp(callee, () => 40);
    const isPatient = (number: number) => number % 25 === 0;
    for (let number = 0; number < 600; number += 1) {
      if (isPatient(number)) void send(1, 1_000, signalOf(), isElsewhere);
      else void send(1, 1_000, abortAfter(shells, 600));
      await shells.run(13);
    }
    await shells.run(1_000);
    expect(ended.filter(({ error, number }) => isPatient(number) && error !== undefined)).toEqual([]);
    const answered = ended.filter(({ atMs, error }) => atMs >= 4_000 && atMs < 7_800 && error === undefined);
    expect(answered.length).toBeGreaterThan(0.8 * (3_800 / 40));
  });

  test("an overloaded server keeps answering calls whose abort signal never fires", async () => {
    const { ended, send, shells } = await setUp(callee, () => 40);
    const { signal } = new AbortController();
    for (let tick = 0; tick < 150; tick += 1) {
      void send(3, 1_000, signal);
      await shells.run(40);
    }
    const answered = ended.filter(({ atMs, error }) => atMs >= 4_000 && error === undefined);
    expect(answered.length).toBeGreaterThan(45);
    await shells.run(1_000);
  });

  test.each([
    ["without", undefined],
    ["with", new AbortController().signal],
  ])(
    "a queued call %s an abort signal is still answered when other callers cancel theirs",
    async (_how, signal) => {
      const { ended, send, shells } = await setUp(callee, () => 40);
      void send(20, 1_000, signal);
      for (let tick = 0; tick < 80; tick += 1) {
        void send(1, 1_000, abortAfter(shells, 550));
        void send(1, 1_000, signal);
        await shells.run(40);
      }
      await shells.run(1_000);
      expect(ended.filter(({ error }) => error === undefined)).toHaveLength(100);
    },
  );

  test("callers that keep retrying succeed again once the overload is over", async () => {
    const { ended, send, shells } = await setUp(callee, () => 40);
    let isDone = false;
    const caller = async () => {
      while (!isDone) await Promise.all([send(1, 500), pause(shells.clock, 30)]);
    };
    const callers = Promise.all(Array.from({ length: 11 }, caller));
    for (let tick = 0; tick < 40; tick += 1) {
      void send(2, 500);
      await shells.run(40);
    }
    await shells.run(3_400);
    isDone = true;
    await shells.until(callers);
    const failed = ended.filter(({ error }) => error !== undefined);
    expect(failed.some(({ error }) => isRefusal(error))).toBe(true);
    expect(failed.filter(({ atMs }) => atMs > 4_000)).toEqual([]);
  });

  test("an overloaded server still answers occasional slow calls in time", async () => {
    // Every twentieth call that runs takes 300 ms.
    let runs = 0;
    const { begun, ended, send, shells } = await setUp(callee, () => (++runs % 20 === 0 ? 300 : 5));
    for (let tick = 0; tick < 200; tick += 1) {
      void send(6, 1_000);
      await shells.run(40);
    }
    await shells.run(1_500);
    const steady = new Set(begun.slice(200));
    expect(ended.filter(({ error, number }) => steady.has(number) && error !== undefined)).toEqual([]);
  });

  test("load shedding spares calls with long timeouts during a sustained overload", async () => {
    const { ended, send, shells } = await setUp(callee, () => 40);
    const patient = new Set<number>();
    for (let tick = 0; tick < 100; tick += 1) {
      void send(4, 700);
      patient.add(5 * tick + 4);
      void send(1, 1_000);
      await shells.run(60);
    }
    await shells.run(1_000);
    expect(ended.filter(({ error }) => isRefusal(error)).length).toBeGreaterThan(200);
    expect(ended.filter(({ error, number }) => patient.has(number) && error !== undefined)).toEqual([]);
  });

  test.each([
    ["one slow call that times out", [5_100, 0], 700],
    ["many slow calls, some of which time out", Array(25).fill(260), 500],
    ["a few very slow calls", Array(5).fill(1_700), 900],
  ])("fast calls are not refused when queued behind %s", async (_what, jobs: number[], afterMs) => {
    const { ended, send, shells } = await setUp(callee, (number) => jobs[number] ?? 0);
    void send(jobs.length, 5_000);
    await shells.run(afterMs);
    await shells.until(send(50, 5_000));
    expect(ended.some(({ error }) => error !== undefined)).toBe(true);
    expect(ended.filter(({ error, number }) => number >= jobs.length && error !== undefined)).toEqual([]);
  });

  test("one call that stalls the handler for 3 s does not make load shedding refuse later calls", async () => {
    const { ended, send, shells } = await setUp(callee, (number) => (number === 0 ? 3_000 : 0));
    for (let tick = 0; tick < 200; tick += 1) {
      void send(1, 1_000);
      await shells.run(20);
    }
    expect(ended.filter(({ error }) => isRefusal(error))).toEqual([]);
  });

  test("a manageable burst of calls is fully answered right after an earlier burst timed out", async () => {
    const { ended, send, shells } = await setUp(callee, () => 40);
    await shells.until(send(50, 1_000));
    await shells.run(300);
    await shells.until(send(24, 1_000));
    expect(ended.filter(({ error, number }) => number >= 50 && error !== undefined)).toEqual([]);
  });

  test.each([
    ["one slow call in front of fast ones", (number: number) => (number === 0 ? 4_000 : 1)],
    ["some slow calls in front of fast ones", (number: number) => (number < 20 ? 100 : 1)],
    ["calls that use 90 % of their timeout", () => 9],
  ])("no call is refused if all can finish in time (%s)", async (_what, costMs) => {
    const { ended, send, shells } = await setUp(callee, costMs);
    const caller = async () => {
      for (let round = 0; round < 2; round += 1) await send(1, 5_000);
    };
    await shells.until(Promise.all(Array.from({ length: 500 }, caller)));
    expect(ended.map(({ error }) => error)).toEqual(Array(1_000).fill(undefined));
  });

  test("a few slow calls in a burst do not cause the other calls to be refused", async () => {
    const { ended, send, shells } = await setUp(callee, (number) =>
      number >= 10 && number < 13 ? 1_200 : 0,
    );
    await shells.until(send(113, 5_000));
    expect(ended.filter(({ error }) => error !== undefined)).toEqual([]);
  });

  test("load shedding accepts bursts of fast calls right after an overload", async () => {
    const { ended, send, shells } = await setUp(callee, (number) => (number < 40 ? 100 : 0));
    await shells.until(send(40, 1_000));
    for (let burst = 0; burst < 3; burst += 1) {
      await shells.run(200);
      await shells.until(send(100, 1_000));
    }
    expect(ended.filter(({ error, number }) => number >= 40 && error !== undefined)).toEqual([]);
  });

  test("an overloaded server still answers a single call with a long timeout", async () => {
    const { ended, send, shells } = await setUp(callee, () => 40);
    for (let tick = 0; tick < 75; tick += 1) {
      void send(5, 1_000);
      await shells.run(40);
    }
    await shells.until(send(1, 3_000));
    expect(ended.some(({ error }) => isRefusal(error))).toBe(true);
    expect(ended.at(-1)).toMatchObject({ number: 375, error: undefined });
  });

  test("expired calls queued behind a hung handler are freed", async () => {
    const { send, server, shells } = await setUp(callee, () => 60_000);
    void send(1, 100_000);
    await shells.run(100);
    const { inboundBytes } = server.stats();
    void send(100, 1_000);
    await shells.run(500);
    expect(server.stats().inboundBytes).toBeGreaterThan(50 * inboundBytes);
    await shells.run(1_500);
    expect(server.stats()).toMatchObject({ inboundBytes, mailboxes: 0 });
  });
});

describe.each([
  ["a process", processes(1), false],
  ["a process with concurrency", processes(1, 3), false],
  ["many processes that use the CPU", processes(30), true],
  ["an object", objects(1), false],
  ["many objects that use the CPU", objects(30), true],
  ["an object with reads that use the CPU", objects(1, "read"), true],
])("random workloads on %s", (name, callee, usesCpu) => {
  /** Bursts of instant, quick or slow calls. The seed decides their sizes, their mix and the pauses between them. */
  async function play(seed: number, timeoutMs: number) {
    const random = new SeededRandom(`${name} ${seed}`);
    const upTo = (most: number) => Math.floor(fraction(random) * most);
    const costs: number[] = [];
    const { ended, send, shells } = await setUp(callee, (number) => costs[number] ?? 0, usesCpu);
    const sent: Promise<unknown>[] = [];
    for (let burst = 0; burst < 8; burst += 1) {
      const [count, mostMs] = [
        [12, 100],
        [40, 10],
        [100, 0],
      ][upTo(3)] as [number, number];
      const added = Array.from({ length: 1 + upTo(count) }, () => upTo(mostMs));
      costs.push(...added);
      sent.push(send(added.length, timeoutMs));
      await shells.run(upTo(200));
    }
    await shells.until(Promise.all(sent));
    return ended;
  }

  test.each([1, 2, 3, 4])(
    "load shedding refuses nothing if no call would time out (seed %i)",
    async (seed) => {
      // Nothing is shed with a timeout of an hour. The same calls then get barely more time than the slowest one took.
      const slowestMs = Math.max(...(await play(seed, 3_600_000)).map(({ tookMs }) => tookMs));
      // Under CPU load, the server's clock runs ahead of the caller's by up to one event-loop turn.
      const slackMs = usesCpu ? 120 : 1;
      const ended = await play(seed, Math.ceil(slowestMs) + slackMs);
      expect(ended.filter(({ error }) => error !== undefined)).toEqual([]);
    },
  );

  /** Returns the results of a few calls that never abort, in a flood of calls that abort singly or in batches. */
  async function playAborts(seed: number, timeoutMs: number) {
    const random = new SeededRandom(`${name} aborts ${seed}`);
    const upTo = (most: number) => Math.floor(fraction(random) * most);
    const [abortMs, batch] = [250 + upTo(100), 1 + upTo(3)];
    const { ended, send, shells } = await setUp(
      callee,
      () => (name.includes("concurrency") ? 60 : 20),
      usesCpu,
    );
    const patient = new Set<number>();
    await shells.until(send(batch, timeoutMs, shutdown));
    const sent: Promise<unknown>[] = [];
    for (let number = batch; number < 250; number += batch) {
      if (upTo(15) === 0) {
        patient.add(number++);
        const signals = [undefined, shutdown, new AbortController().signal];
        const kind = upTo(3);
        sent.push(send(1, timeoutMs, signals[kind], kind === 2));
      }
      sent.push(send(batch, timeoutMs, abortAfter(shells, abortMs)));
      await shells.run(batch * (2 + upTo(10)));
    }
    await shells.until(Promise.all(sent));
    expect(patient.size).toBeGreaterThan(0);
    return ended.filter(({ number }) => patient.has(number));
  }

  test.each([1, 2])(
    "calls that can finish in time are answered amid a flood of aborted calls (seed %i)",
    async (seed) => {
      const slowestMs = Math.max(...(await playAborts(seed, 3_600_000)).map(({ tookMs }) => tookMs));
      const ended = await playAborts(seed, Math.ceil(slowestMs) + (usesCpu ? 120 : 20));
      expect(ended.filter(({ error }) => error !== undefined)).toEqual([]);
    },
  );
});

test("load shedding refuses calls at once if they would wait behind a long queue of messages", async () => {
  const flooded: Callee = (server, job) => {
    const { pid } = server.spawn(job);
    for (let sent = 0; sent < 1_000; sent += 1) server.send(pid, -1);
    return (client, number, timeoutMs) => client.call(pid, number, { timeoutMs });
  };
  const { ended, send, shells } = await setUp(flooded, () => 40);
  for (let tick = 0; tick < 45; tick += 1) {
    void send(1, 1_000);
    await shells.run(100);
  }
  expect(ended.at(-1)).toMatchObject({ number: 44, error: { limit: "timeoutMs" } });
});
