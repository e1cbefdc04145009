import { InvalidArgumentError } from "../kernel/errors.ts";
import { checkPid, type Pid } from "../kernel/ids.ts";
import { checkFunction, checkMethodOptions, keysOf } from "../runtime/option-checks.ts";
import { ProcessHandle } from "../runtime/process-handle.ts";
import type { ProcessSettings } from "../runtime/process-types.ts";
import type { Handler, PidLike, SpawnOptions, WaitingOptions, WatchOptions } from "../runtime/types.ts";
import type { StrictRegisterOptions } from "./strict/types.ts";
import type {
  CallOptions,
  DrainOptions,
  NameRegisterOptions,
  PublishOptions,
  ResolvedRegisterOptions,
  ScopeOptions,
  SendOptions,
  UnregisterOptions,
} from "./types.ts";

/** Returns the pid of a process. A pid is validated and returned as it is. */
export function toPid(value: PidLike | unknown, path = "pid"): Pid {
  if (value instanceof ProcessHandle) return value.pid;
  if (typeof value === "object" && value !== null && "pid" in value) return checkPid(value.pid, path);
  return checkPid(value, path);
}

export function toPids(value: PidLike | readonly PidLike[], path = "pid"): readonly Pid[] {
  if (!Array.isArray(value)) return [toPid(value, path)];
  return value.map((one: unknown, index) => toPid(one, `${path}[${index}]`));
}

const WAITING = keysOf<WaitingOptions>({ timeoutMs: true, signal: true });
const CALLING = keysOf<CallOptions>({ timeoutMs: true, signal: true, from: true });
const REGISTERING = keysOf<ResolvedRegisterOptions>({
  meta: true,
  resolve: true,
  timeoutMs: true,
  signal: true,
});
const NAME_REGISTERING = keysOf<NameRegisterOptions>({
  meta: true,
  wait: true,
  resolve: true,
  timeoutMs: true,
  signal: true,
});
const STRICT_REGISTERING = keysOf<StrictRegisterOptions>({
  meta: true,
  wait: true,
  onLost: true,
  timeoutMs: true,
  signal: true,
});
const WATCHING = keysOf<WatchOptions>({ signal: true });

/** The known option keys of each method. */
const KNOWN = {
  call: CALLING,
  count: keysOf<{ readonly node: unknown }>({ node: true }),
  drain: keysOf<DrainOptions>({ deadlineMs: true }),
  flushed: WAITING,
  "strictNames.register": STRICT_REGISTERING,
  lookup: WAITING,
  join: keysOf<{ readonly meta: unknown }>({ meta: true }),
  multicall: CALLING,
  publish: keysOf<PublishOptions>({ from: true, except: true, only: true }),
  register: NAME_REGISTERING,
  reregister: REGISTERING,
  scope: keysOf<ScopeOptions>({ resolve: true, timeoutMs: true, signal: true }),
  send: keysOf<SendOptions>({ from: true }),
  settled: WAITING,
  spawn: keysOf<SpawnOptions>({ concurrency: true, mailbox: true, onError: true, onNotice: true }),
  transfer: WAITING,
  unregister: keysOf<UnregisterOptions>({ pid: true, timeoutMs: true, signal: true }),
  update: WAITING,
  waitFor: WAITING,
  watch: WATCHING,
  watchNodes: WATCHING,
} as const;

/** Rejects options that the method does not know. The options object may be undefined. */
export function checkOptions<O extends object>(
  options: O | undefined,
  method: keyof typeof KNOWN,
): O | undefined {
  return options === undefined ? undefined : checkMethodOptions(options, method, KNOWN[method]);
}

const MOST_AT_ONCE = 1_000_000;
const LARGEST_MAILBOX = 10_000_000;

/** @throws InvalidArgumentError */
export function checkSpawnOptions(
  handler: Handler | undefined,
  options: SpawnOptions | undefined,
  mailbox: number,
): ProcessSettings {
  if (handler !== undefined) checkFunction(handler, "handler", "a function: (message, context) => answer");
  const given = checkOptions(options, "spawn") ?? {};
  const onError = given.onError ?? "continue";
  if (onError !== "continue" && onError !== "exit") {
    throw new InvalidArgumentError("onError", onError, '"continue" or "exit"');
  }
  if (given.onNotice !== undefined)
    checkFunction(given.onNotice, "onNotice", "a function: (notice, context) => void");
  return {
    handler,
    concurrency: whole("concurrency", given.concurrency ?? 1, MOST_AT_ONCE),
    mailbox: whole("mailbox", given.mailbox ?? mailbox, LARGEST_MAILBOX),
    onError,
    onNotice: given.onNotice,
  };
}

function whole(path: string, value: unknown, most: number): number {
  if (typeof value === "number" && Number.isInteger(value) && value >= 1 && value <= most) return value;
  throw new InvalidArgumentError(path, value, `a whole number from 1 to ${most}`);
}
