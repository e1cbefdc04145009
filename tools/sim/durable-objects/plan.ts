import { z } from "zod";
import { OBJECTS_WORKLOAD, parsePlanForWorkload } from "../plans/base-plan.ts";

const millisecondsSchema = z.number().min(0);
const nodeIndexSchema = z.number().int().min(0);
const commonOperationFields = { atMs: millisecondsSchema, node: nodeIndexSchema, key: z.string() };

/** An operation that application code performs on an object, a singleton or a strict name. */
const operationSchema = z.discriminatedUnion("kind", [
  /**
   * Appends an entry to the object's list. `named`: the call has an idempotency id, so it is retried until its timeout
   * and applied once. `again`: the application repeats the same call after `afterMs`, from that node.
   */
  z.object({
    kind: z.literal("add"),
    ...commonOperationFields,
    named: z.boolean(),
    again: z.object({ afterMs: millisecondsSchema, node: nodeIndexSchema }).optional(),
    workMs: millisecondsSchema,
    /** How the call ends. With `poll`, its work stops early when `self.signal` aborts. */
    last: z.enum(["return", "throw", "save", "end", "forgetAndThrow", "poll"]),
  }),
  z.object({ kind: z.literal("read"), ...commonOperationFields }),
  /** A read that must succeed even though the store is very slow. */
  z.object({ kind: z.literal("patient"), ...commonOperationFields }),
  /**
   * Sets the object's alarm, which appends an entry. `afterSave`: the failure that follows `self.save()` in the first
   * `onAlarm`.
   */
  z.object({
    kind: z.literal("alarm"),
    ...commonOperationFields,
    afterMs: millisecondsSchema,
    afterSave: z.enum(["throw", "crash"]).optional(),
  }),
  /** Reschedules the object's alarm, if it has one. */
  z.object({ kind: z.literal("postpone"), ...commonOperationFields, afterMs: millisecondsSchema }),
  /** A chain of calls from object to object, whose last object appends an entry. The chain may contain a cycle. */
  z.object({ kind: z.literal("ask"), ...commonOperationFields, others: z.array(z.string()).min(1) }),
  /** Calls the singleton. */
  z.object({ kind: z.literal("note"), atMs: millisecondsSchema, node: nodeIndexSchema }),
  /** The node withdraws as a candidate for the singleton, and then joins again. */
  z.object({ kind: z.literal("resign"), atMs: millisecondsSchema, node: nodeIndexSchema }),
  /** A new process acquires a strict name, and releases it after `holdMs`. */
  z.object({
    kind: z.literal("lock"),
    atMs: millisecondsSchema,
    node: nodeIndexSchema,
    name: z.string(),
    wait: z.boolean(),
    holdMs: millisecondsSchema,
    by: z.enum(["release", "exit"]),
  }),
]);
export type DurableObjectOperation = z.infer<typeof operationSchema>;

/** The callbacks that can be made to hang. The first two belong to the singleton, the others to objects. */
export const CALLBACKS_THAT_MAY_HANG = ["start", "stop", "call", "onStart", "onStop", "onAlarm"] as const;
export type UserCallbackName = (typeof CALLBACKS_THAT_MAY_HANG)[number];

const faultTimingFields = { atMs: millisecondsSchema, forMs: millisecondsSchema };

