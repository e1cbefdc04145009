import { CallFailedError, RollcallError } from "../../kernel/errors/errors.ts";
import { isInternal } from "../../kernel/internal-symbols.ts";
import type { TracingLogger } from "../../kernel/logging/logger.ts";
import type { TracePosition } from "../../kernel/telemetry/span-context.ts";
import { type Clock, monotonicNow } from "../../kernel/time/clock.ts";
import { isThenable } from "../../kernel/user-code.ts";

/**
 * Capturing a stack costs more than a call. So none is captured in advance while calls exceed this burst and rate. Those calls run
 * up a debt, or each short pause between them would allow a capture.
 */
const CAPTURES = { burst: 100, perMs: 1, maxDebt: 50 } as const;

/** These errors are not about the callee, or already say which argument of which function is wrong. */
const UNNAMED_CODES = new Set(["BUS_CLOSED", "INVALID_ARGUMENT"]);

/** The stack of a caller, captured when it began a request. */
export interface CallSite {
  readonly stack?: string;
}

type Abortable = { readonly signal?: AbortSignal | undefined } | undefined;

/**
 * Makes the error of a failed request lead to its caller. The error is created when a reply or a timer arrives, so its own stack has
 * only Rollcall's frames.
 */
export class Failures {
  readonly #clock: Clock;
  readonly #logger: TracingLogger;
  /** Errors that several requests share are changed only once. */
  readonly #explained = new WeakSet<RollcallError>();
  #capturesLeft: number = CAPTURES.burst;
  #countedAtMs = 0;

  constructor(clock: Clock, logger: TracingLogger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Captures the current stack. Returns undefined under load: `explain` then finds only callers that `await`. */
  capture(): CallSite | undefined {
    const nowMs = monotonicNow(this.#clock);
    const earned = (nowMs - this.#countedAtMs) * CAPTURES.perMs;
    const available = Math.min(CAPTURES.burst, this.#capturesLeft + earned);
    this.#capturesLeft = Math.max(-CAPTURES.maxDebt, available - 1);
    this.#countedAtMs = nowMs;
    if (available < 1) return undefined;
    // A custom `Error.prepareStackTrace` expects an error, with a name and a message.
    const site: CallSite = Object.create(Error.prototype);
    // This must not move into a tail call: Bun would drop the frame of `capture`, and then capture nothing.
    Error.captureStackTrace(site, this.capture);
    return site;
  }

  /**
   * Gives an error its caller's stack, and returns it. Call it where the rejection is caught, so that V8's async stack is there.
   *
   * @param call what was called, such as `"billing"` or `list("home").add()`. The message then names it, and the failure is logged
   */
  explain(error: unknown, site?: CallSite, wait?: Abortable, call?: string, trace?: TracePosition): unknown {
    // An abort reason, such as a lost lease, belongs to the signal's owner. It may be shared or frozen.
    const reason: unknown = wait?.signal?.reason;
    if (!(error instanceof RollcallError) || error === reason || error.code === "LEASE_LOST") return error;
    if (!this.#explained.has(error)) {
      this.#explained.add(error);
      if (call !== undefined && !UNNAMED_CODES.has(error.code)) error.message = withName(error, call);
      if (site === undefined) Error.captureStackTrace(error, this.explain);
      else setStack(error, site);
    }
    if (call !== undefined)
      this.#logger.debug({ call, code: error.code, error: error.message }, "A call failed.", trace);
    return error;
  }

  /**
   * Runs a public method between `capture` and `explain`. What `begin` throws becomes a rejection.
   *
   * @param finish turns the answer into the method's result, which saves a promise on a hot path
   * @param capturesStack if false, an error leads only to a caller that awaits it
   */
  async follow<A, T = A>(
    wait: Abortable,
    begin: () => A | Promise<A>,
    finish?: (answer: A, site?: CallSite) => T,
    capturesStack = true,
  ): Promise<T> {
    const site = capturesStack && !isInternal(wait) ? this.capture() : undefined;
    try {
      const begun = begin();
      const answer = (isThenable(begun) ? await begun : begun) as A;
      return finish === undefined ? (answer as unknown as T) : finish(answer, site);
    } catch (error) {
      throw this.explain(error, site, wait);
    }
  }
}

export function setStack(error: Error, site: CallSite): void {
  // Drop the site's heading. A custom `Error.prepareStackTrace` may put the frames on the same line.
  error.stack = `${error.name}: ${error.message}${String(site.stack).replace(/^(.*(?=\n)|Error)/, "")}`;
}

function withName(error: RollcallError, call: string): string {
  const { code, message } = error;
  if (error instanceof CallFailedError) {
    const byPid = `The call to ${error.callee}`;
    return message.startsWith(byPid) ? `The call to ${call}${message.slice(byPid.length)}` : message;
  }
  if (message.includes(call)) return message;
  if (code === "TIMEOUT" && message.startsWith("call() to "))
    return message.replace(/^call\(\) to \S+/, () => `call() to ${call}`);
  return `The call to ${call} failed: ${message}`;
}
