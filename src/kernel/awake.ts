import type { Cancel, Clock } from "./clock.ts";

/** Number of equal steps that the delay is split into. */
const LOOKS = 10;

/**
 * Like `clock.after`, for timeouts on a reply from a peer: an event loop stall of any length counts as at most one step of the
 * delay. Timers run before sockets are read, so after a stall a plain timer would fire although the reply has already arrived.
 */
export function afterAwake(clock: Clock, delayMs: number, run: () => void): Cancel {
  let left = LOOKS;
  let cancel: Cancel = () => undefined;
  const look = (): void => {
    if (left === 0) {
      run();
      return;
    }
    left -= 1;
    cancel = clock.after(delayMs / LOOKS, look);
  };
  look();
  return () => cancel();
}
