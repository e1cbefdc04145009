import { nodeOfPid, type Pid } from "../../../../src/kernel/ids.ts";
import { fraction, type Random } from "../../../../src/kernel/random.ts";
import { DEFAULT_SCOPE } from "../../../../src/machine/scope-set.ts";
import type { Names } from "../../../../src/node/types.ts";
import type { Clash, Resolver, Verdict } from "../../../../src/resolve/types.ts";
import type { NodeInstance } from "../../../../src/testing/simulated-cluster.ts";
import { MAX_FAILURE_DETECTION_MS } from "../../checking/time-bounds.ts";
import { planHasNoPartitions } from "../../plans/plan-predicates.ts";
import { simulateConflictResolver } from "../../state-machine/simulated-resolver.ts";
import { nodeIndexOf, type SimulationRecorder } from "../simulation-recorder.ts";

/** A resolver that takes longer than this may time out, and its verdict is then ignored. */
const RESOLVER_TIMEOUT_MS = 4_000;

/** Falsy metadata values that a verdict may give the winner. Other verdicts use a string. */
const FALSY_METADATA_VALUES = [0, "", false, null] as const;

interface ConflictResolverCall {
  readonly simulatedNode: NodeInstance;
  readonly calledAtMs: number;
  readonly winningPid: Pid | undefined;
}

/** Provides the name clash resolvers, which behave as the plan specifies, and checks how the nodes call them. */
export class ConflictResolverChecker {
  readonly #runRecorder: SimulationRecorder;
  readonly #random: Random;
  readonly #isProcessRunning: (pid: Pid) => boolean;
  readonly #conflictingPids = new Set<Pid>();
  readonly #lastResolverCallByConflict = new Map<string, ConflictResolverCall>();
  /**
   * The IDs of the resolvers that each registration may have, by name and pid. Undefined means the node's default
   * resolver.
   */
  readonly #allowedResolverIdsByRegistration = new Map<string, Set<number | undefined>>();
  readonly #nameByResolverId = new Map<number | undefined, string>();
  /** The targets of transfers, by name and pid. */
  readonly #transferTargets = new Set<string>();
  #nameRequestCount = 0;
  #resolvedConflictCount = 0;
  readonly #lastTakeoverByName = new Map<string, number>();
  /** The winner and metadata of the last verdict on each name. */
  readonly #lastWinnerByName = new Map<
    string,
    { readonly atMs: number; readonly meta: unknown; readonly winner: Pid; readonly by: NodeInstance }
  >();
  readonly #lastWriteAtMsByName = new Map<string, number>();

  constructor(record: SimulationRecorder, isRunning: (pid: Pid) => boolean) {
    this.#runRecorder = record;
    this.#random = record.cluster.random.fork("user code");
    this.#isProcessRunning = isRunning;
  }

  /** True if this process was a contender in a clash that was passed to a resolver. */
  wasInNameConflict(pid: Pid): boolean {
    return this.#conflictingPids.has(pid);
  }

  /** Called when a write has succeeded. One that waited for a split to heal may replace the metadata of a verdict. */
  recordWrite(name: string): void {
    this.#lastWriteAtMsByName.set(name, this.#runRecorder.cluster.nowMs);
  }

  /** True if the last verdict on this name chose this process and this metadata. */
  isLatestConflictWinner(name: string, pid: Pid, meta: unknown): boolean {
    const verdict = this.#lastWinnerByName.get(name);
    return verdict?.winner === pid && verdict.meta === meta;
  }

  /**
   * The next random number. It goes into the run's fingerprint, to detect runs that consumed different amounts of
   * randomness.
   */
  get nextRandomNumber(): number {
    return this.#random.u32();
  }

