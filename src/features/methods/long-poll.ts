import type { PendingCall } from "../../runtime/calls/pending-calls.ts";
import { Deadline, type Deadlines } from "../../runtime/scheduling/deadlines.ts";

/** Awaits a call that the callee holds until it has news. Time that `simulate` skips does not count towards its timeout. */
export function longPoll(deadlines: Deadlines, call: PendingCall): Promise<unknown> {
  if (deadlines.background === deadlines) return call.promise;
  const timeout = new Deadline(deadlines.background, () => call.expire());
  deadlines.remove(call);
  timeout.set(call.timeoutMs);
  return call.promise.finally(() => timeout.cancel());
}
