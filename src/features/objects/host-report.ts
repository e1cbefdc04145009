import { messageOf } from "../../kernel/errors/errors.ts";
import { valueOfReply } from "./messages.ts";
import type { Key } from "./store.ts";

/** The status report that a host sends on request. Newer versions may add fields. */
export interface HostReport {
  /** Number of objects running on the host. */
  readonly active: number;
  /** Number of shards that calls are waiting for, because another node holds them or no lease is available, and the longest wait. */
  readonly awaited: { readonly shards: number; readonly forMs: number };
  /** Objects whose last start failed recently, sorted by consecutive failures, most first. */
  readonly failing: readonly FailingObject[];
  /** Set if the host was asked to check its store, and the store does not work. */
  readonly storeFailure?: StoreFailure | undefined;
}

export interface StoreFailure {
  /** `check`: the store is unreachable or refused. Otherwise it answers, but the last loads or saves have all failed. */
  readonly request: "check" | "load" | "save";
  readonly reason: string;
}

export interface FailingObject {
  readonly key: Key;
  readonly times: number;
  readonly reason: string;
  /** Set if the store failed, and not the object's code or its stored data. */
  readonly byStore?: boolean | undefined;
}

/** How long a store has to answer a host's check. */
export const STORE_CHECK_MS = 3_000;

/** Limits on the number of failing objects in a report, and on the length of each error message. */
export const MAX_FAILING = 10;
const REASON_CHARS = 500;

export function reasonOf(error: unknown): string {
  return messageOf(error).slice(0, REASON_CHARS).toWellFormed();
}

/** Parses a host's reply. Returns undefined if it is not a report. */
export function readReport(answer: unknown): HostReport | undefined {
  const report = valueOfReply(answer);
  if (typeof report !== "object" || report === null) return undefined;
  const { active, awaited, failing, storeFailure } = report as Partial<HostReport>;
  if (typeof active !== "number" || typeof awaited !== "object" || !Array.isArray(failing)) return undefined;
  return { active, awaited, failing, storeFailure };
}
