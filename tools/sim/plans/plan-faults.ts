import { z } from "zod";
import { indexSchema, jobSchemaFields, millisecondsSchema, startTimeSchemaField } from "./plan-fields.ts";

/** An injected fault, or a node that joins or leaves. */
export const faultSchema = z.discriminatedUnion("kind", [
  /**
   * Partitions the network into sides. With `blackHole`, probes across the partition are lost instead of getting "no
   * responders".
   */
  z.object({
    kind: z.literal("cut"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    sides: z.array(z.array(indexSchema)),
    blackHole: z.boolean(),
  }),
  /**
   * Drops frames in one direction. With `share`, only that random fraction is dropped, so the middle of a burst may be
   * lost.
   */
  z.object({
    kind: z.literal("deaf"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    from: indexSchema,
    to: indexSchema,
    share: z.number().gt(0).max(1).optional(),
  }),
  /** Delays frames in one direction by `byMs`. */
  z.object({
    kind: z.literal("clog"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    from: indexSchema,
    to: indexSchema,
    byMs: millisecondsSchema,
  }),
  /**
   * Duplicates frames in one direction. Nodes drop duplicates before their state machine, so the machine tier ignores
   * this fault.
   */
  z.object({
    kind: z.literal("repeat"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    from: indexSchema,
    to: indexSchema,
  }),
  /** Disconnects a node from the bus. It notices after `noticeMs`, and what it sends until then is silently lost. */
  z.object({
    kind: z.literal("disconnect"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    node: indexSchema,
    noticeMs: millisecondsSchema,
  }),
  /** Disconnects all nodes from the bus. Each reconnects at a random time within `spreadMs` after the outage. */
  z.object({
    kind: z.literal("busRestart"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    spreadMs: millisecondsSchema,
  }),
  /** The server disconnects a node that reads too slowly. Frames in flight to it are lost. */
  z.object({
    kind: z.literal("slowConsumer"),
    ...startTimeSchemaField,
    node: indexSchema,
    forMs: millisecondsSchema,
  }),
  /** Pauses the node's OS process. */
  z.object({
    kind: z.literal("pause"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    node: indexSchema,
  }),
  /** The node runs one synchronous job in each turn of its event loop. Machine tier only. */
  z.object({
    kind: z.literal("busy"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    node: indexSchema,
    ...jobSchemaFields,
  }),
  z.object({ kind: z.literal("crash"), ...startTimeSchemaField, node: indexSchema }),
  /** Starts a new incarnation of the node. If the old one is still running, it is killed at the same moment. */
  z.object({ kind: z.literal("restart"), ...startTimeSchemaField, node: indexSchema }),
  /** Starts a node at a new index with the name of node `of`, provided that this node is unreachable. Machine tier only. */
  z.object({ kind: z.literal("successor"), ...startTimeSchemaField, node: indexSchema, of: indexSchema }),
  /** Shuts a node down gracefully. With `drains`, its processes finish their work first. */
  z.object({
    kind: z.literal("depart"),
    ...startTimeSchemaField,
    node: indexSchema,
    drains: z.boolean().optional(),
  }),
  /** The node's clock runs faster or slower by the factor `rate`. */
  z.object({
    kind: z.literal("drift"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    node: indexSchema,
    rate: z.number().min(0.5).max(2),
  }),
  /** The node's wall clock jumps by `byMs`. */
  z.object({ kind: z.literal("step"), ...startTimeSchemaField, node: indexSchema, byMs: z.number() }),
  /** Permanently lowers the bus servers' maximum frame size. Shell tier only. */
  z.object({ kind: z.literal("narrow"), ...startTimeSchemaField, bytes: z.number().int().min(1_024) }),
  /**
   * A link between bus servers holds all frames, and loses none. `link` is an index into `network.links`. Shell tier
   * only.
   */
  z.object({
    kind: z.literal("stall"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    link: indexSchema,
  }),
  /** A link between bus servers loses all frames, and probes across it get "no responders". Shell tier only. */
  z.object({
    kind: z.literal("break"),
    ...startTimeSchemaField,
    forMs: millisecondsSchema,
    link: indexSchema,
  }),
]);
export type PlannedFault = z.infer<typeof faultSchema>;
