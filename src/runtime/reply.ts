import {
  CallCircleError,
  CallFailedError,
  LimitExceededError,
  NoSuchProcessError,
  type RollcallError,
} from "../kernel/errors.ts";
import type { HashTable } from "../kernel/hash-table.ts";
import type { NodeId, Pid } from "../kernel/ids.ts";
import { NAME_BYTES } from "../kernel/text.ts";
import { Value } from "../kernel/value.ts";
import type { ByteLimit } from "../kernel/value-walk.ts";
import { USER } from "../wire/frame.ts";
import { tooLargeForBus } from "../wire/least-payload.ts";
import { type FailureCause, type UserMessage, userMessages } from "../wire/message-wire.ts";
import type { Outbox } from "../wire/outbox.ts";
import { exitReason } from "../wire/reason.ts";
import { trace, traced, traceOf } from "../wire/trace-wire.ts";
import type { BlockedCall } from "./callbacks.ts";
import type { PendingCall } from "./calls.ts";
import { notBegun } from "./not-begun.ts";

/** Why a call was not answered. */
export interface Failure {
  readonly cause: FailureCause;
  /** What the handler threw, for `threw`. */
  readonly error?: unknown;
  /** The name and value of the limit, for `mailboxFull`. */
  readonly limit?: string | undefined;
  readonly allowed?: number | undefined;
  /** Who waits for whom, for `circle`. */
  readonly circle?: readonly Pid[] | undefined;
}

/** Whoever waits for the answer to a call. */
export interface ReplyTo extends BlockedCall {
  /** The handler's turn has come. False: nobody waits any more, so it is not to begin. */
  begin(nowMs: number): boolean;
  /** As far as is known here, nobody waits any more. */
  isOver(nowMs: number): boolean;
  answer(value: unknown): void;
  fail(failure: Failure): void;
}

/** A caller on this node. It is given copies, as one elsewhere would be. */
export class LocalReply implements ReplyTo {
  readonly #call: PendingCall;
  readonly #limit: ByteLimit;

  constructor(call: PendingCall, limit: ByteLimit) {
    this.#call = call;
    this.#limit = limit;
  }

  get expiresAtMs(): number {
    return this.#call.dueAtMs;
  }

  get timeoutMs(): number {
    return this.#call.timeoutMs;
  }

  begin(nowMs: number): boolean {
    return !this.isOver(nowMs);
  }

  isOver(nowMs: number): boolean {
    return this.#call.settled || nowMs >= this.expiresAtMs;
  }

  explain(reason: string): void {
    this.#call.blocker ??= reason;
  }

  answer(value: unknown): void {
    try {
      this.#call.resolve(encodeAnswer(value, this.#limit).get());
    } catch (error) {
      this.fail({ cause: "threw", error });
    }
  }

  fail(failure: Failure): void {
    this.#call.reject(callError(this.#call.callee, { ...failure, error: asReceived(failure.error) }));
  }
}

/** What a `RemoteReply` needs of its node. */
export interface ReplyChannel {
  readonly outbox: Outbox;
  readonly message: ByteLimit;
  /** Not even that it failed could be told to the caller. */
  onReplyDropped(error: unknown): void;
}

/** An answer of this size is no larger than the error that would replace it, so it may use the room that is reserved for that. */
const BRIEF_ANSWER_BYTES = 128;

/** A call as it arrived. */
interface ArrivedCall {
  readonly from: NodeId;
  readonly id: number;
  readonly timeoutMs: number;
  readonly atMs: number;
  /** How long it was under way, as far as that is known. */
  readonly lateMs: number;
}

/** A caller on another node. */
export class RemoteReply implements ReplyTo {
  readonly expiresAtMs: number;
  readonly #channel: ReplyChannel;
  readonly #call: ArrivedCall;
  /** The calls of that node which have no answer. */
  readonly #waiting: HashTable<number, RemoteReply>;
  #isOver = false;
  #isExplained = false;

  constructor(channel: ReplyChannel, call: ArrivedCall, waiting: HashTable<number, RemoteReply>) {
    this.#channel = channel;
    this.#call = call;
    this.#waiting = waiting;
    this.expiresAtMs = call.atMs + call.timeoutMs - call.lateMs;
    waiting.set(call.id, this);
  }

  get timeoutMs(): number {
    return this.#call.timeoutMs;
  }

  /** The caller has given up. */
  takeBack(): void {
    this.#waiting.delete(this.#call.id);
    this.#isOver = true;
  }

