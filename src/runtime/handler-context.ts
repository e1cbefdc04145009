import type { Pid } from "../kernel/ids.ts";
import type { BlockedCall } from "./callbacks.ts";
import type { Delivery } from "./delivery.ts";
import type { ReplyTo } from "./reply.ts";
import type { HandlerContext, Process } from "./types.ts";

interface HandlingProcess extends Process {
  isAwaited(reply: ReplyTo | undefined): boolean;
  discard(call: Delivery): void;
}

/** The second argument of a handler. */
export class Context implements HandlerContext {
  readonly self: HandlingProcess;
  readonly from: Pid | undefined;
  readonly token: bigint | undefined;
  readonly missed: number;
  /** Undefined if the message is not a call. */
  readonly #call: Delivery | undefined;

  constructor(self: HandlingProcess, delivery: Delivery, token: bigint | undefined, missed: number) {
    this.self = self;
    this.from = delivery.from;
    this.token = token;
    this.missed = missed;
    this.#call = delivery.reply === undefined ? undefined : delivery;
  }

  get isCall(): boolean {
    return this.#call !== undefined;
  }

  /** A bound function, because handlers destructure their context. */
  get isAwaited(): () => boolean {
    return () => this.self.isAwaited(this.#call?.reply);
  }

  get signal(): AbortSignal {
    return this.self.signal;
  }

  /** Returns the call that waits for the handler's result. Undefined if the message is not a call. */
  static callerOf(context: HandlerContext): BlockedCall | undefined {
    return #call in context ? context.#call?.reply : undefined;
  }

  /** Drops a call's message once the handler no longer needs it, so that it stops counting against `limits.inboundBytes`. */
  static discardMessage(context: HandlerContext): void {
    if (#call in context && context.#call !== undefined) context.self.discard(context.#call);
  }
}

export const { callerOf, discardMessage } = Context;
