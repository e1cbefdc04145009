import type { ClusterNode } from "../../api/cluster-node.ts";
import { TimeoutError } from "../../kernel/errors/errors.ts";
import { quote } from "../../kernel/errors/quote.ts";
import { countdown, pause } from "../../kernel/time/clock.ts";
import type { NodeCore } from "../../node/core.ts";
import type { WaitingOptions } from "../../runtime/types.ts";
import { checkMethodOptions, keysOf, toWaitOptions } from "../../runtime/waiting/wait-options.ts";
import { groupOf, isCandidateStatus } from "./singleton-group.ts";

const OPTION_KEYS = keysOf<WaitingOptions>({ timeoutMs: true, signal: true });
/** Polling takes none of `limits.watches`, however many requests wait. */
const POLL_MS = 20;

/**
 * Implements `Singleton.ready`.
 *
 * @param runsHere ignores an instance that has been replaced, which the group lists as running until it has stopped
 */
export async function untilRunning(
  node: ClusterNode,
  core: NodeCore,
  name: string,
  runsHere: () => boolean,
  options: WaitingOptions | undefined,
): Promise<void> {
  checkMethodOptions(options, "ready", OPTION_KEYS);
  const { signal, timeoutMs } = toWaitOptions("ready", options, core.limits.registerMs);
  const remainingMs = countdown(core.clock, timeoutMs);
  for (;;) {
    signal?.throwIfAborted();
    core.checkOpen();
    if (runsHere()) return;
    let hint = "";
    for (const { meta, node: id } of node.groups.sharedMembers(groupOf(name))) {
      if (!isCandidateStatus(meta)) continue;
      if (meta.runs && id !== node.id) return;
      if (typeof meta.failed === "string") hint = ` It failed on ${id}: ${meta.failed}`;
    }
    const leftMs = remainingMs();
    if (leftMs <= 0) throw new TimeoutError(`Waiting for the singleton ${quote(name)}`, timeoutMs, [], hint);
    await pause(core.clock, Math.min(POLL_MS, Math.ceil(leftMs)), signal);
  }
}
