import { ByteBudget, MemoryLimit } from "../kernel/memory/byte-budget.ts";
import { MemoryGauge, type MemorySource } from "../kernel/memory/memory-gauge.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { InboundBudget } from "../runtime/processes/inbound-budget.ts";
import { WatchBudget } from "../runtime/watches/watch-budget.ts";
import type { Limits, NodeSettings } from "./options.ts";

/** The limits of a node whose defaults apply only when memory is short. */
export type NodeMemory = Readonly<ReturnType<typeof makeNodeMemory>>;

export function makeNodeMemory({ givenLimits, limits }: NodeSettings, source: MemorySource, clock: Clock) {
  const gauge = new MemoryGauge(source);
  const gaugeOf = (limit: keyof Limits): MemoryGauge | undefined =>
    givenLimits.has(limit) ? undefined : gauge;
  const budget = (limit: keyof Limits & `${string}Bytes`): ByteBudget =>
    new ByteBudget(limit, limits[limit], gaugeOf(limit));
  return {
    mailbox: new MemoryLimit("mailboxBytes", limits.mailboxBytes, gaugeOf("mailboxBytes")),
    inbound: new InboundBudget("inboundBytes", limits.inboundBytes, gaugeOf("inboundBytes")),
    /** For other nodes' name operations that run on this node. */
    served: budget("inboundBytes"),
    pending: budget("pendingBytes"),
    tables: budget("tableBytes"),
    objects: budget("objectBytes"),
    /** Its default does not grow, because sources would fill any amount. */
    streams: new ByteBudget("streamBytes", limits.streamBytes),
    watches: new WatchBudget(limits.watchBytes, clock, gaugeOf("watchBytes")),
  };
}
