import {
  BusClosedError,
  LimitExceededError,
  NodeDownError,
  TimeoutError,
} from "../../kernel/errors/errors.ts";
import type { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import type { TracePosition } from "../../kernel/telemetry/span-context.ts";
import type { Counts, DiscardReason } from "./counts.ts";

/** The warning about a discard. */
interface DiscardWarning {
  readonly details?: object;
  /** A constant text that says more than the reason's own. */
  readonly message?: string | undefined;
  readonly trace?: TracePosition | undefined;
}

/** Counts accepted one-way messages that will not be handled, and warns at a limited rate. No other code counts them. */
export type Discard = (reason: DiscardReason, messages?: number, warning?: DiscardWarning) => void;

const WARNINGS: Readonly<Record<DiscardReason, string | undefined>> = {
  // Gateways send to ended processes and free names all day.
  noReceiver: undefined,
  receiverEnded: "Queued messages were dropped, because their process has lost its name and was ended.",
  mailboxFull: "Messages were dropped, because a mailbox is full.",
  limit: "Messages were dropped, because they exceed a limit.",
  timeout: "Messages were dropped, because no receiver took them in time.",
  nodeDown: "Queued messages were dropped, because the node of their receiver is down.",
  tooEarly: "Messages were dropped, because their sender did not join the cluster in time.",
  draining:
    "Messages from other nodes were dropped, because this node is draining and its acceptMs has passed.",
  // The shell logs their total, because a rate-limited warning would count only the first mailbox.
  stopped: undefined,
};

/** Returns the reason for a message that travels as a call, if that call has failed. */
export function discardReasonOf(error: unknown): DiscardReason {
  if (error instanceof LimitExceededError) return "limit";
  if (error instanceof NodeDownError) return "nodeDown";
  if (error instanceof BusClosedError) return "stopped";
  return error instanceof TimeoutError ? "timeout" : "noReceiver";
}

export function createDiscard(counts: Counts, log: LogLimiter): Discard {
  return (reason, messages = 1, warning) => {
    if (messages === 0) return;
    counts.discarded[reason] += messages;
    counts.messages[reason === "mailboxFull" || reason === "tooEarly" ? reason : "undelivered"] += messages;
    const message = warning?.message ?? WARNINGS[reason];
    if (message !== undefined) log.warn({ ...warning?.details, reason, messages }, message, warning?.trace);
  };
}
