import { readdirSync, readFileSync } from "node:fs";

const EVERY_MS = 1;

export interface LoopWatch {
  /** Ends it. The longest time that something kept the event loop, in milliseconds. */
  stop(): number;
}

/**
 * Looks every millisecond. Only time in which this process used a processor counts: on a busy machine it often has to wait for
 * one, which is not its own doing.
 */
export function watchLoop(): LoopWatch {
  let longestMs = 0;
  let atMs = wallMs();
  let usedMs = processorMs();
  const look = (): void => {
    const [nowMs, nowUsedMs] = [wallMs(), processorMs()];
    longestMs = Math.max(longestMs, Math.min(nowMs - atMs, nowUsedMs - usedMs));
    [atMs, usedMs] = [nowMs, nowUsedMs];
  };
  const timer = setInterval(look, EVERY_MS);
  return {
    stop() {
      look();
      clearInterval(timer);
      return longestMs;
    },
  };
}

function wallMs(): number {
  return Number(process.hrtime.bigint()) / 1e6;
}

export function processorMs(): number {
  const { user, system } = process.cpuUsage();
  return (user + system) / 1_000;
}

/** Of the living threads of other processes. Only Linux tells it, and elsewhere it is 0. */
export function processorMsOf(pids: readonly number[]): number {
  if (process.platform !== "linux") return 0;
  let nanoseconds = 0;
  for (const pid of pids)
    for (const thread of readdirSync(`/proc/${pid}/task`))
      nanoseconds += Number.parseInt(readFileSync(`/proc/${pid}/task/${thread}/schedstat`, "utf8"), 10);
  return nanoseconds / 1e6;
}
