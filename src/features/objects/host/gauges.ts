import type { Gauges } from "../../../kernel/telemetry/gauges.ts";
import { SHARDS } from "../shards.ts";
import { Activation } from "./activation/activation.ts";
import type { TypeHost } from "./host.ts";

export function readHostGauges({ runningTurns, store, table }: TypeHost, gauges: Gauges): void {
  const slots = [];
  for (let shard = 0; shard < SHARDS; shard += 1) slots.push(...table.slotsOf(shard));
  gauges.counts({ objects: table.size, activeObjects: table.active });
  gauges.holds({
    objects: slots.length,
    activeObjects: slots.filter((slot) => slot instanceof Activation).length,
  });
  gauges.releases({ runningTurns });
  store?.readGauges(gauges);
}
