import type { BusConnection } from "../../bus/port.ts";
import { LAG_REPORT_TTL_MS } from "../../monitor/limits.ts";
import { Deadline } from "../../runtime/scheduling/deadlines.ts";
import type { NodeCore } from "../core.ts";

/**
 * Pings the node's own bus server when a peer is suspected. If the server or the path to it has stalled, all peers are silent
 * although the connection is open. They then get as much time as in an outage of the bus. If another server answers, the
 * node changes to it before its peers declare it down.
 */
export class ServerCheck {
  readonly #connection: BusConnection;
  readonly #overdueAfterMs: number;
  readonly #overdue: Deadline;

  constructor({ connection, deadlines, failureDetection, machineDriver }: NodeCore) {
    const { busGraceMs, deadAfterMs, heartbeatMs, suspectAfterMs } = failureDetection;
    this.#connection = connection;
    this.#overdueAfterMs = (deadAfterMs - suspectAfterMs) / 2;
    // One heartbeat interval may have passed before the stall, and one passes after it if heartbeats were lost.
    const lagMs = busGraceMs + 2 * heartbeatMs - deadAfterMs;
    this.#overdue = new Deadline(deadlines, () => {
      this.#overdue.set(LAG_REPORT_TTL_MS / 4);
      if (lagMs > 0) machineDriver.feed({ kind: "busLagging", lagMs });
    });
  }

  /** Does nothing if a ping is already under way. */
  begin(): void {
    if (this.#overdue.isSet) return;
    this.#overdue.set(this.#overdueAfterMs);
    this.#connection.failOverIfSilent?.(this.#overdueAfterMs);
    const end = (): void => this.#overdue.cancel();
    this.#connection.flush().then(end, end);
  }
}
