import type { NodeCore } from "./core.ts";

const DROPPED = "This node has stopped, and dropped the messages that were still queued.";
const UNCONFIRMED = "This node has stopped before the bus confirmed its last messages, which may be lost.";
const DEADLINE =
  "The drain reached its deadline while the node was still busy. If messages from other nodes keep it busy, set or lower acceptMs in drain(). Otherwise raise deadlineMs.";

/**
 * Logs at most one warning about all that a stopped node has left undone.
 *
 * @param busy the work that the deadline of a drain has cut off
 */
export function warnOfStop(
  { counts, logger }: NodeCore,
  isConfirmed: boolean,
  busy: readonly string[],
): void {
  const warn = (details: object, loss: string, advice: string): void => {
    if (busy.length > 0) logger.warn({ ...details, busy }, `${loss} ${DEADLINE}`);
    else logger.warn(details, `${loss} ${advice}`);
  };
  const messages = counts.discarded.stopped;
  if (messages > 0)
    warn(
      { reason: "stopped", messages },
      DROPPED,
      "End it with drain(), and a deadlineMs that covers its backlog.",
    );
  else if (!isConfirmed)
    warn({}, UNCONFIRMED, "Await flushed() before stop(), or raise the deadlineMs of drain().");
  else if (busy.length > 0) logger.warn({ busy }, DEADLINE);
}
