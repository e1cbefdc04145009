import { z } from "zod";
import { OBJECTS, parseWorkloadPlan } from "../any-plan.ts";

const ms = z.number().min(0);
const place = z.number().int().min(0);
const asked = { atMs: ms, node: place, key: z.string() };

/** What a program asks an object for. */
const operation = z.discriminatedUnion("kind", [
  /**
   * Adds an entry to its list. `named`: it is repeated until the time is up, and done once. `again`: the program makes the same
   * call itself so much later, from that node.
   */
  z.object({
    kind: z.literal("add"),
    ...asked,
    named: z.boolean(),
    again: z.object({ afterMs: ms, node: place }).optional(),
    workMs: ms,
    /** `poll`: its work ends early when `self.signal` aborts. */
    last: z.enum(["return", "throw", "save", "end", "forgetAndThrow", "poll"]),
  }),
  z.object({ kind: z.literal("read"), ...asked }),
  /** A read that must be answered although the store crawls. */
  z.object({ kind: z.literal("patient"), ...asked }),
  /** Sets its alarm, which adds an entry. `afterSave`: the first time, `onAlarm` calls `self.save()`, and then this happens. */
  z.object({
    kind: z.literal("alarm"),
    ...asked,
    afterMs: ms,
    afterSave: z.enum(["throw", "crash"]).optional(),
  }),
  /** Sets the alarm that it has, if any, to another time. */
  z.object({ kind: z.literal("postpone"), ...asked, afterMs: ms }),
  /** The object asks another one, that one the next, and the last adds an entry. The first may be among them once more. */
  z.object({ kind: z.literal("ask"), ...asked, others: z.array(z.string()).min(1) }),
  /** Calls the singleton. */
  z.object({ kind: z.literal("note"), atMs: ms, node: place }),
  /** The node leaves the singleton, and then takes part again. */
  z.object({ kind: z.literal("resign"), atMs: ms, node: place }),
  /** A new process takes a strict name, and gives it up after `holdMs`. */
  z.object({
    kind: z.literal("lock"),
    atMs: ms,
    node: place,
    name: z.string(),
    wait: z.boolean(),
    holdMs: ms,
    by: z.enum(["release", "exit"]),
  }),
]);
export type ObjectOperation = z.infer<typeof operation>;

/** Two of the singleton, then those of objects. */
export const CALLBACKS = ["start", "stop", "call", "onStart", "onStop", "onAlarm"] as const;
export type Callback = (typeof CALLBACKS)[number];

const lasting = { atMs: ms, forMs: ms };

/** Something that goes wrong, and ends after a while. */
export const faultSchema = z.discriminatedUnion("kind", [
  /** The OS process ends, and another of the same name begins after that time. */
  z.object({ kind: z.literal("crash"), ...lasting, node: place }),
  /** The same in good order. */
  z.object({ kind: z.literal("drain"), ...lasting, node: place, deadlineMs: ms.optional() }),
  /** The same, and the next one has a higher `deployment`. */
  z.object({ kind: z.literal("deploy"), ...lasting, node: place }),
  /** On the next node that runs such a callback, all of them wait until the fault ends. */
  z.object({ kind: z.literal("hang"), ...lasting, callback: z.enum(CALLBACKS) }),
  /** `ofSingleton`: the node that has started the singleton last, if any has. */
  z.object({ kind: z.literal("pause"), ...lasting, node: place, ofSingleton: z.boolean().optional() }),
  z.object({ kind: z.literal("disconnect"), ...lasting, node: place }),
  /** The node is alone; with `leases` it does not reach the lease servers either. */
  z.object({ kind: z.literal("cut"), ...lasting, node: place, leases: z.boolean() }),
  z.object({ kind: z.literal("clog"), ...lasting, node: place, to: place, byMs: ms }),
  /** The link from `node` to `to` loses this share of its frames. */
  z.object({ kind: z.literal("deaf"), ...lasting, node: place, to: place, share: z.number().min(0).max(1) }),
  /** Its clocks run at another rate, and its calendar steps at the beginning. Leases allow for a rate of 1 percent. */
  z.object({
    kind: z.literal("clock"),
    ...lasting,
    node: place,
    rate: z.number().positive(),
    stepMs: z.number(),
  }),
  /**
   * `slow`: what it is asked for comes late and in another order. `double`: it comes a second time, later. `rob`: another owner takes
   * over what was saved, and the answer to the save may be lost. `hang`: requests are never answered. `crawl`: each takes longer
   * than the first deadline.
   */
  z.object({
    kind: z.literal("store"),
    ...lasting,
    what: z.enum(["stall", "refuse", "loseAnswers", "slow", "double", "rob", "hang", "crawl"]),
  }),
]);
export type ObjectFault = z.infer<typeof faultSchema>;

export const objectPlanSchema = z
  .object({
    format: z.literal(1),
    workload: z.literal(OBJECTS),
    seed: z.string(),
    nodes: z.number().int().min(1).max(16),
    /** `memory`: without a store. */
    variant: z.enum(["available", "strict", "memory"]),
    /** All nodes take part in one. Its `start`, `stop` and `handle` each take `workMs`. */
    singleton: z.object({ strict: z.boolean(), workMs: ms }).optional(),
    /** Whether the store has `dueShards`. */
    listsShards: z.boolean().optional(),
    /** Whether `onStop` calls another object. */
    onStopCalls: z.boolean().optional(),
    idleMs: z.number().positive(),
    delayMs: z.tuple([ms, ms]),
    /** From here on nothing goes wrong, and nothing new is asked. */
    restAtMs: ms,
    operations: z.array(operation),
    faults: z.array(faultSchema),
  })
  .superRefine(({ faults, nodes, operations }, context) => {
    for (const [list, all] of Object.entries({ operations, faults }))
      for (const [index, each] of all.entries())
        if (nodesOf(each).some((node) => node >= nodes))
          context.addIssue({
            code: "custom",
            path: [list, index, "node"],
            message: `there are only ${nodes} nodes, from 0`,
          });
  });
export type ObjectPlan = z.infer<typeof objectPlanSchema>;

/** The places of the nodes that it needs. */
export function nodesOf(each: ObjectOperation | ObjectFault): readonly number[] {
  const nodes = "node" in each ? [each.node] : [];
  if ("to" in each) nodes.push(each.to);
  if ("again" in each && each.again !== undefined) nodes.push(each.again.node);
  return nodes;
}

/** A node that starts behind a slower link may take itself for alone. Without a store nothing is left of one side then. */
export const CALM_CLOG_MS = 90;

/** Whether nodes only come and go in good order. */
export function isGentle({ faults, operations }: Pick<ObjectPlan, "faults" | "operations">): boolean {
  const isOrderly = (each: ObjectFault): boolean =>
    each.kind === "clog" ? each.byMs <= CALM_CLOG_MS : each.kind === "drain" || each.kind === "deploy";
  return (
    faults.every(isOrderly) && !operations.some((each) => "afterSave" in each && each.afterSave === "crash")
  );
}

/** The objects that it calls. */
export function keysOf(operation: ObjectOperation): readonly string[] {
  return "key" in operation ? [operation.key, ...("others" in operation ? operation.others : [])] : [];
}

/** @throws SyntaxError when it is no JSON; Error saying what is wrong where when it is no such plan */
export function parseObjectPlan(text: string): ObjectPlan {
  return parseWorkloadPlan(text, objectPlanSchema, OBJECTS);
}
