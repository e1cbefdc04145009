import { z } from "zod";

/** The index of a node, or of a process on its node. */
export const indexSchema = z.number().int().min(0).max(63);
export const millisecondsSchema = z.number().min(0).max(600_000);
export const startTimeSchemaField = { atMs: millisecondsSchema };
