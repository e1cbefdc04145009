import { setTimeout as sleep } from "node:timers/promises";
import { processorMs } from "./event-loop.ts";

const TICK_MS = 2;
/** The most processor time that one tick may spend on starting operations. It is checked once per batch. */
const BUSY_MS = 25;
const BATCH = 16;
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
  for (let nowMs = beganMs; nowMs < beganMs + durationMs; nowMs = performance.now()) {
    next = Math.max(next, dueAt(nowMs - BACKLOG_MS));
    const busyUntilMs = processorMs() + BUSY_MS;
    for (const due = dueAt(nowMs); next <= due; next += 1) {
      if (started % BATCH === 0 && processorMs() > busyUntilMs) break;
      start();
      started += 1;
    }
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
