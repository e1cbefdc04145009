import { ByteBudget, MemoryLimit } from "../kernel/memory/byte-budget.ts";
import { MemoryGauge, type MemorySource } from "../kernel/memory/memory-gauge.ts";
import { QueueBudget } from "../kernel/memory/queue-budget.ts";
import type { Clock } from "../kernel/time/clock.ts";
import { InboundBudget } from "../runtime/processes/inbound-budget.ts";
import { WatchBudget } from "../runtime/watches/watch-budget.ts";
import type { Limits, NodeSettings } from "./options.ts";

/** The limits of a node whose defaults follow the free memory. */
export type NodeMemory = Readonly<ReturnType<typeof makeNodeMemory>>;

export function makeNodeMemory({ givenLimits, limits }: NodeSettings, source: MemorySource, clock: Clock) {
  const gauge = new MemoryGauge(source);
  const gaugeOf = (limit: keyof Limits): MemoryGauge | undefined =>
    givenLimits.has(limit) ? undefined : gauge;
  const table = (limit: keyof Limits & `${string}Bytes`): ByteBudget =>
    new ByteBudget(limit, limits[limit], gaugeOf(limit));
  const queue = (limit: keyof Limits & `${string}Bytes`): QueueBudget =>
    new QueueBudget(limit, limits[limit], gaugeOf(limit));
  // Returned sends have been in mailboxes, which may hold more than the outbox.
  const returnLimit = limits.inboundBytes > limits.outboundBytes ? "inboundBytes" : "outboundBytes";
  return {
    mailbox: new MemoryLimit("mailboxBytes", limits.mailboxBytes, gaugeOf("mailboxBytes")),
    inbound: new InboundBudget("inboundBytes", limits.inboundBytes, gaugeOf("inboundBytes")),
    /** For other nodes' name operations that run on this node. */
    served: queue("inboundBytes"),
    pending: queue("pendingBytes"),
    tables: table("tableBytes"),
    objects: table("objectBytes"),
    streams: queue("streamBytes"),
    /** For sends that wait until the holder of a name is known. */
    held: queue("outboundBytes"),
    /** For sends that a former holder has given back to this node. */
    returned: queue(returnLimit),
    watches: new WatchBudget(limits.watchBytes, clock, gaugeOf("watchBytes")),
  };
}
