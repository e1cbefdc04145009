import { AsyncLocalStorage } from "node:async_hooks";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { realClock } from "../../../../src/kernel/real-clock.ts";
import { type Served, serveWithoutSockets } from "../../../support/channels-connection.ts";
import { Shells } from "../../../support/shells.ts";

const EVENT_MS = 0.1;

let shells: Shells;
let served: Served;
let nowMs: number;
let due: (() => void)[];
/** The users whose events have started, in order. */
let started: string[];

beforeEach(async () => {
  shells = new Shells("slow-lane");
  served = serveWithoutSockets(await shells.start("a"), { limits: { eventsPerSecond: 100_000 } });
  [nowMs, due, started] = [1_000, [], []];
  vi.spyOn(realClock as Required<typeof realClock>, "monotonicMs").mockImplementation(() => nowMs);
  vi.spyOn(realClock, "endOfTurn").mockImplementation((run) => void due.push(run));
  served.app.channel("work", {
    join: () => true,
    accepts: { work: z.object({ ms: z.number() }) },
    on: {
      work({ ms }, { user }) {
        nowMs += ms;
        started.push(user.id);
      },
    },
  });
});

afterEach(() => {
  vi.restoreAllMocks();
});

async function join(id: string) {
  const { connection, send } = served.connect({ id });
  send("1", "1", "work", "phx_join", {});
  await shells.run(200);
  const work = (times = 1, ms = EVENT_MS): void => {
    for (let sent = 0; sent < times; sent += 1) send("1", "2", "work", "work", { ms });
  };
  return { connection, send, work };
}

/** Returns the events that have started since the last turn ended. */
function endTurn(): string[] {
  for (const run of due.splice(0)) run();
  return started.splice(0);
}

/** Runs the events that wait, and moves on to the next window. */
function endWindow(): void {
  while (due.length > 0) endTurn();
  started = [];
  nowMs += 500;
}

async function heavyAndLight() {
  const [heavy, light] = [await join("heavy"), await join("light")];
  heavy.work(60);
  light.work();
  endWindow();
  return { heavy, light };
}

test("all connections of a CPU-heavy user share one time budget per event loop turn", async () => {
  await heavyAndLight();
  for (let count = 0; count < 5; count += 1) {
    const { send } = served.connect({ id: "heavy" });
    send("1", "1", "work", "phx_join", {});
    send("1", "2", "work", "work", { ms: EVENT_MS });
  }
  expect([started.length, ...[1, 2, 3].map(() => endTurn().length)]).toEqual([0, 2, 2, 1]);
});

test("an event from a user with little CPU use runs at once, ahead of a CPU-heavy user's events", async () => {
  const { heavy, light } = await heavyAndLight();
  heavy.work(4);
  light.work();
  expect([endTurn(), endTurn()]).toEqual([["light"], ["heavy", "heavy"]]);
});

test("a CPU-heavy user's events still run while other users keep sending events", async () => {
  const { heavy, light } = await heavyAndLight();
  heavy.work(2);
  const turns = [1, 2].map(() => {
    light.work();
    return endTurn();
  });
  expect(turns).toEqual([["light"], ["light", "heavy", "heavy"]]);
});

test("a CPU-heavy user's events are not delayed when no other user is active", async () => {
  const heavy = await join("heavy");
  heavy.work(60);
  endWindow();
  heavy.work(4);
  expect(started).toHaveLength(4);
});

test("one slow event does not lower the priority of a user's later events", async () => {
  const [unlucky, light] = [await join("unlucky"), await join("light")];
  unlucky.work(1, 50);
  light.work();
  endWindow();
  unlucky.work();
  expect(started).toEqual(["unlucky"]);
});

test("a CPU-heavy user's events regain normal priority after a quiet period", async () => {
  const { heavy, light } = await heavyAndLight();
  light.work();
  endWindow();
  heavy.work();
  expect(started).toEqual(["heavy"]);
});

test("the server works faster through a CPU-heavy user's delayed events once they have waited 50 ms", async () => {
  const { heavy } = await heavyAndLight();
  heavy.work(100);
  expect(endTurn()).toHaveLength(2);
  nowMs += 50;
  expect(endTurn().length).toBeGreaterThanOrEqual(10);
});

test("a CPU-heavy user's delayed events still run when that user's connection closes", async () => {
  const { heavy } = await heavyAndLight();
  heavy.work(4);
  expect(started).toEqual([]);
  heavy.connection.closed();
  expect(started).toHaveLength(4);
});

/** Two heavy users each send an event that waits in the lane. Its handler notes the async context, and leaves its own behind. */
async function waitInContexts() {
  const storage = new AsyncLocalStorage<string>();
  onTestFinished(() => storage.disable());
  const seen: unknown[] = [];
  served.app.channel("note", {
    join: () => true,
    accepts: { note: z.object({}) },
    on: {
      note(_input, { user }) {
        seen.push(storage.getStore());
        storage.enterWith(`left by ${user.id}`);
      },
    },
  });
  const users = [await join("ann"), await join("bob")];
  for (const { send } of users) send("3", "3", "note", "phx_join", {});
  await shells.run(200);
  for (const { work } of users) work(60);
  await heavyAndLight();
  for (const { connection, send } of users)
    storage.run(connection.userId, () => send("3", "4", "note", "note", {}));
  expect(seen).toEqual([]);
  return { seen, users };
}

test("delayed event handlers each run in the async context of their own connection", async () => {
  const { seen } = await waitInContexts();
  endWindow();
  expect(seen).toEqual(["ann", "bob"]);
});

test("delayed event handlers that run during a server drain do not share async context", async () => {
  const { seen, users } = await waitInContexts();
  for (const { connection } of users) connection.drain(1_000);
  expect(seen).toEqual([undefined, undefined]);
});
