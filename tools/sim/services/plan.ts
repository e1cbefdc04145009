import { z } from "zod";
import { faultSchema } from "../durable-objects/plan.ts";
import { parsePlanForWorkload, SERVICES_WORKLOAD } from "../plans/base-plan.ts";
import {
  planEndTimeMs,
  type ShrinkSteps,
  shortenPlanToEndTime,
  shorterVersionsOfFault,
} from "../runner/shrink.ts";

export const NODE_COUNT = 4;
/** The default timeout of a request. All the work of a generated plan fits into it, even on one worker. */
export const DEFAULT_REQUEST_TIMEOUT_MS = 60_000;
/** A link may be this much slower without a node being declared down. */
export const MAX_TOLERATED_LINK_DELAY_MS = 600;

const millisecondsSchema = z.number().min(0);
const nodeIndexSchema = z.int().min(0).lt(NODE_COUNT);

/** `node` makes `count` requests, one every `everyMs`. */
const requestSchema = z.object({
  kind: z.enum(["call", "read", "send", "stream"]),
  atMs: millisecondsSchema,
  node: nodeIndexSchema,
  count: z.int().min(1),
  everyMs: millisecondsSchema,
  /** How long the method works. A stream works this long for each value. */
  workMs: millisecondsSchema,
  /** The size of the argument and of the answer, or of each value of a stream. */
  bytes: z.int().min(0),
  /** What the method does after its work, if it does not just return. */
  ending: z.enum(["throws", "callsAnotherService", "waitsForAbort"]).optional(),
  ignoresSignal: z.boolean().optional(),
  /** The caller uses `serviceNamed`, and so does not know the method's kind. */
  isUntyped: z.boolean().optional(),
  key: z.string().optional(),
  timeoutMs: z.number().min(1).optional(),
  abortAfterMs: millisecondsSchema.optional(),
  /** For a stream: its length, the reader's time per value, and the number of values after which the reader leaves. */
  values: z.int().min(0).optional(),
  readMs: millisecondsSchema.optional(),
  leaveAfter: z.int().min(1).optional(),
});
export type PlannedServiceRequest = z.infer<typeof requestSchema>;

/** The node closes its instance, and starts another after `forMs`, even if the first is still closing. */
const serviceShutdownFaultSchema = z.object({
  kind: z.literal("close"),
  atMs: millisecondsSchema,
  forMs: millisecondsSchema,
  node: nodeIndexSchema,
  deadlineMs: millisecondsSchema.optional(),
});
export type ServiceShutdownFault = z.infer<typeof serviceShutdownFaultSchema>;

const testPlanSchema = z.object({
  format: z.literal(1),
  workload: z.literal(SERVICES_WORKLOAD),
  seed: z.string(),
  /** The `concurrency` of each node's instance. A node with 0 only calls. */
  concurrency: z.array(z.int().min(0)).length(NODE_COUNT),
  delayMs: z.tuple([millisecondsSchema, millisecondsSchema]),
  bytesPerSecond: z.int().min(1).optional(),
  restAtMs: millisecondsSchema,
  operations: z.array(requestSchema),
  faults: z.array(z.union([faultSchema, serviceShutdownFaultSchema])),
});
export type ServiceTestPlan = z.infer<typeof testPlanSchema>;
export type ServiceFault = ServiceTestPlan["faults"][number];

/** @throws SyntaxError if the text is not JSON; Error if it is not a valid services plan */
export function parseServiceTestPlan(text: string): ServiceTestPlan {
  return parsePlanForWorkload(text, testPlanSchema, SERVICES_WORKLOAD);
}

/** True if the fault may fail no request. Node 0 has to stay, because draining nodes need an instance for their nested calls. */
export function isGracefulFault(fault: ServiceFault): boolean {
  if (fault.kind === "clog") return fault.byMs <= MAX_TOLERATED_LINK_DELAY_MS;
  if (fault.kind === "close") return fault.deadlineMs === undefined;
  return fault.kind === "drain" && fault.deadlineMs === undefined && fault.node !== 0;
}

export const SERVICE_SHRINK_STEPS: ShrinkSteps<ServiceTestPlan> = {
  wholePlanSimplifications: [
    (plan) => shortenPlanToEndTime(plan, planEndTimeMs(plan)),
    ({ bytesPerSecond, ...plan }) => (bytesPerSecond === undefined ? undefined : plan),
  ],
  plansWithLowerNodeIndexes: () => [],
  shrinkFault: shorterVersionsOfFault,
  shrinkOperation: (each) => [
    ...(each.count > 1 ? [1, each.count - 1].map((count) => ({ ...each, count })) : []),
    ...(each.bytes > 0 ? [{ ...each, bytes: 0 }] : []),
  ],
};
