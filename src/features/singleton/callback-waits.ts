import { keepClassNames } from "../../kernel/errors/class-names.ts";
import { BusClosedError, TimeoutError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import type { LogLimiter } from "../../kernel/logging/log-limiter.ts";
import { MAX_TIMER_MS, monotonicNow, untilAborted } from "../../kernel/time/clock.ts";
import type { NodeCore } from "../../node/core.ts";
import type { Process } from "../../runtime/types.ts";
import { HANDLER_GRACE_MS, START_GRACE_MS } from "../../runtime/waiting/stop-times.ts";
import type { JobSettings } from "./job-settings.ts";
import type { HeldName } from "./singleton-name.ts";
import type { SingletonRun } from "./singleton-run.ts";

const ABANDONED_WARNING =
  "The start of a singleton did not return after fail(), and is abandoned. End its waits when signal aborts.";
const BLOCKED_WARNING =
  "The start of a singleton has not returned after fail(), so the job cannot start again. End its waits when signal aborts, or set abandonStartMs.";
const OVER_LIMIT_HINT =
  " It must return within limits.singletonMs. Run the job itself in the background, until signal aborts.";
const LEAVING_HINT = " This node is leaving and no longer waits for it. End the job when signal aborts.";

/** Thrown when Rollcall times out `start`, as opposed to a `TimeoutError` that `start` itself throws. */
export class StartTimeoutError extends TimeoutError {}
keepClassNames({ StartTimeoutError });

/** The candidate whose callbacks are awaited. */
export interface CallbackOwner {
  readonly core: NodeCore;
  readonly log: Pick<LogLimiter, "warn">;
  readonly name: string;
  readonly member: Process;
  readonly leaving: AbortSignal;
  readonly settings: JobSettings;
}

/**
 * Waits for `start` or `stop`. A callback that has not returned may still be doing the job, so it is abandoned only if the user
 * has set a limit or this node leaves, and never while a strict singleton has its lease.
 *
 * @param mayGiveUp called each time the limit has passed
 * @throws the callback's error; TimeoutError
 */
export async function awaitCallback<R>(
  { core, leaving, member, name }: CallbackOwner,
  callback: "start" | "stop",
  work: Promise<R>,
  { lease }: HeldName,
  mayGiveUp: () => boolean,
): Promise<R> {
  const { clock, drainDeadline, limits } = core;
  const beganAtMs = monotonicNow(clock);
  const endOfWait = untilAborted(member.signal, work);
  // In a drain, a `start` that hangs must leave time to pass on the handover state that it received.
  const stage = callback === "start" ? "stopCallbacks" : "handover";
  const isLimitSet = limits.singletonMs > 0;
  const defaultMs = callback === "start" ? START_GRACE_MS : MAX_TIMER_MS;
  const limitMs = isLimitSet ? limits.singletonMs : defaultMs;
  if (!isLimitSet) await untilAborted(leaving, endOfWait);
  while (!(await drainDeadline.wait(stage, limitMs, endOfWait))) {
    const hasLimit = limitMs < MAX_TIMER_MS || drainDeadline.hasPassed(stage);
    if (hasLimit && lease?.isHeld() !== true && mayGiveUp()) {
      const Timeout = callback === "start" ? StartTimeoutError : TimeoutError;
      const isOverLimit = isLimitSet && !drainDeadline.hasPassed(stage);
      throw new Timeout(
        `${callback} of the singleton ${quote(name)}`,
        isOverLimit ? limitMs : Math.round(monotonicNow(clock) - beganAtMs),
        [],
        isOverLimit ? OVER_LIMIT_HINT : LEAVING_HINT,
      );
    }
    if (drainDeadline.hasPassed(stage)) break;
  }
  // A race with `member.exited` would keep each result in memory until the candidate ends.
  return Promise.race([work, endOfWait.then(() => Promise.reject(new BusClosedError()))]);
}

/**
 * Settles like `started`, but gives up some time after `fail`: `start` may be waiting for a connection that has closed. It may also
 * be working, so a strict singleton only warns by default.
 */
export async function abandonAfterFailure(
  { core, log, member, name, settings }: CallbackOwner,
  started: Promise<void>,
  { failCalled }: Pick<SingletonRun<unknown>, "failCalled">,
): Promise<void> {
  await untilAborted(failCalled, started);
  if (!failCalled.aborted) return started;
  const waitEnded = new AbortController();
  const endOfWait = untilAborted(member.signal, untilAborted(waitEnded.signal, started));
  const graceMs = Math.max(HANDLER_GRACE_MS, core.limits.singletonMs);
  const { abandonStartMs = settings.strict ? Number.POSITIVE_INFINITY : graceMs } = settings;
  const abandons = abandonStartMs <= MAX_TIMER_MS;
  if (await core.drainDeadline.wait("stopCallbacks", abandons ? abandonStartMs : graceMs, endOfWait))
    return started;
  // Otherwise each abandoned `start` would leave a listener on the member's signal.
  waitEnded.abort();
  log.warn({ singleton: name }, abandons ? ABANDONED_WARNING : BLOCKED_WARNING);
  if (abandons) throw failCalled.reason;
  return started;
}
