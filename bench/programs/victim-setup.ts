import { type NodeOptions, natsBus } from "../../src/index.ts";

/** Where NATS tells the nodes of this bench that a connection has ended. */
export const ADVISORIES = "bench.disconnects";

export interface VictimSetup {
  readonly url: string;
  readonly cluster: string;
  readonly names: number;
  /** Listens to NATS's advisories, and gives nobody time to come back. */
  readonly advised: boolean;
}

/** The same for a node that is killed and for those that notice it. */
export function nodeOptions({ url, cluster, advised }: VictimSetup): NodeOptions {
  return advised
    ? {
        cluster,
        bus: natsBus({ servers: url, advisories: ADVISORIES }),
        failureDetection: { disconnectGraceMs: 0 },
      }
    : { cluster, bus: natsBus({ servers: url }) };
}
