import { type ClusterNode, defineObject, natsBus, startNode } from "../../src/index.ts";
import { redisLeases } from "../../src/redis.ts";
import { patientLogger } from "../leases.ts";

/** Shorter than the default: each round waits for it. */
export const TTL_MS = 2_000;

export interface ObjectHostSetup {
  readonly url: string;
  /** The first keeps the states too. */
  readonly redisUrls: readonly string[];
  readonly cluster: string;
  readonly strict: boolean;
}

/** The same for the node that ends, the one that takes over, and the caller. */
export function startObjectNode(
  { url, redisUrls, cluster, strict }: ObjectHostSetup,
  name: string,
): Promise<ClusterNode> {
  const leases = strict && { leases: redisLeases(redisUrls, { namespace: cluster, ttlMs: TTL_MS }) };
  return startNode({ cluster, name, bus: natsBus({ servers: url }), logger: patientLogger, ...leases });
}

/** A type for each round, so that nothing has to move back. */
export function counterOf({ cluster, strict }: ObjectHostSetup, round: number) {
  return defineObject(`${cluster}-${round}`, {
    strict,
    state: () => ({ count: 0 }),
    calls: {
      add(self) {
        self.state.count += 1;
        return self.state.count;
      },
      hostPid: () => process.pid,
    },
  });
}
