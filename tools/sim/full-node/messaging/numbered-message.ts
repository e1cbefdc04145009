import type { Pid } from "../../../../src/kernel/ids.ts";

/** A test message from one process to another. */
export interface NumberedMessage {
  readonly from: Pid;
  /** A sequence number per sender, shared across all receivers and all ways of sending. */
  readonly number: number;
}

export function isNumberedMessage(message: unknown): message is NumberedMessage {
  return typeof message === "object" && message !== null && "from" in message && "number" in message;
}
