import type { NodeCore } from "./core.ts";

const DROPPED = "This node has stopped, and dropped the messages that were still queued.";
const USE_DRAIN = "End it with drain(), and a deadlineMs that covers its backlog.";
const NO_RECEIVER = "They were sent at the end of its drain, or no receiver took them in time.";
const UNCONFIRMED = "This node has stopped before the bus confirmed its last messages, which may be lost.";
const DEADLINE =
  "The drain reached its deadline while the node was still busy. If messages from other nodes keep it busy, set or lower acceptMs in drain(). Otherwise raise deadlineMs.";

/**
 * Logs at most one warning about all that a stopped node has left undone.
 *
 * @param busy the work that the deadline of a drain has cut off; undefined if the node stopped without a drain
 */
export function warnOfStop(
  { counts, logger }: NodeCore,
  isConfirmed: boolean,
  busy: readonly string[] | undefined,
): void {
  const isCutOff = busy !== undefined && busy.length > 0;
  const warn = (details: object, loss: string, advice: string): void => {
    if (isCutOff) logger.warn({ ...details, phase: "finish", busy }, `${loss} ${DEADLINE}`);
    else logger.warn(details, `${loss} ${advice}`);
  };
  const messages = counts.discarded.stopped;
  if (messages > 0)
    warn({ reason: "stopped", messages }, DROPPED, busy === undefined ? USE_DRAIN : NO_RECEIVER);
  else if (!isConfirmed)
    warn({}, UNCONFIRMED, "Await flushed() before stop(), or raise the deadlineMs of drain().");
  else if (isCutOff) logger.warn({ phase: "finish", busy }, DEADLINE);
  // Rate-limited warnings understate a burst, and a stopped node has no `stats()`.
  const totals = Object.entries(counts.discarded).filter(([, count]) => count > 0);
  if (totals.some(([reason]) => reason !== "noReceiver" && reason !== "stopped"))
    logger.info({ discarded: Object.fromEntries(totals) }, "This node discarded messages while it ran.");
}
