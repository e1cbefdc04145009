import {
  DiscardPolicy,
  type JetStreamManager,
  nanos,
  RetentionPolicy,
  type ServerInfo,
  StorageType,
  type StreamConfig,
  type StreamInfo,
} from "nats";
import { isDisabled, NOT_CLUSTERED, refusalOf, remedyFor, STREAM_NOT_FOUND } from "./errors.ts";
import { RUN_LENGTH, STREAM_PROBES } from "./limits.ts";

/** The result of checking the server and the stream on a new connection. */
export type StreamCheck =
  | { readonly kind: "ready"; readonly info: StreamInfo; readonly warnings: readonly string[] }
  /** The stream is not usable now. Usually an operator must act, and the message says how. */
  | { readonly kind: "refused"; readonly message: string; readonly isElsewhere?: true };

export interface StreamSpec {
  readonly stream: string;
  readonly subjects: string;
  readonly replicas: number;
  /** True if the user set `replicas`. Otherwise one replica is used if the server is not in a cluster. */
  readonly hasExplicitReplicas: boolean;
  /** The size limit for a newly created stream, or undefined for no limit. */
  readonly maxBytes: number | undefined;
  /** The run of a server that is known to be alone. A new stream records it, so that a restart shows even if no entry survives. */
  readonly run?: string | undefined;
}

const DEFAULT_REPLICAS = 3;

/** @param replicas if undefined: three, or one if the server is not in a cluster */
export function planOf(bucket: string, replicas?: number, maxBytes?: number): StreamSpec {
  return {
    stream: `rollcall-lease-${bucket}`,
    subjects: `rollcall-lease.${bucket}.>`,
    replicas: replicas ?? DEFAULT_REPLICAS,
    hasExplicitReplicas: replicas !== undefined,
    maxBytes,
  };
}

/** Adapts the plan to a server. Its JetStream may be alone even if it reports a cluster, which only creating a stream reveals. */
export function planFor(
  plan: StreamSpec,
  server: Pick<ServerInfo, "cluster" | "server_id"> | undefined,
): StreamSpec {
  return server?.cluster === undefined ? planAlone(plan, server?.server_id) : plan;
}

function planAlone(plan: StreamSpec, serverId = ""): StreamSpec {
  return { ...plan, replicas: plan.hasExplicitReplicas ? plan.replicas : 1, run: runOf(serverId) };
}

/** Identifies a server's process, because a server takes a new random id at each start. */
export function runOf(serverId: string): string {
  return serverId.slice(-RUN_LENGTH);
}

/** Returns the run of the server that created the stream, if it was alone. */
export function createdIn({ description = "" }: StreamConfig): string | undefined {
  return /\(run (\w+)\)$/.exec(description)?.[1];
}

/** The version that introduced single-replica in-memory consumers with idle heartbeats. */
const OLDEST_VERSION = [2, 9] as const;

const STREAM_DIFFERS = 10_058;

const SINGLE_REPLICA_WARNING =
  "The leases are stored on only one NATS server. If it goes down, all strict names are lost. Use three servers and replicas: 3 in production.";

/** The first version with neither of the known faults below. */
const RECOMMENDED_VERSION = "2.10.23";

/** @returns a warning for the operator if this version is usable but has known faults */
export function warnOfVersion(version: string, replicas: number): string | undefined {
  const [, minor, patch = 0] = /^2\.(9|10)\.(\d+)/.exec(version)?.map(Number) ?? [];
  if (replicas === 1 || minor === undefined || (minor === 10 && patch >= 23)) return undefined;
  const fault =
    minor === 9
      ? "After a network split between the servers, two processes may hold a strict name for a while"
      : "If servers of this version crash, they may lose all strict names";
  return `The server runs nats-server ${version}. ${fault}. Upgrade it to ${RECOMMENDED_VERSION} or later with sync_interval: always, or use rollcall/redis.`;
}

/** Returns an error message if the version that the server reports is too old. */
export function checkVersion(version: string): string | undefined {
  const [major = 0, minor = 0] = version.split(".").map(Number);
  const [oldestMajor, oldestMinor] = OLDEST_VERSION;
  if (major > oldestMajor || (major === oldestMajor && minor >= oldestMinor)) return undefined;
  const name = version === "" ? "of an unknown version" : version;
  return `The server runs nats-server ${name}. Upgrade it to ${OLDEST_VERSION.join(".")} or later.`;
}

export function streamElsewhereWarning({ stream }: StreamSpec): string {
  return `The stream ${stream} already exists on other NATS servers, probably beyond a leaf connection, and a second stream would give a name two holders. Give all nodes the servers that have the stream, in NATS_URL or jetstreamLeases({ servers }), and restart this one. Or move the leases here: stop the nodes that use that stream, wait for their ttlMs, delete it, and start one new node here. That node creates the stream, and running nodes then use it. Only a separate cluster may use another bucket.`;
}

/**
 * A log keeps its first settings. Each node computes the replies itself, so a node of an earlier release would not notice a
 * change, and would go on granting names with the former settings.
 */
export function otherSettingsRemedy({ stream }: StreamSpec, theirs: string): string {
  return `The stream ${stream} keeps their settings, ${theirs}. Give this node the same. Or stop all nodes that have them, wait for their ttlMs, and delete the stream (nats stream rm ${stream}). Running nodes then create it with their own settings`;
}