  /**
   * Chooses the resolver for a name that is about to be registered.
   *
   * @returns a per-name resolver for every second request, and a callback to call when the request succeeds
   */
  chooseResolverForName(
    member: NodeInstance,
    name: string,
    pid: Pid,
    how: "register" | "takeover" | "transfer",
  ): { readonly resolve: Resolver | undefined; readonly onGranted: () => void } {
    this.#nameRequestCount += 1;
    const mayChoose = how !== "transfer" && nodeOfPid(pid) === member.node?.id;
    const isPerName = mayChoose && this.#nameRequestCount % 2 === 0;
    const resolverId = isPerName ? this.#nameRequestCount : undefined;
    const key = `${name} ${pid}`;
    const request = this.#nameRequestCount;
    if (how === "takeover") this.#lastTakeoverByName.set(name, request);
    if (how === "transfer") this.#transferTargets.add(key);
    if (isPerName) this.#nameByResolverId.set(resolverId, name);
    const allowedResolvers = new Set(this.#allowedResolverIdsByRegistration.get(key)).add(resolverId);
    this.#allowedResolverIdsByRegistration.set(key, allowedResolvers);
    return {
      resolve: isPerName ? this.createResolver(() => member, resolverId) : undefined,
      // From now on only this resolver is valid, unless another request for the name was made in the meantime.
      onGranted: () => {
        this.recordWrite(name);
        // A takeover that yields to a later one changes nothing.
        const mayHaveYielded = how === "takeover" && this.#lastTakeoverByName.get(name) !== request;
        if (
          isPerName &&
          !mayHaveYielded &&
          this.#allowedResolverIdsByRegistration.get(key) === allowedResolvers
        )
          this.#allowedResolverIdsByRegistration.set(key, new Set([resolverId]));
      },
    };
  }

  /**
   * Creates the resolver for the second scope on odd-numbered nodes.
   *
   * @returns undefined on even-numbered nodes, which use the node's default resolver
   */
  createNamespaceResolver(member: NodeInstance, scope: string): Resolver | undefined {
    if (nodeIndexOf(member.name) % 2 === 0) return undefined;
    return this.createResolver(() => member, undefined, scope);
  }

  /**
   * @param resolverId set only for a per-name resolver
   * @param forScope set only for a per-scope resolver
   */
  createResolver(
    member: () => NodeInstance,
    resolverId?: number,
    forScope?: string,
  ): (clash: Clash) => Promise<Verdict> {
    return async (clash) => {
      const { resolver, resolverMs } = this.#runRecorder.plan;
      const hasScopeResolver = clash.scope !== DEFAULT_SCOPE && nodeIndexOf(member().name) % 2 === 1;
      if (forScope !== (hasScopeResolver ? clash.scope : undefined))
        this.#runRecorder.reportViolation(
          "a scope has its own resolver",
          `${forScope} decides about ${clash.name} in ${clash.scope}`,
        );
      if (hasScopeResolver) this.#runRecorder.recordCoverage("a scope's own resolver decides");
      this.#checkCorrectResolverRan(member(), clash, resolverId);
      const outcome = simulateConflictResolver(resolver, clash, fraction(this.#random));
      this.#recordResolverCall(member(), clash, outcome?.kind === "keep" ? outcome.winner : undefined);
      const [least, most] = resolverMs;
      const ms = least + fraction(this.#random) * (most - least);
      if (ms > 0) await new Promise<void>((resolve) => member().clock.after(ms, resolve));
      if (outcome === undefined) return new Promise<Verdict>(() => {});
      if (outcome.kind === "keep") {
        const { losers, winner } = outcome;
        this.#resolvedConflictCount += 1;
        const meta =
          FALSY_METADATA_VALUES[this.#resolvedConflictCount % (FALSY_METADATA_VALUES.length + 1)] ??
          `kept ${this.#resolvedConflictCount}`;
        // Record only verdicts of the default scope, because the second scope may use the same names.
        if (clash.scope === DEFAULT_SCOPE && ms < RESOLVER_TIMEOUT_MS)
          this.#lastWinnerByName.set(clash.name, {
            atMs: this.#runRecorder.cluster.nowMs,
            meta,
            winner,
            by: member(),
          });
        return { keep: winner, losers, meta };
      }
      if (outcome.kind === "none") return { keep: "none", notify: outcome.notify };
      if (resolver === "junk") return { keep: "nobody that was asked about" } as unknown as Verdict;
      throw new Error("a resolver that throws");
    };
  }

  /**
   * Checks that each clash winner has the metadata from the verdict, unless a later write or a fault could have changed
   * it.
   */
  checkAtEndOfRun(names: Names): void {
    const { plan } = this.#runRecorder;
    for (const [name, { atMs, by, meta, winner }] of this.#lastWinnerByName) {
      const found = names.whereis(name);
      // A write that waited for a link between servers may take effect much later.
      const writingMs = plan.network === undefined ? 3_000 : MAX_FAILURE_DETECTION_MS;
      const isWritten = plan.operations.some(
        (each) =>
          (("name" in each && each.name === name) || ("of" in each && each.of === name)) &&
          each.atMs > atMs - writingMs,
      );
      if (
        found?.pid !== winner ||
        // The resolver's node stopped, possibly before it published the verdict.
        by.state !== "running" ||
        isWritten ||
        (this.#lastWriteAtMsByName.get(name) ?? 0) >= atMs ||
        this.#runRecorder.wasAffectedByFault(atMs - 500, Number.POSITIVE_INFINITY)
      )
        continue;
      this.#runRecorder.recordCoverage("a verdict comes with metadata");
      if (found.meta !== meta)
        this.#runRecorder.reportViolation(
          "a clash winner has the verdict's metadata",
          `${name} of ${winner}: ${JSON.stringify(found.meta)}, not ${JSON.stringify(meta)}`,
        );
    }
  }

  /** Checks that the resolver runs on the oldest contender's node, and is the one that this contender registered with. */
  #checkCorrectResolverRan(
    { name: at, node }: NodeInstance,
    { contenders, name, scope }: Clash,
    resolverId: number | undefined,
  ): void {
    const [oldest] = contenders;
    if (oldest === undefined || scope !== DEFAULT_SCOPE) return;
    const allowedResolvers =
      this.#allowedResolverIdsByRegistration.get(`${name} ${oldest.pid}`) ?? new Set([undefined]);
    if (resolverId !== undefined) this.#runRecorder.recordCoverage("a name has a resolver of its own");
    // A transfer brings along the resolver of an earlier registration of the name.
    const isInherited =
      this.#transferTargets.has(`${name} ${oldest.pid}`) && this.#nameByResolverId.get(resolverId) === name;
    if (!(allowedResolvers.has(resolverId) || isInherited) || nodeOfPid(oldest.pid) !== node?.id)
      this.#runRecorder.reportViolation(
        "the resolver of the oldest holder decides",
        `${resolverId} on ${at}, about ${name} of ${oldest.pid}, which has ${[...allowedResolvers].join()}`,
      );
  }

