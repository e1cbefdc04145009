import { BusClosedError, LimitExceededError } from "../../kernel/errors/errors.ts";
import type { NodeId } from "../../kernel/ids.ts";
import type { Logger } from "../../kernel/logging/logger.ts";
import { runCaught } from "../../kernel/user-code.ts";
import { UNSENDABLE_ERROR, unsentReplyError } from "../../runtime/calls/reply.ts";
import type { MessageCounts } from "../../runtime/telemetry/counts.ts";
import { USER } from "../../wire/frame.ts";
import { userMessages } from "../../wire/message-wire.ts";
import { framingBytes } from "../../wire/outgoing-frame.ts";
import type { NodeCore } from "../core.ts";
import type { Refusal } from "../options.ts";

/**
 * Fails a queued call or reply that no longer fits, because the bus has a smaller size limit after a reconnect. The message is
 * never sent, so the local or remote caller gets an error.
 *
 * @returns the failures that take the place of replies. If they were sent later, the caller could take its calls for lost
 */
export function failUnsent(
  { calls, counts }: Pick<NodeCore, "calls" | "counts">,
  to: NodeId,
  message: Uint8Array,
  error: LimitExceededError,
): readonly Uint8Array[] {
  const failures: Uint8Array[] = [];
  for (const unsent of userMessages.decodeAll(message)) {
    if (unsent.kind === "call") calls.find(to, unsent.call)?.reject(error);
    if (unsent.kind !== "reply" && unsent.kind !== "failure") continue;
    const cause = unsent.kind === "reply" ? unsentReplyError(error, unsent.payload.length) : UNSENDABLE_ERROR;
    const failure = userMessages.encode({
      kind: "failure",
      call: unsent.call,
      cause: "threw",
      reason: { kind: "error", error: cause },
      ...{ mailbox: undefined, trace: undefined, circle: undefined, limit: undefined },
      ...{ isNotBegun: false, isBehindAsync: false, isDraining: false },
    });
    if (framingBytes(USER) + failure.length <= error.allowed) failures.push(failure);
    else counts.messages.repliesDropped += 1;
  }
  return failures;
}

/** Handles errors of `send`, `publish` and topic broadcasts: throws them, or passes them to `onRefused`. */
export class SendFailures {
  readonly #onRefused: ((error: Refusal) => void) | undefined;
  readonly #counts: MessageCounts;
  readonly #logger: Logger;

  constructor(onRefused: ((error: Refusal) => void) | undefined, counts: MessageCounts, logger: Logger) {
    this.#onRefused = onRefused;
    this.#counts = counts;
    this.#logger = logger;
  }

  /** @throws the error, unless it is a refusal and the user has set `onRefused` */
  handle(error: unknown): void {
    const isRefusal = error instanceof LimitExceededError || error instanceof BusClosedError;
    if (this.#onRefused === undefined || !isRefusal) throw error;
    this.#counts.refused += 1;
    runCaught(
      () => this.#onRefused?.(error),
      // Only log it: rethrowing would crash a program that set `onRefused` to avoid exceptions.
      (failure) => this.#logger.warn({ error: failure }, "The function onRefused threw an error."),
    );
  }
}
