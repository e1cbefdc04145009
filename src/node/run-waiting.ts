import type { CallSite } from "../runtime/calls/caller-stacks.ts";
import type { WaitingOptions } from "../runtime/types.ts";
import { toWaitOptions } from "../runtime/waiting/wait-options.ts";
import type { WaitOptions } from "../runtime/waiting/waits.ts";
import { checkOptions, type Method } from "./arguments.ts";
import type { NodeCore } from "./core.ts";

interface WaitingCall {
  readonly method: Method;
  readonly options: WaitingOptions | undefined;
  /** The timeout if `options` has none. Default: `limits.registerMs`. */
  readonly defaultMs?: number;
  readonly subject?: string | undefined;
}

/** A stack would be the largest single cost of these methods, whose errors name the lock, and whose callers nearly always await them. */
const LOCKS: ReadonlySet<Method> = new Set(["withLock", "lock", "strictNames.register"]);

/** Runs a public method that waits. Checks that the node is open and the options are valid, and gives errors the caller's stack. */
export function runWaiting<A, T = A>(
  core: NodeCore,
  { defaultMs = core.limits.registerMs, method, options, subject }: WaitingCall,
  begin: (wait: WaitOptions) => A | Promise<A>,
  finish?: (answer: A, site?: CallSite) => T,
): Promise<T> {
  const checkAndBegin = () => {
    core.checkOpen();
    return begin(toWaitOptions(method, checkOptions(options, method), defaultMs, subject));
  };
  return core.failures.follow(options, checkAndBegin, finish, !LOCKS.has(method));
}
