import { ByteBudget } from "../kernel/byte-budget.ts";
import { EvictingBudget } from "../kernel/evicting-budget.ts";
import { LOG_BYTES } from "./limits.ts";

/** The memory for logs, shared by all scopes of a node. */
export class LogBudgets {
  /** For this node's own latest operations. */
  readonly tails: EvictingBudget;
  /** For operations of other nodes that wait behind a gap. */
  readonly held: ByteBudget;

  constructor(logBytes = LOG_BYTES) {
    this.tails = new EvictingBudget("logBytes", logBytes);
    this.held = new ByteBudget("logBytes", logBytes);
  }
}
