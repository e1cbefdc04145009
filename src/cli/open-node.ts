import { hostname } from "node:os";
import { type DestinationStream, destination, pino } from "pino";
import { busOf } from "../api/inside.ts";
import { type ClusterNode, type Logger, startNode } from "../index.ts";
import { COMMAND_PREFIX, makeName, type NodeId } from "../kernel/ids.ts";
import { ANY_PACKAGE, COMMAND, ON_OTHER_SECRET, TARGET } from "../kernel/internal-symbols.ts";
import { SystemRandom } from "../kernel/system-random.ts";
import type { Environment } from "./environment.ts";
import { openLeases } from "./leases.ts";

interface OpenNodeOptions {
  /** Whether the command uses strict names. If omitted, lease servers are used if they are configured. */
  readonly needsLeases?: boolean | "listing" | undefined;
  /** True if the node holds names for other programs. A node with another secret would grant them again, so it must not start. */
  readonly holdsNames?: boolean;
  /** See `TARGET`. */
  readonly target?: string | undefined;
  /** See `ON_OTHER_SECRET`. */
  readonly onOtherSecret?: (sender: NodeId) => void;
  /** Aborting this signal cancels startup, or stops the running node. */
  readonly signal?: AbortSignal | undefined;
  readonly logger?: Logger;
}

/** Returns a name for the node of a one-off command. The live page hides nodes with this prefix. */
export function oneOffName(): string {
  return makeName(`${COMMAND_PREFIX}${hostname()}`, new SystemRandom());
}

/** Starts a node and joins the cluster that the environment configures. */
export async function openNode(
  environment: Environment,
  options: OpenNodeOptions = {},
): Promise<ClusterNode> {
  const { secrets } = environment;
  return startNode({
    ...ANY_PACKAGE,
    ...{ [TARGET]: options.target, [COMMAND]: options.holdsNames !== true },
    ...{ [ON_OTHER_SECRET]: options.onOtherSecret },
    cluster: environment.cluster,
    name: environment.node ?? makeName(`${hostname()}-rollcall`, new SystemRandom()),
    bus: busOf(environment),
    leases: await openLeases(environment, options.needsLeases),
    secret: secrets.length === 0 ? undefined : secrets,
    logger: options.logger ?? loggerOf(environment),
    signal: options.signal,
  });
}

/**
 * Creates a logger that writes JSON lines to standard error, because standard output is for a command's results. Writes are
 * synchronous, so that the last lines are not lost when the program exits.
 */
export function loggerOf(
  environment: Environment,
  stream: DestinationStream = destination({ fd: 2, sync: true }),
): Logger {
  return pino({ level: environment.logLevel ?? "warn" }, stream);
}
