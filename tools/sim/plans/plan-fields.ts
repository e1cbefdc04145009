import { z } from "zod";
import { JOB_POSITIONS } from "../cluster/busy-process-clock.ts";

/** The index of a node, or of a process on its node. */
export const indexSchema = z.number().int().min(0).max(63);
export const millisecondsSchema = z.number().min(0).max(600_000);
export const startTimeSchemaField = { atMs: millisecondsSchema };
export const jobSchemaFields = { jobMs: z.number().min(1), position: z.enum(JOB_POSITIONS) };
