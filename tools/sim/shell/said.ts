import type { Pid } from "../../../src/kernel/ids.ts";

/** A test message from one process to another. */
export interface Said {
  readonly from: Pid;
  /** A sequence number per sender, shared across all receivers and all ways of sending. */
  readonly number: number;
}

export function isSaid(message: unknown): message is Said {
  return typeof message === "object" && message !== null && "from" in message && "number" in message;
}
