import { AsyncLocalStorage } from "node:async_hooks";
import { afterEach, beforeEach, expect, onTestFinished, test, vi } from "vitest";
import { z } from "zod";
import { realClock } from "../../../../../src/kernel/time/real-clock.ts";
import { type Served, serveWithoutSockets } from "../../../../support/channels/channels-connection.ts";
import { Shells } from "../../../../support/clusters/shells.ts";

let shells: Shells;
let served: Served;
let nowMs: number;

beforeEach(async () => {
  shells = new Shells("delayed-events");
  served = serveWithoutSockets(await shells.start("a"), { limits: { eventsPerSecond: 100_000 } });
  nowMs = 1_000;
  vi.spyOn(realClock as Required<typeof realClock>, "monotonicMs").mockImplementation(() => nowMs);
  vi.spyOn(realClock, "endOfTurn").mockImplementation(() => {});
  served.app.channel("work", {
    join: () => true,
    accepts: { work: z.object({ ms: z.number() }) },
    on: {
      work({ ms }) {
        nowMs += ms;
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
  return { connection, send };
}

/** Two users each send an event that waits for the next turn. Its handler notes the async context, and leaves its own behind. */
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
  for (const { send } of users) {
    send("1", "2", "work", "work", { ms: 2 });
    send("3", "4", "note", "note", {});
  }
  expect(seen).toEqual([]);
  return { seen, users };
}

test("delayed event handlers that run during a server drain do not share async context", async () => {
  const { seen, users } = await waitInContexts();
  for (const { connection } of users) connection.drain(1_000);
  expect(seen).toEqual([undefined, undefined]);
});