  begin(nowMs: number): boolean {
    const { atMs, id, timeoutMs } = this.#call;
    if (!this.isOver(nowMs)) return true;
    this.#waiting.delete(id);
    if (this.#isOver) return false;
    // That it was late is a conclusion from clocks: the caller knows better.
    if (nowMs < atMs + timeoutMs) this.#sendBrief({ kind: "tooLate", call: id });
    return false;
  }

  isOver(nowMs: number): boolean {
    return this.#isOver || nowMs >= this.expiresAtMs;
  }

  explain(reason: string): void {
    if (this.#isOver || this.#isExplained) return;
    this.#isExplained = true;
    // A text on the wire has at most `NAME_BYTES`. The replacement for a character that is cut takes three.
    const by = Buffer.from(reason).toString("utf8", 0, NAME_BYTES - 3);
    this.#trySend({ kind: "blocked", call: this.#call.id, by });
  }

  answer(value: unknown): void {
    this.#waiting.delete(this.#call.id);
    const { message, outbox } = this.#channel;
    let bytes: number | undefined;
    try {
      const { bytes: payload } = encodeAnswer(value, message);
      bytes = payload.length;
      const encoded = userMessages.encode({ kind: "reply", call: this.#call.id, payload });
      if (bytes <= BRIEF_ANSWER_BYTES && outbox.sendBrief(this.#call.from, encoded)) return;
      outbox.checkRoom(USER, encoded, this.#call.from);
      outbox.sendTo(this.#call.from, USER, encoded);
    } catch (error) {
      this.fail({ cause: "threw", error: bytes === undefined ? error : noRoom(error, bytes) });
    }
  }

  fail(failure: Failure): void {
    if (this.#isOver) return;
    const { allowed, cause, circle, error, limit } = failure;
    this.#waiting.delete(this.#call.id);
    this.#isOver = true;
    const told = { kind: "failure", call: this.#call.id, cause, mailbox: allowed, circle, limit } as const;
    if (cause !== "threw") {
      this.#sendBrief({ ...told, reason: undefined, trace: undefined });
      return;
    }
    const reason = { kind: "error", error } as const;
    // Where there is no room for all of it, the caller learns at least that it failed.
    const isSent =
      this.#trySend({ ...told, reason, trace: traceOf(error) }) ||
      this.#trySend({ ...told, reason, trace: undefined });
    if (!isSent) this.#sendBrief({ ...told, reason: { kind: "error", error: UNTOLD }, trace: undefined });
  }

  #trySend(message: UserMessage): boolean {
    return this.#channel.outbox.sendBrief(this.#call.from, userMessages.encode(message));
  }

  #sendBrief(message: UserMessage): void {
    if (!this.#trySend(message))
      this.#channel.onReplyDropped(new Error("Too much data is waiting for the bus."));
  }
}

export const UNTOLD = new Error(
  "The handler threw an error. It is too large to send, or too much data is waiting for the bus.",
);

/** The encoded answer is within `limits.messageBytes`, and does not get out all the same. */
export function noRoom(error: unknown, bytes: number): unknown {
  if (!(error instanceof LimitExceededError)) return error;
  const { allowed, limit } = error;
  if (limit !== "outboundBytes") return tooLargeForBus("The answer", bytes, allowed);
  const what = `The answer has ${bytes} bytes, and too much data is waiting for the bus`;
  return new LimitExceededError(limit, allowed, what);
}

/** Whether the cause of a failed call is `noRoom`: its handler has succeeded. Only the text of an error crosses the wire intact. */
export function isUnsentAnswer(cause: unknown): boolean {
  return (
    cause instanceof Error &&
    /^The answer (?:has \d+ bytes, and|is too large for the bus)/.test(cause.message)
  );
}

/** A called process does not hold the strict name by which it was called, and its handler was not run. Callers look it up anew. */
export class NotHolderError extends NoSuchProcessError {}

/** What the caller's promise rejects with. */
export function callError(callee: Pid, failure: Failure): RollcallError {
  switch (failure.cause) {
    case "notHolder":
      return new NotHolderError(callee);
    case "noSuchProcess":
      return new NoSuchProcessError(callee);
    case "mailboxFull":
      return refusalError(callee, failure.limit ?? "mailbox", failure.allowed ?? 0);
    case "threw":
      return new CallFailedError(callee, failure.error);
    case "circle":
      return new CallCircleError(failure.circle ?? [callee, callee]);
  }
}

/** The error of a call that was refused before it began. @param callee a pid, or the words for an object */
export function refusalError(callee: string, limit: string, allowed: number): LimitExceededError {
  const what =
    limit === "timeoutMs"
      ? `The call has not begun: ${callee} is too busy to answer it in time`
      : limit === "inboundBytes"
        ? `The call has not begun: queued messages take too much memory on the node of ${callee}`
        : `The call has not begun: the mailbox of ${callee} is full`;
  const error = new LimitExceededError(
    limit,
    allowed,
    what,
    limit === "timeoutMs" ? `timeoutMs is ${allowed}` : undefined,
  );
  return notBegun(error);
}

function encodeAnswer(value: unknown, limit: ByteLimit): Value {
  return Value.encode(value, limit, "answer");
}

/** An error as it would arrive on another node: so that a caller sees the same wherever the callee lives. */
function asReceived(error: unknown): unknown {
  const reason = exitReason.read(exitReason.write({ kind: "error", error }));
  if (reason.kind !== "error") return error;
  const behind = traceOf(error);
  return traced(reason.error, behind === undefined ? undefined : trace.read(trace.write(behind)));
}
