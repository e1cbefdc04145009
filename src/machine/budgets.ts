import { ByteBudget } from "../kernel/byte-budget.ts";
import { LogBudgets } from "../replication/log-budgets.ts";

/** Simulations of machines leave these out. */
export interface MemoryLimits {
  readonly logBytes?: number;
  readonly tableBytes?: number;
  readonly inboundBytes?: number;
}

/** The memory that all scopes of a node share. */
export class ScopeBudgets {
  readonly logs: LogBudgets;
  /** For the names and members of all nodes. */
  readonly tables: ByteBudget;
  /** For commands of other nodes that are under way here. */
  readonly served: ByteBudget;

  constructor({ inboundBytes, logBytes, tableBytes }: MemoryLimits = {}) {
    this.logs = new LogBudgets(logBytes);
    this.tables = new ByteBudget("tableBytes", tableBytes ?? Number.POSITIVE_INFINITY);
    this.served = new ByteBudget("inboundBytes", inboundBytes ?? Number.POSITIVE_INFINITY);
  }
}
