import { type Gauges, sumOf } from "../kernel/telemetry/gauges.ts";
import { EventStream } from "../runtime/watches/event-stream.ts";
import type { WatchQuota } from "../runtime/watches/event-streams.ts";
import type { NodeParts } from "./assemble-node.ts";

/** Reads the gauges of a node. Parts that are made later, such as topics and object types, expose their own. */
export function readNodeGauges({ core, inbox, leases, monitors }: NodeParts, gauges: Gauges): void {
  const { calls, counts, machine, processes, waits } = core;
  for (const part of [machine, inbox, monitors, leases, core.outbox, core.requests, ...processes.all()])
    part?.readGauges(gauges);
  readWatchGauges(core.watchQuota, gauges);
  gauges.counts({ subscriptions: counts.subscriptions });
  gauges.releases({
    processes: processes.size,
    queuedMessages: processes.queuedMessages,
    inboundBytes: core.memory.inbound.used,
    inboundBufferBytes: core.memory.inbound.bufferBytes,
    inboundReserveBytes: core.memory.inbound.reserveUsed,
    outboundBytes: core.outbox.queuedBytes,
    pendingBytes: waits.budget.used,
    pendingCalls: calls.size,
    pendingRequests: waits.size,
    abortCallbacks: waits.aborts.size,
    awaitingNames: counts.awaitingNames,
    subscriptions: counts.subscriptions,
    singletons: counts.singletons,
    singletonsRunning: counts.singletonsRunning,
  });
}

function readWatchGauges({ budget, used }: WatchQuota, gauges: Gauges): void {
  const streams = [...budget.users].filter((user) => user instanceof EventStream);
  const queued = streams.flatMap((stream) => [...stream.queued]);
  gauges.counts({ watchBytes: budget.used, readerBytes: sumOf(streams, ({ bytes }) => bytes) });
  gauges.holds({
    watchBytes: sumOf(new Set(queued), ({ bytes }) => bytes),
    readerBytes: sumOf(queued, ({ bytes }) => bytes),
  });
  gauges.releases({ watches: used, watchReaders: streams.length });
}
