import {
  BusClosedError,
  InvalidArgumentError,
  LimitExceededError,
  RollcallError,
} from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { markUnsentAnswer } from "../../kernel/errors/unsent-answer.ts";
import { isPid, type NodeId } from "../../kernel/ids.ts";
import { runCaught } from "../../kernel/user-code.ts";
import { DEFAULT_SCOPE } from "../../machine/scope-set.ts";
import { briefTraceOf, UNSENDABLE_ERROR, unsentReplyError } from "../../runtime/calls/reply.ts";
import { USER } from "../../wire/frame.ts";
import { userMessages } from "../../wire/message-wire.ts";
import { framingBytes } from "../../wire/outgoing-frame.ts";
import { undeliverable } from "../../wire/payload-limit.ts";
import type { NodeCore } from "../core.ts";

const ADDRESSED_TO = " The message was for ";
/** The paths of errors that are about the address or the options, to which the receiver adds nothing. */
const MISUSE_PATH = /^(to|group|topic|options)\b/;

/**
 * Fails a queued call or reply that no longer fits, because the bus has a smaller size limit after a reconnect, or on the way to
 * its receiver. The message never arrives, so the local or remote caller gets an error.
 *
 * @returns the failures that take the place of replies. If they were sent later, the caller could take its calls for lost
 */
export function failUnsent(
  { calls, counts }: Pick<NodeCore, "calls" | "counts">,
  to: NodeId,
  message: Uint8Array,
  error: LimitExceededError,
  why: "large" | "undeliverable",
): readonly Uint8Array[] {
  const failures: Uint8Array[] = [];
  const replyError = (bytes: number): unknown =>
    why === "large"
      ? unsentReplyError(error, bytes)
      : markUnsentAnswer(undeliverable(bytes), "tooLargeForBus");
  for (const unsent of userMessages.decodeAll(message)) {
    if (unsent.kind === "call") calls.find(to, unsent.call)?.reject(error);
    if (unsent.kind !== "reply" && unsent.kind !== "failure") continue;
    const cause = unsent.kind === "reply" ? replyError(unsent.payload.length) : UNSENDABLE_ERROR;
    const failure = userMessages.encode({
      kind: "failure",
      call: unsent.call,
      cause: "threw",
      reason: { kind: "error", error: cause },
      ...{ mailbox: undefined, trace: briefTraceOf(cause), circle: undefined, limit: undefined },
      ...{ isNotBegun: false, isBehindAsync: false, isDraining: false },
    });
    if (framingBytes(USER) + failure.length <= error.allowed) failures.push(failure);
    else counts.messages.repliesDropped += 1;
  }
  return failures;
}

/**
 * Handles an error of `send`, `publish` or a topic broadcast.
 *
 * @param to the address as the caller gave it, `{ group, scope }` or `{ topic }`
 * @throws the error, unless it is a refusal and the user has set `onRefused`
 */
export function handleSendFailure(
  { counts, logger, onRefused }: NodeCore,
  error: unknown,
  to: unknown,
): void {
  // A schema or a getter of the message can throw an error that is frozen, or that belongs to another send.
  if (error instanceof RollcallError && Object.isExtensible(error) && !error.message.includes(ADDRESSED_TO)) {
    const isMisuse = error instanceof InvalidArgumentError && MISUSE_PATH.test(error.path);
    const receiver = isMisuse ? undefined : describeReceiver(to);
    if (receiver !== undefined)
      error.message += `${error.message.endsWith(".") ? "" : "."}${ADDRESSED_TO}${receiver}.`;
    // The frames of the encoder or the outbox can fill the original stack, which then lacks the caller's line.
    Error.captureStackTrace(error, handleSendFailure);
  }
  const isRefusal = error instanceof LimitExceededError || error instanceof BusClosedError;
  if (onRefused === undefined || !isRefusal) throw error;
  counts.messages.refused += 1;
  runCaught(
    () => onRefused(error),
    // Only log it: rethrowing would crash a program that set `onRefused` to avoid exceptions.
    (failure) => logger.warn({ error: failure }, "The function onRefused threw an error."),
  );
}

/** Returns undefined for an invalid address, because a send can fail before it checks the address. */
function describeReceiver(to: unknown): string | undefined {
  const {
    group,
    key,
    name,
    object,
    pid = to,
    scope,
    service,
    strictName,
    topic,
  } = Object(to) as Readonly<Record<string, unknown>>;
  if (isPid(pid)) return `the process ${pid}`;
  const inScope = typeof scope === "string" && scope !== DEFAULT_SCOPE ? ` in scope ${quote(scope)}` : "";
  if (typeof strictName === "string") return `the strict name ${quote(strictName)}${inScope}`;
  if (typeof name === "string") return `the name ${quote(name)}${inScope}`;
  if (typeof group === "string") return `the group ${quote(group)}${inScope}`;
  if (typeof object === "string") return `the object ${quote(key)} of type ${quote(object)}`;
  if (typeof service === "string") return `the service ${quote(service)}`;
  return typeof topic === "string" ? `the topic ${quote(topic)}` : undefined;
}
