import { afterEach, expect, test, vi } from "vitest";
import type { Clock } from "../../../src/kernel/clock.ts";

afterEach(() => {
  vi.unstubAllGlobals();
  vi.useRealTimers();
  vi.resetModules();
});

/** As a test does it that loads the package itself, or a test runner that puts its timers there before everything else. */
test.each([
  ["the global timers are", fakeGlobals],
  ["those of Node's modules are too", () => vi.useFakeTimers({ now: 5 })],
])("a clock that is loaded where %s fake has the real ones", async (_which, fake) => {
  vi.resetModules();
  fake();
  const { realClock } = await import("../../../src/kernel/real-clock.ts");
  await keepsTime(realClock);
  vi.useRealTimers();
  vi.unstubAllGlobals();
  await keepsTime(realClock);
});

function fakeGlobals(): void {
  // First: what vitest knows of timers, for all files of this OS process, it learns from those that it finds now.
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
