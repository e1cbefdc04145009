import type { Cancel, Clock } from "../../kernel/time/clock.ts";
import { looseFields } from "../../kernel/validation/unknown-fields.ts";
import { isLoginTimeout } from "./client.ts";

/** How long an attempt may wait for a greeting before the next one starts in parallel. */
const HEAD_START_MS = 250;

/** The same for TLS and the login, on top of their round trips. Checking a password is slow, and more logins make it slower. */
const LOGIN_HEAD_START_MS = 1_000;

/**
 * The most attempts, and so the most parallel ones, for one address. If a load balancer picks among three servers at random, all
 * of them reach the same dead one once in 59,000 times.
 */
const MAX_ATTEMPTS_PER_ADDRESS = 10;

/**
 * The first repeats of a reconnect get this shorter head start. If the previous server is alive, the peers wait only `disconnectGraceMs` for a
 * reconnect, so most attempts must begin within its default.
 */
const QUICK_REPEATS = { headStartMs: 60, whilePendingBelow: 7 } as const;

/** The last one is from package `nats`, which also uses it for a connection that was closed. */
const CLOSED_CODES: ReadonlySet<unknown> = new Set([
  "ECONNREFUSED",
  "ECONNRESET",
  "EPIPE",
  "CONNECTION_REFUSED",
]);

/** The connection was closed without an error message from the server. */
export class ConnectionClosed extends Error {}

export interface Attempt {
  /** Aborted when the attempt has failed or is no longer needed. */
  readonly signal: AbortSignal;
  /**
   * Call this between the server's greeting and the login. It delays the next attempt.
   * @throws if this attempt must not log in, because another one is doing so
   */
  onGreeted(serverId?: string): void;
  /** Ends this attempt's head start: it goes on, but the next one starts now. */
  giveWay(): void;
}

export interface RaceOptions<T> {
  readonly clock: Clock;
  readonly signal?: AbortSignal | undefined;
  /** The timeout of one attempt. A short one shortens the head starts, so that other attempts begin within it. */
  readonly timeoutMs?: number;
  /** The addresses to try several times, because a load balancer may lead to another server each time. */
  readonly repeat?: readonly T[];
  /** True if the caller tries again after a pause. Addresses are then repeated only while an attempt is pending. */
  readonly willRetry?: boolean;
  /** True for the first round of a reconnect, which uses `QUICK_REPEATS`. */
  readonly isUrgent?: boolean;
}

interface Pending<T> {
  readonly address: T;
  readonly isRepeat: boolean;
  readonly controller: AbortController;
  login?: { readonly serverId: string | undefined; readonly headStartEndsMs: number };
}

/**
 * Tries the addresses in order, then repeats some, and resolves with the first success. The next attempt starts when one fails or
 * has used up its head start. An address is given up at its first timeout or rejection, so repeats do not delay those errors.
 *
 * @param discard disposes of the result of an attempt that succeeded too late
 * @throws AggregateError with one error for each address if every attempt fails, or the signal's reason if it aborts
 */
