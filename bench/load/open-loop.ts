import { setTimeout as sleep } from "node:timers/promises";
import { processorMs } from "../measuring/event-loop.ts";

const TICK_MS = 2;
/**
 * The most processor time that one tick may spend on starting operations. Within these bounds, it is as long as
 * the rest of the process has run since the last tick. A busy process has few ticks, and would otherwise offer only a fraction of the rate.
 */
const BUSY_MS = { min: 25, max: 400 } as const;
/** How often the processor time is read. Reading it is a system call, which costs as much as dozens of refused operations. */
const CHECK_MS = 5;
/** Operations that are later than this are skipped, and not made up for in one burst. */
const BACKLOG_MS = 2_000;

/**
 * Starts operations at a fixed rate, whether or not earlier ones have finished, as independent users do. It keeps nothing of
 * them, and yields to the event loop when it falls behind.
 *
 * @returns how many it has started: fewer than the rate asks for if this process is too slow
 */
export async function runOpenLoop(perSecond: number, durationMs: number, start: () => void): Promise<number> {
  const beganMs = performance.now();
  const dueAt = (ms: number): number => Math.floor(((ms - beganMs) * perSecond) / 1_000);
  let [next, started] = [0, 0];
  let pausedAtMs = processorMs();
  for (let nowMs = beganMs; nowMs < beganMs + durationMs; nowMs = performance.now()) {
    next = Math.max(next, dueAt(nowMs - BACKLOG_MS));
    const busyUntilMs =
      processorMs() + Math.min(BUSY_MS.max, Math.max(BUSY_MS.min, processorMs() - pausedAtMs));
    let checkAtMs = nowMs + CHECK_MS;
    for (const due = dueAt(nowMs); next <= due; next += 1) {
      if (performance.now() > checkAtMs) {
        if (processorMs() > busyUntilMs) break;
        checkAtMs = performance.now() + CHECK_MS;
      }
      start();
      started += 1;
    }
    pausedAtMs = processorMs();
    await sleep(TICK_MS);
  }
  return started;
}

/** Keeps `lanes` operations under way for a time. @returns how many have finished per second */
export async function measureCapacity(
  lanes: number,
  durationMs: number,
  operation: () => Promise<unknown>,
): Promise<number> {
  const beganMs = performance.now();
  let finished = 0;
  const lane = async (): Promise<void> => {
    while (performance.now() < beganMs + durationMs) {
      await operation();
      finished += 1;
    }
  };
  await Promise.all(Array.from({ length: lanes }, lane));
  return (finished * 1_000) / (performance.now() - beganMs);
}
