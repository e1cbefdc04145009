import { ByteBudget, MemoryLimit } from "../kernel/memory/byte-budget.ts";
import { MemoryGauge, type MemorySource } from "../kernel/memory/memory-gauge.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { InboundBudget } from "../runtime/processes/inbound-budget.ts";
import { WatchBudget } from "../runtime/watches/watch-budget.ts";
import type { Limits, NodeSettings } from "./options.ts";

/** The limits of a node whose defaults apply only when memory is short. */
export interface NodeMemory {
  readonly mailbox: MemoryLimit;
  readonly inbound: InboundBudget;
  /** For other nodes' name operations that run on this node. */
  readonly served: ByteBudget;
  readonly pending: ByteBudget;
  readonly tables: ByteBudget;
  readonly objects: ByteBudget;
  /** Its default does not grow, because sources would fill any amount. */
  readonly streams: ByteBudget;
  readonly watches: WatchBudget;
}

export function makeNodeMemory(
  { givenLimits, limits }: NodeSettings,
  source: MemorySource,
  clock: Clock,
): NodeMemory {
  const gauge = new MemoryGauge(source);
  const gaugeOf = (limit: keyof Limits): MemoryGauge | undefined =>
    givenLimits.has(limit) ? undefined : gauge;
  const budget = (limit: keyof Limits & `${string}Bytes`): ByteBudget =>
    new ByteBudget(limit, limits[limit], gaugeOf(limit));
  return {
    mailbox: new MemoryLimit("mailboxBytes", limits.mailboxBytes, gaugeOf("mailboxBytes")),
    inbound: new InboundBudget("inboundBytes", limits.inboundBytes, gaugeOf("inboundBytes")),
    served: budget("inboundBytes"),
    pending: budget("pendingBytes"),
    tables: budget("tableBytes"),
    objects: budget("objectBytes"),
    streams: new ByteBudget("streamBytes", limits.streamBytes),
    watches: new WatchBudget(limits.watchBytes, clock, gaugeOf("watchBytes")),
  };
}
