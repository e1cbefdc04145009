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
