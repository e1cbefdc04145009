import { ByteBudget } from "../kernel/memory/byte-budget.ts";
import type { Gauges } from "../kernel/telemetry/gauges.ts";
import { LogBudgets } from "../replication/log-budgets.ts";

/** Memory limits. Optional, because machine-level simulations omit them. */
export interface MemoryLimits {
  readonly logBytes?: number;
  readonly tables?: ByteBudget;
  readonly served?: ByteBudget;
}

/** Memory budgets shared by all scopes of a node. */
export class ScopeBudgets {
  readonly logs: LogBudgets;
  /** Budget for the names and group members of all nodes. */
  readonly tables: ByteBudget;
  /** Budget for other nodes' commands that are running on this node. */
  readonly served: ByteBudget;

  constructor({ logBytes, served, tables }: MemoryLimits = {}) {
    this.logs = new LogBudgets(logBytes);
    this.tables = tables ?? new ByteBudget("tableBytes", Number.POSITIVE_INFINITY);
    this.served = served ?? new ByteBudget("inboundBytes", Number.POSITIVE_INFINITY);
  }

  readGauges(gauges: Gauges): void {
    const { logs, served, tables } = this;
    gauges.counts({
      tableBytes: tables.used,
      logBytes: logs.tails.used,
      gapBytes: logs.held.used,
      servedBytes: served.used,
    });
  }
}
