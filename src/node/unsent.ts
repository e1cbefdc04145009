import { BusClosedError, LimitExceededError } from "../kernel/errors.ts";
import type { NodeId } from "../kernel/ids.ts";
import { runCaught } from "../kernel/user-code.ts";
import type { MessageCounts } from "../runtime/counts.ts";
import type { Logger } from "../runtime/logger.ts";
import { noRoom, UNTOLD } from "../runtime/reply.ts";
import { userMessages } from "../wire/message-wire.ts";
import type { NodeCore } from "./core.ts";
import type { Refusal } from "./options.ts";

/**
 * A call or its answer waited for the bus, which takes less in one message now that it is back. So it never leaves, and whoever
 * waits for what comes of it is told: a caller here, or one there.
 */
export function failUnsent(
  { calls, counts, outbox }: Pick<NodeCore, "calls" | "counts" | "outbox">,
  to: NodeId,
  message: Uint8Array,
  error: LimitExceededError,
): void {
  for (const unsent of userMessages.decodeAll(message)) {
    if (unsent.kind === "call") calls.find(to, unsent.call)?.reject(error);
    if (unsent.kind !== "reply" && unsent.kind !== "failure") continue;
    const cause = unsent.kind === "reply" ? noRoom(error, unsent.payload.length) : UNTOLD;
    const failure = userMessages.encode({
      kind: "failure",
      call: unsent.call,
      cause: "threw",
      reason: { kind: "error", error: cause },
      ...{ mailbox: undefined, trace: undefined, circle: undefined, limit: undefined },
    });
    if (!outbox.sendBrief(to, failure)) counts.messages.repliesDropped += 1;
  }
}

/** What becomes of messages that `send`, `publish` and the broadcasts of topics cannot send now. */
export class SendFailures {
  readonly #onRefused: ((error: Refusal) => void) | undefined;
  readonly #counts: MessageCounts;
  readonly #logger: Logger;

  constructor(onRefused: ((error: Refusal) => void) | undefined, counts: MessageCounts, logger: Logger) {
    this.#onRefused = onRefused;
    this.#counts = counts;
    this.#logger = logger;
  }

  /** @throws the error, unless the user asked to be told of it instead */
  take(error: unknown): void {
    const isRefusal = error instanceof LimitExceededError || error instanceof BusClosedError;
    if (this.#onRefused === undefined || !isRefusal) throw error;
    this.#counts.refused += 1;
    runCaught(
      () => this.#onRefused?.(error),
      // It would end the very program that asked for no throws.
      (failure) => this.#logger.warn({ error: failure }, "The function onRefused threw an error."),
    );
  }
}
