import type { Objects } from "../features/objects/objects.ts";
import type { Services } from "../features/services/services.ts";
import type { NodeStreams } from "../features/streams/streams.ts";
import type { DrainMember } from "../node/drain.ts";

/** The features that take part in a node's stats, reports and drain. */
export interface Features {
  readonly objects: Objects;
  readonly services: Services;
  readonly streams: NodeStreams;
}

/** The features that need more of a drain than the notice to their processes. */
export function drainMembers({ objects, services, streams }: Features): readonly DrainMember[] {
  return [
    {
      name: "services",
      begin: () => services.beginDrain(),
      hasWork: () => services.hasWork,
      untilSettled: () => services.waitForCallers(),
    },
    {
      name: "objects",
      begin: () => objects.beginDrain(),
      untilLastNames: () => objects.waitForFinalStops(),
      untilSettled: async () => objects.sends.untilHeld(),
    },
    { name: "streams", hasWork: () => streams.hasReaders },
  ];
}