/** @returns `elsewhere` if the stream exists, but not in the JetStream of this server */
export async function locateStream(
  manager: JetStreamManager,
  plan: StreamSpec,
  probe: StreamSearch["probe"],
): Promise<StreamInfo | "missing" | "elsewhere"> {
  for (let answers = 0; ; answers += 1) {
    try {
      return await manager.streams.info(plan.stream, { deleted_details: true });
    } catch (error) {
      const refusal = refusalOf(error);
      if (refusal.code !== STREAM_NOT_FOUND && !isDisabled(refusal)) throw error;
      if (answers === STREAM_PROBES) return "elsewhere";
      if (await probe()) continue;
      if (isDisabled(refusal)) throw error;
      return "missing";
    }
  }
}

export interface StreamSearch {
  readonly serverId: string | undefined;
  /** Resolves to true if a stream of the plan's name receives this client's entries. */
  probe(): Promise<boolean>;
  /** Resolves to the reason why the stream, or a new one, must not be used with the configured servers. */
  checkServers(plan: StreamSpec, stream: StreamInfo | undefined): Promise<string | undefined>;
}

/** Finds or creates the stream, and checks that its configuration cannot lose entries. */
export async function findStream(
  manager: JetStreamManager,
  plan: StreamSpec,
  search: StreamSearch,
): Promise<StreamCheck> {
  try {
    const found = await locateStream(manager, plan, search.probe);
    if (found === "elsewhere")
      return { kind: "refused", message: streamElsewhereWarning(plan), isElsewhere: true };
    const serverFault = await search.checkServers(plan, found === "missing" ? undefined : found);
    if (serverFault !== undefined) return { kind: "refused", message: serverFault };
    const info = found === "missing" ? await createStream(manager, plan) : found;
    const fault = checkStreamConfig(info.config, plan);
    if (fault !== undefined) return { kind: "refused", message: `The stream ${plan.stream} ${fault}.` };
    return { kind: "ready", info, warnings: info.config.num_replicas === 1 ? [SINGLE_REPLICA_WARNING] : [] };
  } catch (error) {
    const refusal = refusalOf(error);
    if (refusal.code === NOT_CLUSTERED && !plan.hasExplicitReplicas && plan.replicas > 1)
      return findStream(manager, planAlone(plan, search.serverId), search);
    const message = `Cannot use the stream ${plan.stream}: ${refusal.description}. ${remedyFor(refusal, plan)}.`;
    return { kind: "refused", message };
  }
}

async function createStream(manager: JetStreamManager, plan: StreamSpec): Promise<StreamInfo> {
  try {
    return await manager.streams.add(configOf(plan));
  } catch (error) {
    // Another node has just created the stream with different settings, such as another `maxBytes`.
    if (refusalOf(error).code !== STREAM_DIFFERS) throw error;
    return manager.streams.info(plan.stream, { deleted_details: true });
  }
}

/** Returns the sequence number of the last readable message. Later ones may have been deleted. */
export function lastReadableSequence({ deleted = [], last_seq }: StreamInfo["state"]): number {
  const gone = new Set(deleted);
  let last = last_seq;
  while (gone.has(last)) last -= 1;
  return last;
}

function configOf({ maxBytes, replicas, run, stream, subjects }: StreamSpec): Partial<StreamConfig> {
  return {
    name: stream,
    subjects: [subjects],
    description: `Leases of rollcall. Nothing else may write here; see docs/jetstream.md${run === undefined ? "" : ` (run ${run})`}`,
    num_replicas: replicas,
    storage: StorageType.File,
    retention: RetentionPolicy.Limits,
    // Reject writes when full. The other policy would silently delete the beginning of the log.
    discard: DiscardPolicy.New,
    max_bytes: maxBytes ?? -1,
    // The server must not expire sessions: version 2.9 has one `max_age` per stream and no TTL per key, expiry follows the leader's
    // wall clock, and the expiry of one key and the next write to another would be two steps.
    max_age: 0,
    deny_delete: true,
    allow_direct: false,
    duplicate_window: nanos(1_000),
  };
}

/** @returns what is wrong with the stream and how to fix it, or undefined if nothing is */
export function checkStreamConfig(config: StreamConfig, plan: StreamSpec): string | undefined {
  const remake = "Stop all nodes and delete it, then start them again. Or use another bucket";
  if (config.subjects.length !== 1 || config.subjects[0] !== plan.subjects) {
    return `has the subjects ${config.subjects.join(", ")} instead of ${plan.subjects}. ${remake}`;
  }
  // A server with a leaf connection reports a cluster although it is alone, so the default does not rule out one replica.
  if (config.num_replicas !== plan.replicas && (plan.hasExplicitReplicas || config.num_replicas > 1)) {
    const configured = `but this node is configured for ${plan.replicas}`;
    return `has ${config.num_replicas} replicas, ${configured}. Set the same replicas on all nodes, or edit the stream`;
  }
  if (config.retention !== RetentionPolicy.Limits)
    return `has the retention policy ${config.retention}. ${remake}`;
  if (config.discard !== DiscardPolicy.New) {
    return "deletes old entries when it is full. Edit it to discard: new";
  }
  if (config.max_age > 0) return "deletes old entries. Edit it to max_age: 0";
  if (config.max_msgs_per_subject > 0)
    return `keeps only ${config.max_msgs_per_subject} messages per subject. ${remake}`;
  if (config.storage !== StorageType.File && config.num_replicas === 1) {
    return `is stored in the memory of one server, and would be lost at a restart. ${remake}`;
  }
  return undefined;
}
