import type { Pid } from "../kernel/ids.ts";
import type { BlockedCall } from "./callbacks.ts";
import type { Delivery } from "./delivery.ts";
import type { ReplyTo } from "./reply.ts";
import type { HandlerContext, Process } from "./types.ts";

interface HandlingProcess extends Process {
  isAwaited(reply: ReplyTo | undefined): boolean;
}

/** The second argument of a handler. */
export class Context implements HandlerContext {
  readonly self: HandlingProcess;
  readonly from: Pid | undefined;
  readonly token: bigint | undefined;
  readonly missed: number;
  readonly #reply: ReplyTo | undefined;

  constructor(self: HandlingProcess, delivery: Delivery, token: bigint | undefined, missed: number) {
    this.self = self;
    this.from = delivery.from;
    this.token = token;
    this.missed = missed;
    this.#reply = delivery.reply;
  }

  get isCall(): boolean {
    return this.#reply !== undefined;
  }

  /** A bound function, because handlers destructure their context. */
  get isAwaited(): () => boolean {
    return () => this.self.isAwaited(this.#reply);
  }

  get signal(): AbortSignal {
    return this.self.signal;
  }

  /** The caller that waits for what a handler returns. Undefined: the message is no call. */
  static callerOf(context: HandlerContext): BlockedCall | undefined {
    return #reply in context ? context.#reply : undefined;
  }
}

export const { callerOf } = Context;
