import type { ClusterNode } from "../../api/cluster-node.ts";
import { nodeOfPid, type Pid, serialOfPid } from "../../kernel/ids.ts";
import { DEFAULT_SCOPE } from "../../machine/scope-set.ts";
import { SAME_OUTAGE_MS } from "../../node/connectivity/lost-nodes.ts";
import type { NodeCore } from "../../node/core.ts";
import { isKeepOldest } from "../../resolve/resolvers.ts";
import type { Contender, Resolver } from "../../resolve/types.ts";
import { groupOf, isCandidateStatus } from "./singleton-group.ts";

/**
 * Resolves the clashes of one run of a singleton. It is asked while this run is the oldest contender. With `keepOldest`, a node
 * with a bad link would win the singleton back after each outage, and end the instance that took over. So that node yields,
 * unless the user has set another resolver.
 */
export class SingletonResolver {
  readonly #core: NodeCore;
  #reconnects = 0;
  #rejoins = 0;
  #firstIsolatedAtMs: number | undefined;

  constructor(core: NodeCore) {
    this.#core = core;
  }

  /** Forgets earlier outages. Call it when the run has got the name. */
  reset(): void {
    this.#reconnects = this.#core.counts.reconnects;
    this.#rejoins = this.#core.machine.rejoins;
  }

  readonly resolve: Resolver = (clash) => {
    const { resolvers } = this.#core;
    const resolver = resolvers.get(resolvers.defaultScopeRef);
    const rivals = clash.contenders.slice(1);
    const yields = this.#wasCutOff(rivals) && isKeepOldest(resolver);
    this.reset();
    return resolver(yields ? { ...clash, contenders: rivals } : clash);
  };

  #wasCutOff(rivals: readonly Contender[]): boolean {
    const { counts, machine, lostNodes } = this.#core;
    const hasReconnected = counts.reconnects > this.#reconnects;
    const [outage] = rivals.flatMap(({ pid }) => lostNodes.outageOf(nodeOfPid(pid)) ?? []);
    // The rivals declared this node down, but it did not declare them down. So only this node was away.
    if (outage === undefined) return hasReconnected && machine.rejoins > this.#rejoins;
    const peers = machine.nodes().length - 1;
    // Of two nodes, neither is the majority.
    if (2 * outage.nodes <= peers + 1 && !(hasReconnected && outage.nodes >= peers)) return false;
    // Every node loses the majority when the whole bus is down, so this must happen twice.
    this.#firstIsolatedAtMs ??= outage.atMs;
    return outage.atMs > this.#firstIsolatedAtMs + SAME_OUTAGE_MS;
  }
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

/** Returns the process that holds a strict singleton's name, as its candidates have published it. */
export function strictHolderOf(node: ClusterNode, name: string): Pid | undefined {
  const cached = node.strictNames.whereis(name);
  let newest: { readonly pid: Pid; readonly token: number } | undefined;
  for (const { meta, node: id } of node.groups.sharedMembers(groupOf(name))) {
    if (!isCandidateStatus(meta) || !meta.strict) continue;
    // Versions before 0.5.0 publish only that they run the job.
    const { pid, token } = meta.pid === undefined && meta.runs && cached?.node === id ? cached : meta;
    if (pid !== undefined && Number(token) > (newest?.token ?? 0)) newest = { pid, token: Number(token) };
  }
  return newest?.pid;
}
