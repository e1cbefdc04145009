import { z } from "zod";
import { CLUSTER_WORKLOAD, parsePlanForWorkload } from "./base-plan.ts";
import { faultSchema } from "./plan-faults.ts";
import { indexSchema, millisecondsSchema, startTimeSchemaField } from "./plan-fields.ts";

/**
 * A plan describes a simulated run as plain JSON: the nodes, the network timing, and timed lists of operations and
 * faults. Only details such as the delay of each frame come from the seed, with a separate random stream for each
 * purpose. So one action can be removed without changing the others.
 */

const timeRangeSchema = z.tuple([millisecondsSchema, millisecondsSchema]);

/** The behaviours that a simulated clash resolver can have. */
export const CONFLICT_RESOLVER_BEHAVIOURS = [
  "oldest",
  "newest",
  "notify",
  "none",
  "moody",
  "throws",
  "never",
  "junk",
] as const;
export type ConflictResolverBehaviour = (typeof CONFLICT_RESOLVER_BEHAVIOURS)[number];

/** The kinds of subscriber that a topic can have. */
export const SUBSCRIBER_KINDS = ["process", "listener", "slow"] as const;

/**
 * An application's action. A node is identified by its index, and a process by its node's index and its own index on
 * that node.
 */
const operationSchema = z.discriminatedUnion("kind", [
  z.object({
    kind: z.literal("register"),
    ...startTimeSchemaField,
    node: indexSchema,
    name: z.string(),
    owner: indexSchema,
    process: indexSchema,
  }),
  z.object({
    kind: z.literal("takeover"),
    ...startTimeSchemaField,
    node: indexSchema,
    name: z.string(),
    owner: indexSchema,
    process: indexSchema,
  }),
  z.object({
    kind: z.literal("transfer"),
    ...startTimeSchemaField,
    node: indexSchema,
    name: z.string(),
    owner: indexSchema,
    process: indexSchema,
  }),
  /** With `of`, the name is unregistered only if that process holds it. */
  z.object({
    kind: z.literal("unregister"),
    ...startTimeSchemaField,
    node: indexSchema,
    name: z.string(),
    of: z.object({ owner: indexSchema, process: indexSchema }).optional(),
  }),
  z.object({
    kind: z.literal("update"),
    ...startTimeSchemaField,
    node: indexSchema,
    name: z.string(),
    meta: z.number(),
  }),
  z.object({ kind: z.literal("exit"), ...startTimeSchemaField, node: indexSchema, process: indexSchema }),
  /** `with` lists more processes for the same call, and may repeat one. Without `meta`, a member keeps its metadata. */
  z.object({
    kind: z.literal("join"),
    ...startTimeSchemaField,
    node: indexSchema,
    group: z.string(),
    process: indexSchema,
    with: z.array(indexSchema).max(16).optional(),
    meta: z.number().optional(),
  }),
  z.object({
    kind: z.literal("leave"),
    ...startTimeSchemaField,
    node: indexSchema,
    group: z.string(),
    process: indexSchema,
    with: z.array(indexSchema).max(16).optional(),
  }),
  z.object({
    kind: z.literal("updateMember"),
    ...startTimeSchemaField,
    node: indexSchema,
    group: z.string(),
    process: indexSchema,
    meta: z.number(),
  }),
  /** One process joins many groups in one event loop turn, more than fit in one message. */
  z.object({
    kind: z.literal("crowd"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    groups: z.number().int().min(1).max(5_000),
  }),
  /**
   * With `former`, monitors the process that last exited at this index, if any. The shell tier always monitors the
   * running one.
   */
  z.object({
    kind: z.literal("monitor"),
    ...startTimeSchemaField,
    node: indexSchema,
    owner: indexSchema,
    process: indexSchema,
    former: z.boolean().optional(),
    forMs: millisecondsSchema,
  }),
  z.object({
    kind: z.literal("monitorNode"),
    ...startTimeSchemaField,
    node: indexSchema,
    watched: indexSchema,
    forMs: millisecondsSchema.optional(),
  }),
  /** A process sends or calls `times` times in one event loop turn. Shell tier only. */
  z.object({
    kind: z.literal("say"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    how: z.enum(["send", "call"]),
    to: z.union([z.object({ owner: indexSchema, process: indexSchema }), z.object({ name: z.string() })]),
    times: z.number().int().min(1).max(1_000),
  }),
  /**
   * A process calls another, with a timeout or an abort signal after `withinMs`. The handler takes `holdMs` and replies
   * with `answerBytes` bytes. Shell tier only.
   */
  z.object({
    kind: z.literal("ask"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    to: z.object({ owner: indexSchema, process: indexSchema }),
    withinMs: millisecondsSchema.min(1),
    by: z.enum(["time", "signal"]),
    holdMs: millisecondsSchema,
    answerBytes: z.number().int().min(0).max(1_000_000),
    times: z.number().int().min(1).max(100),
  }),
  /**
   * Spawns a worker process with a limited mailbox on node `owner`. Another process sends it each task `times` times
   * after `afterMs`. Shell tier only.
   */
  z.object({
    kind: z.literal("work"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    owner: indexSchema,
    mailbox: z.number().int().min(1).max(1_000),
    onError: z.enum(["continue", "exit"]),
    /** How many tasks the worker runs at once. Default: 1. */
    concurrency: z.number().int().min(1).max(16).optional(),
    tasks: z.array(
      z.object({
        afterMs: millisecondsSchema,
        how: z.enum(["send", "call"]),
        does: z.enum(["answer", "slow", "throw", "exit"]),
        times: z.number().int().min(1).max(100),
      }),
    ),
  }),
  /**
   * A process acquires a name and holds it for `keepsMs`. With `waits`, it waits for the name to become free, with a
   * timeout or an abort signal after `withinMs`. Shell tier only.
   */
  z.object({
    kind: z.literal("claim"),
    ...startTimeSchemaField,
    node: indexSchema,
    name: z.string(),
    owner: indexSchema,
    process: indexSchema,
    waits: z.boolean(),
    withinMs: millisecondsSchema.min(1),
    by: z.enum(["time", "signal"]),
    keepsMs: millisecondsSchema,
  }),
  /**
   * A process calls several pids at once. `former` selects the process that last exited at that index, if any. Shell
   * tier only.
   */
  z.object({
    kind: z.literal("askThese"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    to: z.array(z.object({ owner: indexSchema, process: indexSchema, former: z.boolean() })).max(16),
  }),
  /** Starts a second node with the name of a running node. Shell tier only. */
  z.object({ kind: z.literal("namesake"), ...startTimeSchemaField, node: indexSchema }),
  /** Allocates each resource up to the node's limit, then releases it all. Shell tier only. */
  z.object({ kind: z.literal("useUp"), ...startTimeSchemaField, node: indexSchema }),
  /** A process calls all members of a group. Shell tier only. */
  z.object({
    kind: z.literal("askAll"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    group: z.string(),
  }),
  /**
   * Waits until all peers have the node's writes (`settled`), or the bus has its messages (`flushed`). With `thenDies`,
   * the node is killed as soon as the wait ends. Shell tier only.
   */
  z.object({
    kind: z.literal("await"),
    ...startTimeSchemaField,
    node: indexSchema,
    what: z.enum(["settled", "flushed"]),
    thenDies: z.boolean().optional(),
  }),
  /**
   * A process uses an extra scope that only some nodes open: it registers a name, joins a group, or sends to, calls or
   * monitors a process there. The machine tier supports only `member`.
   */
  z.object({
    kind: z.literal("aside"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    as: z.enum(["name", "member", "speaker", "caller", "watcher"]),
    of: z.string(),
  }),
  /** Waits until a name has a holder. Shell tier only. */
  z.object({
    kind: z.literal("waitFor"),
    ...startTimeSchemaField,
    node: indexSchema,
    name: z.string(),
    withinMs: millisecondsSchema.min(1),
  }),
  /** Picks members of a group with every available strategy. Shell tier only. */
  z.object({ kind: z.literal("pick"), ...startTimeSchemaField, node: indexSchema, group: z.string() }),
  /** Monitors the current holder of a name. Shell tier only. */
  z.object({
    kind: z.literal("monitorHolder"),
    ...startTimeSchemaField,
    node: indexSchema,
    name: z.string(),
  }),
  /**
   * Adds a watcher of names, groups, nodes and presences for `forMs` (0 means forever), which takes `paceMs` per event.
   * With `one`, it watches a single name and a single group. Shell tier only.
   */
  z.object({
    kind: z.literal("look"),
    ...startTimeSchemaField,
    node: indexSchema,
    one: z.boolean(),
    forMs: millisecondsSchema,
    paceMs: millisecondsSchema,
    by: z.enum(["hand", "signal"]),
  }),
  /** A process registers a name or joins a group with `bytes` bytes of metadata. Shell tier only. */
  z.object({
    kind: z.literal("bulk"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    as: z.enum(["name", "member"]),
    of: z.string(),
    bytes: z.number().int().min(0).max(1_000_000),
  }),
  /** A process tracks, updates or untracks its presence in a topic. Shell tier only. */
  z.object({
    kind: z.literal("present"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    topic: z.string(),
    key: z.string(),
    how: z.enum(["track", "update", "untrack", "untrackTopic", "untrackAll"]),
    meta: z.number(),
  }),
  /** Spawns processes that track a topic with `bytes` bytes of metadata, and exit after `forMs` (0 means never). Needs a `routing`. */
  z.object({
    kind: z.literal("throng"),
    ...startTimeSchemaField,
    node: indexSchema,
    topic: z.string(),
    processes: z.number().int().min(1).max(100),
    bytes: z.number().int().min(0).max(8_000),
    forMs: millisecondsSchema,
  }),
  /** Fetches the presences of a topic. Needs a `routing`. */
  z.object({ kind: z.literal("fetch"), ...startTimeSchemaField, node: indexSchema, topic: z.string() }),
  /** Watches the presences of a topic for `forMs` (0 means forever). Needs a `routing`. */
  z.object({
    kind: z.literal("watchTopic"),
    ...startTimeSchemaField,
    node: indexSchema,
    topic: z.string(),
    forMs: millisecondsSchema,
  }),
  /**
   * Subscribes a process, a listener or a slow listener to a topic. `as` and `process` together identify the
   * subscriber.
   */
  z.object({
    kind: z.literal("subscribe"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    topic: z.string(),
    as: z.enum(SUBSCRIBER_KINDS),
  }),
  z.object({
    kind: z.literal("unsubscribe"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    topic: z.string(),
    as: z.enum(SUBSCRIBER_KINDS),
    by: z.enum(["hand", "signal"]),
  }),
  /**
   * A process broadcasts to a topic `times` times in one event loop turn. `to` is the target node of a `direct`
   * broadcast.
   */
  z.object({
    kind: z.literal("broadcast"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    topic: z.string(),
    how: z.enum(["all", "others", "local", "direct"]),
    /** Excludes one of the sender's listeners on the topic, if it has one, instead of the sender itself. */
    spares: z.literal("listener").optional(),
    to: indexSchema.optional(),
    times: z.number().int().min(1).max(1_000),
  }),
  z.object({
    kind: z.literal("publish"),
    ...startTimeSchemaField,
    node: indexSchema,
    process: indexSchema,
    group: z.string(),
    times: z.number().int().min(1).max(1_000),
  }),
]);
export type PlannedOperation = z.infer<typeof operationSchema>;

const bandwidthSchema = z.number().int().min(1).optional();

/** The bus servers, to which nodes connect round-robin, and the links between them. Bandwidth is unlimited by default. */
const networkSchema = z.object({
  servers: z.number().int().min(1).max(16),
  links: z.array(
    z.object({
      between: z.tuple([indexSchema, indexSchema]),
      delayMs: millisecondsSchema,
      bytesPerSecond: bandwidthSchema,
    }),
  ),
  /** The bandwidth between each node and its server. */
  nodeBytesPerSecond: bandwidthSchema,
});

export const testPlanSchema = z.object({
  format: z.literal(1),
  seed: z.string(),
  /** How many nodes run from the start, at indexes 0, 1, and so on. A `restart` fault adds nodes at higher indexes. */
  nodes: z.number().int().min(1).max(16),
  /** How many processes each node spawns when it is ready. */
  processes: z.number().int().min(1).max(16),
  delayMs: timeRangeSchema,
  /** The duration of an event loop turn. Messages sent in one turn are batched. */
  turnMs: timeRangeSchema,
  /** How many log operations nodes keep, and send per message. Default: as in production. Machine tier only. */
  logSizes: z
    .object({
      tailOperations: z.number().int().min(1),
      operationsPerMessage: z.number().int().min(1).max(1_000),
    })
    .optional(),
  /** The number of bus servers, to which nodes connect round-robin. Default: 1. Machine tier only. */
  busServers: z.number().int().min(1).max(16).optional(),
  /** Default: one bus server without limits. Shell tier only. */
  network: networkSchema.optional(),
  /** The maximum number of messages per frame. Default: all that go to one destination in one turn. Machine tier only. */
  frameMessages: z.number().int().min(1).optional(),
  /** The timeout of every third request about a name. Default: the production timeout. Machine tier only. */
  patienceMs: millisecondsSchema.min(1).optional(),
  /** The maximum frame size of the bus. Default: as in NATS. */
  frameBytes: z.number().int().min(1_024).optional(),
  /** Nodes that watch a single name and a single group. All other nodes watch everything. Shell tier only. */
  watchingOne: z.array(indexSchema).optional(),
  /** The routing of topics. If it is set, all nodes' presences are checked throughout the run. Shell tier only. */
  routing: z.enum(["table", "bus"]).optional(),
  /** How often each node probes whether the next node in the ring is alive. */
  probeEveryMs: millisecondsSchema,
  resolver: z.enum(CONFLICT_RESOLVER_BEHAVIOURS),
  resolverMs: timeRangeSchema,
  /** When the last fault ends. No operation starts after this, and the cluster must become quiescent. */
  restAtMs: millisecondsSchema,
  /** The faults are busy nodes or one silent loss, and at most one new, killed or frozen node. So `busy-bounds.ts` applies. */
  isOnlySlow: z.boolean().optional(),
  /** Replaces the default on all nodes. Machine tier only. */
  deadAfterMs: millisecondsSchema.optional(),
  operations: z.array(operationSchema),
  faults: z.array(faultSchema),
});
export type TestPlan = z.infer<typeof testPlanSchema>;

/** @throws SyntaxError if the text is not JSON; Error naming the invalid fields if it is not a cluster plan */
export function parseTestPlan(text: string): TestPlan {
  return parsePlanForWorkload(text, testPlanSchema, CLUSTER_WORKLOAD);
}
