import type { ClusterNode, Scope } from "../../index.ts";
import type { TracingLogger } from "../../kernel/logging/logger.ts";
import type { Random } from "../../kernel/random.ts";
import type { Clock } from "../../kernel/time/clock.ts";
import type { ServiceLimits } from "./limits.ts";
import type { Internals } from "./sessions/internals.ts";

/** What the components of one HTTP service are built on. */
export interface ServiceBase {
  readonly node: ClusterNode;
  /** The scopes that clients may use. */
  readonly scopes: ReadonlyMap<string, Scope>;
  readonly hasLeaseServers: boolean;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: TracingLogger;
  readonly limits: ServiceLimits;
  readonly internals: Internals;
}