/** An injected fault, which ends after `forMs`. */
export const faultSchema = z.discriminatedUnion("kind", [
  /** The node crashes, and a node with the same name starts after `forMs`. */
  z.object({ kind: z.literal("crash"), ...faultTimingFields, node: nodeIndexSchema }),
  /** The node shuts down gracefully, and a node with the same name starts after `forMs`. */
  z.object({
    kind: z.literal("drain"),
    ...faultTimingFields,
    node: nodeIndexSchema,
    deadlineMs: millisecondsSchema.optional(),
  }),
  /** Like a drain, but the replacement node has a higher `deployment` number. */
  z.object({ kind: z.literal("deploy"), ...faultTimingFields, node: nodeIndexSchema }),
  /** This callback hangs on the next node that runs it, until the fault ends. */
  z.object({ kind: z.literal("hang"), ...faultTimingFields, callback: z.enum(CALLBACKS_THAT_MAY_HANG) }),
  /** Pauses a node. `ofSingleton`: pause the node that last started the singleton instead, if there is one. */
  z.object({
    kind: z.literal("pause"),
    ...faultTimingFields,
    node: nodeIndexSchema,
    ofSingleton: z.boolean().optional(),
    /** The cause is a synchronous job. Microtasks then run between the overdue timers, so a call can start between two. */
    isJob: z.boolean().optional(),
  }),
  z.object({ kind: z.literal("disconnect"), ...faultTimingFields, node: nodeIndexSchema }),
  /** Partitions the node from all others. With `leases`, it cannot reach the lease servers either. */
  z.object({ kind: z.literal("cut"), ...faultTimingFields, node: nodeIndexSchema, leases: z.boolean() }),
  z.object({
    kind: z.literal("clog"),
    ...faultTimingFields,
    node: nodeIndexSchema,
    to: nodeIndexSchema,
    byMs: millisecondsSchema,
  }),
  /** The link from `node` to `to` loses this share of its frames. */
  z.object({
    kind: z.literal("deaf"),
    ...faultTimingFields,
    node: nodeIndexSchema,
    to: nodeIndexSchema,
    share: z.number().min(0).max(1),
  }),
  /** The node's clocks run at `rate`, and its wall clock first jumps by `stepMs`. Leases tolerate 1% drift. */
  z.object({
    kind: z.literal("clock"),
    ...faultTimingFields,
    node: nodeIndexSchema,
    rate: z.number().positive(),
    stepMs: z.number(),
  }),
  /**
   * Store faults. `slow`: requests are delayed and reordered. `double`: requests are delivered again later. `rob`:
   * another owner claims the object right after a save, whose reply may be lost. `hang`: requests are never answered.
   * `crawl`: each request takes longer than its first timeout.
   */
  z.object({
    kind: z.literal("store"),
    ...faultTimingFields,
    what: z.enum(["stall", "refuse", "loseAnswers", "slow", "double", "rob", "hang", "crawl"]),
  }),
]);
export type PlannedClusterFault = z.infer<typeof faultSchema>;

export const objectTestPlanSchema = z
  .object({
    format: z.literal(1),
    workload: z.literal(OBJECTS_WORKLOAD),
    seed: z.string(),
    nodes: z.number().int().min(1).max(16),
    /** The kind of objects. `memory` objects have no store. */
    variant: z.enum(["available", "strict", "memory"]),
    /** A singleton for which all nodes are candidates. Its `start`, `stop` and `handle` each take `workMs`. */
    singleton: z.object({ strict: z.boolean(), workMs: millisecondsSchema }).optional(),
    /** Whether the store implements the optional `dueShards` method. */
    listsShards: z.boolean().optional(),
    /** Whether `onStop` calls another object. */
    onStopCalls: z.boolean().optional(),
    idleMs: z.number().positive(),
    delayMs: z.tuple([millisecondsSchema, millisecondsSchema]),
    /** The start of quiescence: no faults and no new operations after this time. */
    restAtMs: millisecondsSchema,
    operations: z.array(operationSchema),
    faults: z.array(faultSchema),
  })
  .superRefine(({ faults, nodes, operations }, context) => {
    for (const [list, all] of Object.entries({ operations, faults }))
      for (const [index, each] of all.entries())
        if (nodeIndexesUsedBy(each).some((node) => node >= nodes))
          context.addIssue({
            code: "custom",
            path: [list, index, "node"],
            message: `there are only ${nodes} nodes, from 0`,
          });
  });
export type ObjectTestPlan = z.infer<typeof objectTestPlanSchema>;

/** Returns the indexes of the nodes that an operation or fault refers to. */
export function nodeIndexesUsedBy(each: DurableObjectOperation | PlannedClusterFault): readonly number[] {
  const nodes = "node" in each ? [each.node] : [];
  if ("to" in each) nodes.push(each.to);
  if ("again" in each && each.again !== undefined) nodes.push(each.again.node);
  return nodes;
}

/**
 * The longest link delay that counts as harmless. With more, a starting node may believe it is alone, and without a
 * store one side's state is then lost.
 */
export const MAX_TOLERATED_NETWORK_DELAY_MS = 90;

/** Whether the plan's only faults are graceful shutdowns and slightly slow links. */
export function hasOnlyGracefulFaults({
  faults,
  operations,
}: Pick<ObjectTestPlan, "faults" | "operations">): boolean {
  const isGraceful = (each: PlannedClusterFault): boolean =>
    each.kind === "clog"
      ? each.byMs <= MAX_TOLERATED_NETWORK_DELAY_MS
      : each.kind === "drain" || each.kind === "deploy";
  return (
    faults.every(isGraceful) && !operations.some((each) => "afterSave" in each && each.afterSave === "crash")
  );
}

/** Returns the keys of the objects that an operation calls. */
export function objectKeysUsedBy(operation: DurableObjectOperation): readonly string[] {
  return "key" in operation ? [operation.key, ...("others" in operation ? operation.others : [])] : [];
}

/** @throws SyntaxError if the text is not JSON; Error naming the invalid field if it is not a valid object plan */
export function parseObjectTestPlan(text: string): ObjectTestPlan {
  return parsePlanForWorkload(text, objectTestPlanSchema, OBJECTS_WORKLOAD);
}
