import { type Pid, serialOfPid } from "../kernel/ids.ts";
import { DEFAULT_SCOPE } from "../machine/scope-set.ts";
import { keepOldest } from "../resolve/resolvers.ts";
import type { Resolver } from "../resolve/types.ts";
import type { NodeCore } from "./core.ts";
import type { ClusterNode } from "./types.ts";

/**
 * Returns the resolver for one run of a singleton. It is asked while this run is the oldest contender. With `keepOldest`, a node
 * with a bad link would win the singleton back after each outage, and end the instance that took over. So that node yields,
 * unless the user has set another resolver.
 */
export function singletonResolver(core: NodeCore): Resolver {
  let before = outagesOf(core);
  let hasWon = false;
  return (clash) => {
    const now = outagesOf(core);
    const hasReconnected = now.reconnects > before.reconnects;
    const hasLostMajority = 2 * (now.downs - before.downs) > core.machine.nodes().length;
    // A rejoin shows that only this node was away. After a longer outage, all nodes may have been, so it must happen twice.
    const wasCutOff =
      (hasReconnected && now.rejoins > before.rejoins) || (hasWon && (hasReconnected || hasLostMajority));
    before = now;
    hasWon = true;
    const resolver = core.resolvers.get(core.resolvers.defaultScopeRef);
    if (resolver !== keepOldest || !wasCutOff) return resolver(clash);
    return keepOldest({ ...clash, contenders: clash.contenders.slice(1) });
  };
}

function outagesOf({ counts, machine }: NodeCore) {
  const counters = machine.counters();
  const downs = (counters["membership.downDisconnected"] ?? 0) + (counters["membership.downSilent"] ?? 0);
  return { downs, reconnects: counts.reconnects, rejoins: machine.rejoins };
}

interface Run {
  readonly name: string;
  readonly pid: Pid;
  /** Aborts when the run ends, for any reason. */
  readonly stopping: AbortSignal;
}

/** Aborts `lost` when a run no longer has its name. A watch is needed because `unregister` does not notify the holder. */
export function watchName(node: ClusterNode, core: NodeCore, run: Run, lost: AbortController): void {
  const { name, pid, stopping } = run;
  const names = core.machine.names(DEFAULT_SCOPE);
  // A clash shows the oldest contender as the holder, but the resolver may still choose this one.
  const isContender = (): boolean =>
    names?.visible(name).some(({ owner, serial }) => owner === core.self && serial === serialOfPid(pid)) ===
    true;
  // The verdict of a clash ends the run directly.
  stopping.addEventListener("abort", () => names?.whereis(name)?.pid === pid || lost.abort(), { once: true });
  const watch = async (): Promise<void> => {
    for await (const _event of node.names.watch(name, { signal: stopping })) if (!isContender()) lost.abort();
  };
  watch().catch((error: unknown) => lost.abort(error));
}
