import { ByteBudget } from "../kernel/byte-budget.ts";
import { LogBudgets } from "../replication/log-budgets.ts";

/** Memory limits in bytes. Optional, because machine-level simulations omit them. */
export interface MemoryLimits {
  readonly logBytes?: number;
  readonly tableBytes?: number;
  readonly inboundBytes?: number;
}

/** Memory budgets shared by all scopes of a node. */
export class ScopeBudgets {
  readonly logs: LogBudgets;
  /** Budget for the names and group members of all nodes. */
  readonly tables: ByteBudget;
  /** Budget for other nodes' commands that are running on this node. */
  readonly served: ByteBudget;

  constructor({ inboundBytes, logBytes, tableBytes }: MemoryLimits = {}) {
    this.logs = new LogBudgets(logBytes);
    this.tables = new ByteBudget("tableBytes", tableBytes ?? Number.POSITIVE_INFINITY);
    this.served = new ByteBudget("inboundBytes", inboundBytes ?? Number.POSITIVE_INFINITY);
  }
}
