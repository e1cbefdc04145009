import type { Pid } from "../../../src/kernel/ids.ts";

/** What a process says to another. */
export interface Said {
  readonly from: Pid;
  /** Counts up for each sender, however it says it and to whomever. */
  readonly number: number;
}

export function isSaid(message: unknown): message is Said {
  return typeof message === "object" && message !== null && "from" in message && "number" in message;
}
