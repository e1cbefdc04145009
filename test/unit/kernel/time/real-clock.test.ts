import { afterEach, expect, test, vi } from "vitest";
import { type Clock, MAX_TIMER_MS } from "../../../../src/kernel/time/clock.ts";

afterEach(() => {
  vi.doUnmock("node:timers");
  vi.unstubAllGlobals();
  vi.useRealTimers();
  vi.resetModules();
});

/** A user's test, or its test runner, may install fake timers before the package is loaded. */
test.each([
  ["the global timers are", fakeGlobals],
  ["the global timers and node:timers are", () => vi.useFakeTimers({ now: 5 })],
])("realClock uses real timers even if loaded under fake timers (%s faked)", async (_which, fake) => {
  vi.resetModules();
  fake();
  const { realClock } = await import("../../../../src/kernel/time/real-clock.ts");
  await keepsTime(realClock);
  vi.useRealTimers();
  vi.unstubAllGlobals();
  await keepsTime(realClock);
});

test("a very long timer runs in steps, and can be cancelled in a later one", async () => {
  const setTimeout = vi.fn((_run: () => void, delayMs: number) => ({ delayMs, unref() {} }));
  const clearTimeout = vi.fn();
  vi.resetModules();
  vi.doMock("node:timers", () => ({ clearTimeout, setImmediate, setTimeout }));
  const { realClock } = await import("../../../../src/kernel/time/real-clock.ts");
  const cancel = realClock.after(MAX_TIMER_MS + 5, () => expect.unreachable());
  setTimeout.mock.calls[0]?.[0]();
  cancel();
  expect(setTimeout.mock.calls.map(([, delayMs]) => delayMs)).toEqual([MAX_TIMER_MS, 5]);
  expect(clearTimeout.mock.calls).toMatchObject([[{ delayMs: 5 }]]);
});

function fakeGlobals(): void {
  // Must come first: vitest saves the timers it finds now as the real ones, for all test files in this OS process.
  vi.setSystemTime(5);
  const neverRun = () => undefined;
  for (const name of ["setTimeout", "clearTimeout", "setImmediate"]) vi.stubGlobal(name, neverRun);
  vi.stubGlobal("performance", { now: () => 0 });
}

async function keepsTime(clock: Clock): Promise<void> {
  const before = clock.now();
  await new Promise<void>((resolve) => clock.endOfTurn(resolve));
  await new Promise<void>((resolve) => void clock.after(1, resolve));
  expect(clock.now().monotonicMs).toBeGreaterThan(before.monotonicMs);
  expect(before.wallMs).toBeGreaterThan(Date.UTC(2020, 0));
}
