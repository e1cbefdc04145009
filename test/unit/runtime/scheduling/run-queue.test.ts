import { describe, expect, test } from "vitest";
import type { Clock } from "../../../../src/kernel/time/clock.ts";
import { type Runnable, RunQueue, type TimeBudget } from "../../../../src/runtime/scheduling/run-queue.ts";

/** A fake clock that advances as handlers do simulated work. */
class WorkClock implements Clock {
  ms = 0;
  looks = 0;

  now() {
    this.looks += 1;
    return { monotonicMs: this.ms, wallMs: this.ms };
  }

  after(): never {
    throw new Error("a run sets no timer");
  }

  endOfTurn(): never {
    throw new Error("a run does not end a turn");
  }
}

/** A process with a full mailbox, whose messages each take a given time to handle. */
class Worker implements Runnable {
  queued = false;
  handled = 0;
  readonly #clock: WorkClock;
  readonly #msPerMessage: (message: number) => number;
  readonly #messages: number;

  constructor(clock: WorkClock, messages: number, msPerMessage: (message: number) => number) {
    this.#clock = clock;
    this.#messages = messages;
    this.#msPerMessage = msPerMessage;
  }

  runSome(budget: TimeBudget): boolean {
    for (let run = 0; run < 64 && this.handled < this.#messages; run += 1) {
      if (!budget.take()) break;
      this.#clock.ms += this.#msPerMessage(this.handled);
      this.handled += 1;
    }
    return this.handled < this.#messages;
  }
}

describe("event-loop fairness", () => {
  /** Runs until all mailboxes are empty, and returns how long each event-loop turn took. */
  function runAll(...loads: readonly [messages: number, msPerMessage: (message: number) => number][]) {
    const clock = new WorkClock();
    const queue = new RunQueue(clock, () => {});
    const workers = loads.map(([messages, ms]) => new Worker(clock, messages, ms));
    for (const worker of workers) queue.add(worker);
    const took: number[] = [];
    while (workers.some(({ queued }) => queued)) {
      const beganAtMs = clock.ms;
      queue.endTurn();
      queue.renew();
      took.push(clock.ms - beganAtMs);
    }
    loads.forEach(([messages], index) => {
      expect(workers[index]?.handled).toBe(messages);
    });
    return { took, looks: clock.looks };
  }

  test("the scheduler yields to the event loop after every very slow message handler", () => {
    expect(runAll([5, () => 200]).took).toEqual([200, 200, 200, 200, 200]);
  });

  test.each([1, 3, 15])(
    "the scheduler yields soon after its time slice is used up (handlers take %i ms each)",
    (ms) => {
      for (const took of runAll([200, () => ms]).took) expect(took).toBeLessThan(20 + 2 * ms);
    },
  );

  test.each([500, 501, 502, 503, 640])(
    "the scheduler yields after at most two slow messages, even if %i fast ones came first",
    (fast) => {
      const mixed = runAll([1_000, (message) => (message < fast ? 0.001 : 200)]);
      const apart = runAll([fast, () => 0.001], [100, () => 200]);
      expect(Math.max(...mixed.took, ...apart.took)).toBeLessThan(3 * 200);
    },
  );

  test("the scheduler reads the clock only after every second message when handlers are fast", () => {
    const { looks, took } = runAll([10_000, () => 0.001]);
    expect(looks).toBeLessThan(10_000 / 2 + 10);
    expect(took.length).toBe(1);
  });

  test("the scheduler yields between slow message handlers even if the messages arrive one by one", () => {
    const clock = new WorkClock();
    const queue = new RunQueue(clock, () => {});
    const workers = Array.from({ length: 60 }, () => new Worker(clock, 1, () => 200));
    for (const worker of workers) {
      queue.add(worker);
      queue.run();
    }
    for (let turn = 1; turn <= 60; turn += 1) {
      queue.endTurn();
      queue.renew();
      expect(workers.filter(({ handled }) => handled === 1).length).toBe(turn);
    }
  });

  test.each([
    [0.1, 500],
    [50, 150],
  ])(
    "the scheduler runs a backlog of %d ms handlers for %d ms before yielding to the event loop",
    (ms, turnMs) => {
      const clock = new WorkClock();
      const queue = new RunQueue(clock, () => {});
      queue.add(new Worker(clock, 10_000, () => ms));
      queue.extendBudget();
      queue.run();
      expect(clock.ms).toBeCloseTo(turnMs, 0);
    },
  );

  test("work that a callback does after an await counts against the scheduler's time slice", async () => {
    const clock = new WorkClock();
    const queue = new RunQueue(clock, () => {});
    for (let count = 0; count < 100; count += 1)
      queue.addOnce(() => {
        void Promise.resolve().then(() => (clock.ms += 10));
        queue.startedAsync();
      });
    queue.run();
    await new Promise((resolve) => setImmediate(resolve));
    expect(clock.ms).toBe(80);
  });

  test("the scheduler splits its time evenly between queued callbacks and process messages", () => {
    const clock = new WorkClock();
    const queue = new RunQueue(clock, () => {});
    const worker = new Worker(clock, 1_000, () => 5);
    queue.add(worker);
    for (let count = 0; count < 100; count += 1) queue.runTask(() => (clock.ms += 50));
    while (clock.ms < 4_000) {
      queue.endTurn();
      queue.renew();
    }
    expect((worker.handled * 5) / clock.ms).toBeCloseTo(0.5, 1);
  });

  test("callbacks that do not fit in the scheduler's time slice run later, in order", () => {
    const clock = new WorkClock();
    const queue = new RunQueue(clock, () => {});
    const ran: number[] = [];
    const add = (task: number) =>
      queue.runTask(() => {
        clock.ms += 15;
        ran.push(task);
      });
    for (const task of [0, 1, 2, 3, 4]) add(task);
    expect(ran).toEqual([0, 1]);
    queue.renew();
    add(5);
    queue.endTurn();
    expect(ran).toEqual([0, 1, 2, 3]);
  });
});

test.each([
  { handlerMs: 0, handled: 10 },
  { handlerMs: 8, handled: 3 },
])(
  "socket reads do not use up the time budget, but handlers of $handlerMs ms count",
  async ({ handled, handlerMs }) => {
    const clock = new WorkClock();
    const queue = new RunQueue(clock, () => undefined);
    const workers = Array.from({ length: 10 }, () => new Worker(clock, 1, () => handlerMs));
    for (const worker of workers) {
      queue.runAfterRead();
      clock.ms += 15;
      queue.add(worker);
      await Promise.resolve();
    }
    expect(workers.filter((worker) => worker.handled === 1)).toHaveLength(handled);
  },
);

test("handlers that run in the middle of a socket read count against the time budget", async () => {
  const clock = new WorkClock();
  const queue = new RunQueue(clock, () => undefined);
  const worker = new Worker(clock, 10, () => 8);
  queue.runAfterRead();
  queue.add(worker);
  queue.run();
  await Promise.resolve();
  expect(worker.handled).toBe(3);
});

test("after a long job, the next one waits for the end of its turn, so that all sockets are read first", () => {
  const clock = new WorkClock();
  const queue = new RunQueue(clock, () => undefined);
  const worker = new Worker(clock, 3, () => 1_000);
  queue.add(worker);
  queue.endTurn();
  queue.renew();
  queue.run();
  expect(worker.handled).toBe(1);
  queue.endTurn();
  expect(worker.handled).toBe(2);
});