  #recordResolverCall(simulatedNode: NodeInstance, clash: Clash, winningPid: Pid | undefined): void {
    const record = this.#runRecorder;
    const { nowMs } = record.cluster;
    const pids = clash.contenders.map(({ pid }) => pid);
    record.recordTraceEvent(simulatedNode.name, `judges ${clash.name}: ${pids.join()}`);
    record.recordCoverage(`a resolver runs: ${record.plan.resolver}`);
    record.recordCoverage(`a clash of ${Math.min(pids.length, 3)}`);
    for (const pid of pids) this.#conflictingPids.add(pid);
    if (planHasNoPartitions(record.plan))
      record.reportViolation("no clash without partition or crash", `${clash.name}: ${pids.join()}`);
    if (pids.length < 2)
      record.reportViolation("a clash has two contenders", `${clash.name}: ${pids.join()}`);
    const key = `${clash.name} in ${clash.scope}: ${clash.contenders.map(({ pid, registeredAt }) => pid + registeredAt).join()}`;
    const previous = this.#lastResolverCallByConflict.get(key);
    this.#lastResolverCallByConflict.set(key, { simulatedNode, calledAtMs: nowMs, winningPid });
    if (previous === undefined) return;
    const isJustified =
      previous.simulatedNode.state !== "running" ||
      previous.winningPid === undefined ||
      !this.#isProcessRunning(previous.winningPid) ||
      record.wasAffectedByFault(previous.calledAtMs, nowMs);
    // This coverage point is too rare to require in 1,000 runs.
    if (isJustified) record.recordCoverage("a clash is resolved again for a valid reason");
    else
      record.reportViolation(
        "a clash is resolved once",
        `${key}: at ${previous.calledAtMs.toFixed(1)} ms, and again`,
      );
  }
}
