import type { BridgeParts } from "./subscriber.ts";

const WINDOW_MS = 60_000;

/** Returns a function that logs a feed's drops: each reason once per window, and the total when the window or the feed ends. */
export function dropLog(
  { clock, logger }: Pick<BridgeParts, "clock" | "logger">,
  feed: string,
  closed: AbortSignal,
): (reason: string, details: object) => void {
  const reasons = new Set<string>();
  let dropped = 0;
  let logged = 0;
  let cancelTimer: (() => void) | undefined;
  const warn = (message: string, details?: object): void => {
    logged = dropped;
    logger.warn({ feed, dropped, ...details }, message);
  };
  const endWindow = (): void => {
    cancelTimer?.();
    reasons.clear();
    if (dropped > logged) warn("A feed has dropped more messages since its last warning.");
  };
  closed.addEventListener("abort", endWindow);
  return (reason, details) => {
    dropped += 1;
    if (reasons.size === 0) cancelTimer = clock.after(WINDOW_MS, endWindow);
    if (!reasons.has(reason)) warn(`A feed has dropped a message, because ${reason}.`, details);
    reasons.add(reason);
  };
}
