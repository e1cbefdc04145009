import { expect, test } from "vitest";
import {
  type Attempt,
  ConnectionClosed,
  firstSuccessful,
} from "../../../src/clients/nats/first-successful.ts";
import { pause } from "../../../src/kernel/time/clock.ts";
import { VirtualClock } from "../../../src/testing/virtual-clock.ts";

interface Server {
  readonly greetingMs: number;
  readonly loginMs?: number;
  /** Thrown instead of the greeting. */
  readonly error?: Error;
}

/** Dials one address, behind which every attempt finds the same server. */
async function dial({ error, greetingMs, loginMs = 0 }: Server, options = {}) {
  const clock = new VirtualClock();
  const seen = { attempts: 0, logins: 0, outcome: "pending", afterMs: 0 };
  const attempt = async (_address: string, { onGreeted, signal }: Attempt): Promise<string> => {
    seen.attempts += 1;
    if (greetingMs > 0) await pause(clock, greetingMs, signal);
    if (error !== undefined) throw error;
    onGreeted("server");
    seen.logins += 1;
    await pause(clock, loginMs, signal);
    return "connected";
  };
  void firstSuccessful(["a"], attempt, () => undefined, {
    clock,
    repeat: ["a"],
    timeoutMs: 3_000,
    ...options,
  })
    .catch(() => "failed")
    .then((outcome) => Object.assign(seen, { outcome }));
  for (; seen.afterMs < 20_000; seen.afterMs += 50) {
    await new Promise((resolve) => setImmediate(resolve));
    if (seen.outcome !== "pending") break;
    clock.advanceBy(50);
  }
  expect(clock.pending).toBe(0);
  return seen;
}

test("a silent NATS address is dialed ten times, and fails at the first timeout", async () => {
  const seen = await dial({ greetingMs: 3_000, error: new Error("no answer") });
  expect(seen).toMatchObject({ attempts: 10, outcome: "failed", afterMs: 3_000 });
});

test("a NATS address that closes connections fails at once, and is dialed once if the caller retries", async () => {
  const server = { greetingMs: 0, error: new ConnectionClosed() };
  expect(await dial(server)).toMatchObject({ attempts: 10, outcome: "failed", afterMs: 0 });
  expect(await dial(server, { willRetry: true })).toMatchObject({ attempts: 1, outcome: "failed" });
});

test("a reconnect dials a silent address seven times within the default disconnectGraceMs", async () => {
  expect(await dial({ greetingMs: 700 })).toMatchObject({ attempts: 3 });
  expect(await dial({ greetingMs: 700 }, { isUrgent: true })).toMatchObject({ attempts: 7, logins: 1 });
});

test("a NATS address that rejects the client is not dialed again", async () => {
  expect(await dial({ greetingMs: 0, error: new Error("rejected") })).toMatchObject({ attempts: 1 });
});

test.each([
  { greetingMs: 2_500, loginMs: 2_500 },
  { greetingMs: 0, loginMs: 2_900 },
])("a slow NATS server gets one login, without delay: %j", async (server) => {
  const afterMs = server.greetingMs + server.loginMs;
  expect(await dial(server)).toMatchObject({ logins: 1, outcome: "connected", afterMs });
});
