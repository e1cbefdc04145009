import { messageOf } from "../kernel/errors.ts";
import type { Key } from "./store.ts";

/** The status report that a host sends on request. Newer versions may add fields. */
export interface HostReport {
  /** Number of objects running on the host. */
  readonly active: number;
  /** Number of shards that calls are waiting for, because another node holds them or no lease is available, and the longest wait. */
  readonly awaited: { readonly shards: number; readonly forMs: number };
  /** Objects whose last start failed recently, sorted by consecutive failures, most first. */
  readonly failing: readonly FailingObject[];
}

export interface FailingObject {
  readonly key: Key;
  readonly times: number;
  readonly reason: string;
}

/** Limits on the number of failing objects in a report, and on the length of each error message. */
export const MAX_FAILING = 10;
const REASON_CHARS = 500;

export function reasonOf(error: unknown): string {
  return messageOf(error).slice(0, REASON_CHARS).toWellFormed();
}

/** Parses a host's reply. Returns undefined if it is not a report. */
export function readReport(answer: unknown): HostReport | undefined {
  if (!Array.isArray(answer) || typeof answer[1] !== "object" || answer[1] === null) return undefined;
  const { active, awaited, failing } = answer[1] as Partial<HostReport>;
  if (typeof active !== "number" || typeof awaited !== "object" || !Array.isArray(failing)) return undefined;
  return { active, awaited, failing };
}
