import { ByteBudget } from "../kernel/memory/byte-budget.ts";
import { EvictingBudget } from "../kernel/memory/evicting-budget.ts";
import { LOG_BYTES } from "./limits.ts";

/** Memory budgets for logs, shared by all scopes of a node. */
export class LogBudgets {
  /** Budget for this node's own retained operations. */
  readonly tails: EvictingBudget;
  /** Budget for other nodes' operations that are buffered behind a gap. */
  readonly held: ByteBudget;

  constructor(logBytes = LOG_BYTES) {
    this.tails = new EvictingBudget("logBytes", logBytes);
    this.held = new ByteBudget("logBytes", logBytes);
  }
}
