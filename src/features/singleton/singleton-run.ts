import { describeValue } from "../../kernel/errors/describe-value.ts";
import { InvalidArgumentError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { Value } from "../../kernel/values/value.ts";
import type { NodeCore } from "../../node/core.ts";
import type { CallbackName } from "../../runtime/callbacks/callbacks.ts";
import { undelivered } from "../../runtime/calls/reply.ts";
import type { Delivery } from "../../runtime/processes/delivery.ts";
import { callOf } from "../../runtime/processes/handler-context.ts";
import type { Handler, HandlerContext } from "../../runtime/types.ts";
import { deferred } from "../../runtime/waiting/waits.ts";
import type { Role, Running, Started } from "./types.ts";

const BAD_RESULT =
  "The start of a singleton returned something that cannot stop it. Return a function, { stop, handle }, or nothing and listen to signal.";

/** Runs the user's code for one run of a singleton: `start`, the message handler, and `stop`. */
export class SingletonRun<T> {
  readonly #core: NodeCore;
  readonly #name: string;
  readonly #stopSignal: AbortSignal;
  readonly #started = deferred<void>();
  #running: Running<T> | undefined;
  #isCleanup = false;
  /** The call that has left the mailbox, but has not been passed to the user's handler. */
  #heldCall: Delivery | undefined;
  #waitsFor: "start" | "handle" | "stop" = "start";
  /** Resolves when the handler has finished with the current message. */
  idle: Promise<unknown> = Promise.resolve();

  constructor(core: NodeCore, name: string, stopSignal: AbortSignal) {
    this.#core = core;
    this.#name = name;
    this.#stopSignal = stopSignal;
  }

  /** True if `start` returned a function. That is the only way to end such a job, so it is also called when the name is lost. */
  get hasCleanup(): boolean {
    return this.#isCleanup;
  }

  /** Names the callback that a message to the singleton is currently waiting for. */
  describe(): CallbackName {
    return this.#nameOf(this.#waitsFor);
  }

  async start(start: (role: Role<T>) => Started<T>, role: Role<T>): Promise<void> {
    const result: unknown = await this.#run("start", () => start(role));
    this.#isCleanup = typeof result === "function";
    this.#running = this.#isCleanup ? { stop: result as () => T } : this.#validateResult(result);
    this.#waitsFor = "handle";
    this.#started.resolve();
  }

  async stop(): Promise<T | undefined> {
    this.#waitsFor = "stop";
    return this.#run("stop", () => this.#running?.stop?.());
  }

  /** Encodes the result of `stop` for the handover. @throws InvalidArgumentError, LimitExceededError */
  encodeResult(result: T): Value | undefined {
    try {
      return Value.encode(result, this.#core.message, "what stop() returned");
    } catch (error) {
      // Ignore a result that cannot be encoded: a cleanup such as `() => server.close()` does not mean to hand anything over.
      if (this.#isCleanup && error instanceof InvalidArgumentError) return undefined;
      throw error;
    }
  }

  async handle(message: unknown, context: HandlerContext): Promise<unknown> {
    this.#heldCall = callOf(context);
    await this.#started.promise;
    // The singleton is stopping, so never start the handler. When the process exits, the caller learns that the call did not
    // start.
    if (this.#stopSignal.aborted) return new Promise(() => undefined);
    this.#heldCall = undefined;
    if (this.#running?.handle === undefined && context.isCall)
      throw new Error(`The singleton "${this.#name}" has no function "handle".`);
    const answer = (async () => this.#running?.handle?.(message, context))();
    this.idle = answer.catch(() => undefined);
    return answer;
  }

  /** Called when the process ends. Without it, a call that never reached `handle` would fail as one that may have run. */
  refuseHeldCall(): void {
    this.#heldCall?.reply?.fail(undelivered(this.#heldCall));
  }

  /**
   * Validates the result of `start`. The job is already running, so an invalid result only logs a warning, and its valid parts
   * are used.
   */
  #validateResult(result: unknown): Running<T> {
    if (result === undefined || result === null) return {};
    const { handle, stop } = result as Record<keyof Running<T>, unknown>;
    const parts = [handle, stop].filter((part) => part !== undefined);
    const isEmpty =
      Object.getPrototypeOf(result) === Object.prototype &&
      Object.values(result).every((part) => part === undefined);
    if (parts.length === 0 ? !isEmpty : parts.some((part) => typeof part !== "function"))
      this.#core.logger.warn({ singleton: this.#name, returned: describeValue(result) }, BAD_RESULT);
    return {
      ...(typeof handle === "function" && { handle: handle.bind(result) as Handler }),
      ...(typeof stop === "function" && { stop: stop.bind(result) as () => T }),
    };
  }

  #run<R>(callback: string, run: () => R): R | Promise<Awaited<R>> {
    return this.#core.callbacks.run({ describe: () => this.#nameOf(callback) }, run);
  }

  #nameOf(callback: string): CallbackName {
    const name = this.#name;
    return { callback, subject: `singleton ${quote(name)}`, details: { singleton: name } };
  }
}