export function firstSuccessful<T, R>(
  addresses: readonly T[],
  attempt: (address: T, attempt: Attempt) => Promise<R>,
  discard: (late: R) => void,
  options: RaceOptions<T>,
): Promise<R> {
  const { clock, repeat = [], signal, timeoutMs = Number.POSITIVE_INFINITY, willRetry = false } = options;
  return new Promise((resolve, reject) => {
    const untried = [...addresses];
    let repeats = Array.from({ length: MAX_ATTEMPTS_PER_ADDRESS - 1 }, () => repeat).flat();
    const pending = new Set<Pending<T>>();
    const failures = new Map<T, unknown>();
    let cancel: Cancel = () => undefined;
    const abandon = (each: Pending<T>): void => {
      pending.delete(each);
      each.controller.abort();
    };
    const finish = (settle: () => void): void => {
      cancel();
      signal?.removeEventListener("abort", onAbort);
      settle();
      for (const each of pending) abandon(each);
    };
    const onAbort = (): void => finish(() => reject(signal?.reason));
    const onFailed = (address: T, error: unknown): void => {
      if (!failures.has(address) || (isClosed(failures.get(address)) && !isClosed(error)))
        failures.set(address, error);
      if (!isClosed(error)) {
        repeats = repeats.filter((each) => each !== address);
        for (const each of pending)
          if (each.address === address && each.isRepeat && !each.login) abandon(each);
      }
      if (pending.size === 0 && untried.length === 0 && (willRetry || repeats.length === 0))
        finish(() => reject(new AggregateError(addresses.map((each) => failures.get(each)))));
      else if (![...pending].some(({ login }) => login)) beginNext();
    };
    const beginNext = (): void => {
      cancel();
      const isRepeat = untried.length === 0;
      const address = (isRepeat ? repeats : untried).shift();
      if (address === undefined) return;
      const own: Pending<T> = { address, isRepeat, controller: new AbortController() };
      const beganMs = clock.now().monotonicMs;
      const onGreeted = (serverId?: string): void => {
        own.controller.signal.throwIfAborted();
        const nowMs = clock.now().monotonicMs;
        if (isRepeat && [...pending].some((each) => each !== own && blocksLogin(each, serverId, nowMs)))
          throw new ConnectionClosed("the login was not completed");
        // The greeting took two round trips. TLS and the login take up to three.
        const headStartMs = Math.min(LOGIN_HEAD_START_MS, timeoutMs / 3) + 2 * (nowMs - beganMs);
        own.login = { serverId, headStartEndsMs: nowMs + headStartMs };
        cancel();
        cancel = clock.after(headStartMs, beginNext);
      };
      const giveWay = (): void => {
        if (pending.has(own)) beginNext();
      };
      pending.add(own);
      const isQuick = options.isUrgent === true && isRepeat && pending.size < QUICK_REPEATS.whilePendingBelow;
      const waitMs = isQuick ? QUICK_REPEATS.headStartMs : HEAD_START_MS;
      cancel = clock.after(Math.min(waitMs, timeoutMs / MAX_ATTEMPTS_PER_ADDRESS), beginNext);
      attempt(address, { signal: own.controller.signal, onGreeted, giveWay }).then(
        (result) => (pending.delete(own) ? finish(() => resolve(result)) : discard(result)),
        (error: unknown) => {
          if (!pending.has(own)) return;
          abandon(own);
          onFailed(address, error);
        },
      );
    };
    signal?.addEventListener("abort", onAbort, { once: true });
    if (signal?.aborted) onAbort();
    else beginNext();
  });
}

/** A login blocks others during its head start, and those to the same server for as long as it lasts. */
function blocksLogin({ login }: Pending<unknown>, serverId: string | undefined, nowMs: number): boolean {
  if (login === undefined) return false;
  return nowMs < login.headStartEndsMs || (serverId !== undefined && serverId === login.serverId);
}

/** True if the connection was refused or closed, which says nothing about the next one to the same address. */
function isClosed(failure: unknown): boolean {
  return causesOf(failure).every((error) => {
    const { code, syscall } = looseFields<"code" | "syscall">(error);
    if (isLoginTimeout(error)) return true;
    return error instanceof ConnectionClosed || syscall === "connect" || CLOSED_CODES.has(code);
  });
}

/** Flattens a failure into the errors for each address of each server. */
export function causesOf(failure: unknown): readonly unknown[] {
  return failure instanceof AggregateError ? failure.errors.flatMap(causesOf) : [failure];
}

/** Throws the one error of a failure that says most: a rejection or timeout rather than a closed connection. */
export function throwMainCause(failure: unknown): never {
  const causes = causesOf(failure);
  throw causes.find((error) => !isClosed(error)) ?? causes[0];
}
