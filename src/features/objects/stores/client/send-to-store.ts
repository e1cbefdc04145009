import { exponentialBackoff } from "../../../../kernel/random.ts";
import { attachSpan, type WorkSpan } from "../../../../kernel/telemetry/span-context.ts";
import type { Clock } from "../../../../kernel/time/clock.ts";
import { inEmptyContext } from "../../../../kernel/user-code.ts";
import { type Deferred, deferred } from "../../../../runtime/waiting/waits.ts";
import type { StoreRequest } from "../../store.ts";
import { STORE_TIMEOUT_MS, StoreDeadline, transferMs } from "../deadline.ts";

export { STORE_TIMEOUT_MS as STORE_MS };

/**
 * Deadlines double after each timeout, so that a slow store gets the time it needs. The limits are also the longest wait, after an
 * outage, for a request that was lost in it. The size of a reply is not known beforehand, so reads may take longer than saves.
 */
const READ_MS = { first: STORE_TIMEOUT_MS, last: 60_000 } as const;
const SAVE_MS = { first: STORE_TIMEOUT_MS, last: 20_000 } as const;
const TRANSFER_FACTOR = { first: 1, last: 32 } as const;

/** @param timeouts how many earlier tries have timed out */
export function readTimeoutMs(timeouts: number): number {
  return exponentialBackoff(READ_MS, timeouts);
}

/** @param timeouts how many earlier tries have timed out */
export function saveTimeoutMs(timeouts: number, bytes: number): number {
  return (
    exponentialBackoff(SAVE_MS, timeouts) + transferMs(bytes) * exponentialBackoff(TRANSFER_FACTOR, timeouts)
  );
}

export type StoreResult<T> =
  | { readonly answer: T }
  | {
      readonly failure: unknown;
      /** Set if the request timed out. Resolves if a valid reply still arrives, and never rejects. */
      readonly late?: Promise<{ readonly answer: T }>;
    };

/** Calls a store within the span of a load or save. A store that batches requests finds the span with `spanOf(request)`. */
export function sendInSpan(span: WorkSpan | undefined, request: StoreRequest, send: () => unknown): unknown {
  if (span === undefined) return send();
  attachSpan(request, span);
  return span.enter(send);
}

/**
 * Sends one request with a deadline, and validates the reply. Calls `onResult` once and never synchronously, whatever the store does.
 *
 * @param read throws for a malformed reply
 * @param stalledMs see `StoreDeadline`
 */
export function startRequest<T>(
  clock: Clock,
  timeoutMs: number,
  { read, send }: { send(request: StoreRequest): unknown; read(reply: unknown): T },
  stalledMs: (() => number) | undefined,
  onResult: (result: StoreResult<T>) => void,
): void {
  let late: Deferred<{ readonly answer: T }> | undefined;
  const onExpired = (failure: unknown): void => {
    late = deferred();
    // The request's signal aborts first, so that the store frees its connection before the next request is sent.
    void Promise.resolve({ failure, late: late.promise }).then(onResult);
  };
  const deadline = new StoreDeadline(clock, timeoutMs, onExpired, stalledMs);
  const onFailure = (failure: unknown): void => {
    deadline.clear();
    if (late === undefined) onResult({ failure });
  };
  const onReply = (reply: unknown): void => {
    let answer: T;
    try {
      answer = read(reply);
    } catch (error) {
      onFailure(error);
      return;
    }
    deadline.clear();
    (late?.resolve ?? onResult)({ answer });
  };
  try {
    // The current context may be that of any caller, and a request must not join its transaction. See `sendInSpan` for traces.
    Promise.resolve(inEmptyContext(() => send(deadline))).then(onReply, onFailure);
  } catch (error) {
    Promise.reject(error).catch(onFailure);
  }
}

/** Like `startRequest`, with a promise that never rejects. */
export function sendToStore<T>(
  clock: Clock,
  timeoutMs: number,
  send: (request: StoreRequest) => unknown,
  read: (reply: unknown) => T,
): Promise<StoreResult<T>> {
  return new Promise((resolve) => startRequest(clock, timeoutMs, { read, send }, undefined, resolve));
}
