import { TimeoutError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { monotonicNow } from "../../kernel/time/clock.ts";
import type { NodeParts } from "../../node/assemble-node.ts";
import { MIN_TIMEOUT_TTLS } from "../../node/strict/scope-strict-names.ts";
import type { WaitingOptions } from "../../runtime/types.ts";
import { checkMethodOptions, keysOf, toWaitOptions } from "../../runtime/waiting/wait-options.ts";
import type { SingletonDirectory } from "./job-directory.ts";

const OPTION_KEYS = keysOf<WaitingOptions>({ timeoutMs: true, signal: true });
/** No event says that the holder's node is no longer suspect. */
const RECHECK_MS = 1_000;

interface AwaitedJob {
  readonly name: string;
  readonly strict: boolean;
  /** Ignores an instance that has been replaced, which the group lists as running while it finishes its messages. */
  runsHere(): boolean;
}

/** Implements `Singleton.ready`. */
export async function untilRunning(
  { core, leases }: NodeParts,
  directory: SingletonDirectory,
  { name, runsHere, strict }: AwaitedJob,
  options: WaitingOptions | undefined,
): Promise<void> {
  checkMethodOptions(options, "ready", OPTION_KEYS);
  const leaseMs = strict ? MIN_TIMEOUT_TTLS.withWait * (leases?.settings.ttlMs ?? 0) : 0;
  const { signal, timeoutMs } = toWaitOptions("ready", options, Math.max(core.limits.registerMs, leaseMs));
  const endsAtMs = monotonicNow(core.clock) + timeoutMs;
  for (;;) {
    signal?.throwIfAborted();
    core.checkOpen();
    if (runsHere()) return;
    let hint = "";
    for (const { meta, node: id } of directory.candidatesOf(name)) {
      if (meta.runs && meta.available !== false && id !== core.self && !core.machine.isSuspect(id)) return;
      if (typeof meta.failed === "string") hint = ` It failed on ${id}: ${meta.failed}`;
    }
    const leftMs = endsAtMs - monotonicNow(core.clock);
    if (leftMs <= 0) throw new TimeoutError(`Waiting for the singleton ${quote(name)}`, timeoutMs, [], hint);
    await directory.untilChange(name, Math.min(RECHECK_MS, Math.ceil(leftMs)), signal, () => endsAtMs);
  }
}
