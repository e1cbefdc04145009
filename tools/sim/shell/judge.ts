import { nodeOfPid, type Pid } from "../../../src/kernel/ids.ts";
import { fraction, type Random } from "../../../src/kernel/random.ts";
import { DEFAULT_SCOPE } from "../../../src/machine/scope-set.ts";
import type { Names } from "../../../src/node/types.ts";
import type { Clash, Resolver, Verdict } from "../../../src/resolve/types.ts";
import type { NodeInstance } from "../../../src/testing/simulated-cluster.ts";
import { simulateResolver } from "../machine/simulated-resolver.ts";
import { isPartitionFreePlan } from "../plan-predicates.ts";
import { FAULT_EFFECT_MS } from "../time-bounds.ts";
import { placeOf, type RunRecord } from "./record.ts";

/** A resolver that takes longer than this may time out, and its verdict is then ignored. */
const TIMELY_MS = 4_000;

/** Falsy metadata values that a verdict may give the winner. Other verdicts use a string. */
const METAS = [0, "", false, null] as const;

interface Judgement {
  readonly member: NodeInstance;
  readonly atMs: number;
  readonly winner: Pid | undefined;
}

/** Provides the name clash resolvers, which behave as the plan specifies, and checks how the nodes call them. */
export class Judge {
  readonly #record: RunRecord;
  readonly #random: Random;
  readonly #isRunning: (pid: Pid) => boolean;
  readonly #heard = new Set<Pid>();
  readonly #judged = new Map<string, Judgement>();
  /**
   * The IDs of the resolvers that each registration may have, by name and pid. Undefined means the node's default
   * resolver.
   */
  readonly #chosen = new Map<string, Set<number | undefined>>();
  #resolvers = 0;
  #verdicts = 0;
  /** The winner and metadata of the last verdict on each name. */
  readonly #metas = new Map<
    string,
    { readonly atMs: number; readonly meta: unknown; readonly winner: Pid; readonly by: NodeInstance }
  >();

  constructor(record: RunRecord, isRunning: (pid: Pid) => boolean) {
    this.#record = record;
    this.#random = record.world.random.fork("user code");
    this.#isRunning = isRunning;
  }

  /** True if this process was a contender in a clash that was passed to a resolver. */
  hasHeard(pid: Pid): boolean {
    return this.#heard.has(pid);
  }

  /** True if the last verdict on this name chose this process and this metadata. */
  hasSaid(name: string, pid: Pid, meta: unknown): boolean {
    const said = this.#metas.get(name);
    return said?.winner === pid && said.meta === meta;
  }

  /**
   * The next random number. It goes into the run's fingerprint, to detect runs that consumed different amounts of
   * randomness.
   */
  get unseed(): number {
    return this.#random.u32();
  }

  /**
   * Chooses the resolver for a name that is about to be registered.
   *
   * @returns a per-name resolver for every second request, and a callback to call when the request succeeds
   */
  choose(
    member: NodeInstance,
    name: string,
    pid: Pid,
    how: "register" | "takeover" | "transfer",
  ): { readonly resolve: Resolver | undefined; readonly isDone: () => void } {
    this.#resolvers += 1;
    const mayChoose = how !== "transfer" && nodeOfPid(pid) === member.node?.id;
    const isOwn = mayChoose && this.#resolvers % 2 === 0;
    const own = isOwn ? this.#resolvers : undefined;
    const key = `${name} ${pid}`;
    const chosen = new Set(this.#chosen.get(key)).add(own);
    this.#chosen.set(key, chosen);
    return {
      resolve: isOwn ? this.resolver(() => member, own) : undefined,
      // From now on only this resolver is valid, unless another request for the name was made in the meantime.
      isDone: () => {
        if (isOwn && this.#chosen.get(key) === chosen) this.#chosen.set(key, new Set([own]));
      },
    };
  }

  /**
   * Creates the resolver for the second scope on odd-numbered nodes.
   *
   * @returns undefined on even-numbered nodes, which use the node's default resolver
   */
  ofScope(member: NodeInstance, scope: string): Resolver | undefined {
    if (placeOf(member.name) % 2 === 0) return undefined;
    return this.resolver(() => member, undefined, scope);
  }

  /**
   * @param resolverId set only for a per-name resolver
   * @param forScope set only for a per-scope resolver
   */
  resolver(member: () => NodeInstance, own?: number, of?: string): (clash: Clash) => Promise<Verdict> {
    return async (clash) => {
      const { resolver, resolverMs } = this.#record.plan;
      const hasOwn = clash.scope !== DEFAULT_SCOPE && placeOf(member().name) % 2 === 1;
      if (of !== (hasOwn ? clash.scope : undefined))
        this.#record.fail(
          "a scope has its own resolver",
          `${of} decides about ${clash.name} in ${clash.scope}`,
        );
      if (hasOwn) this.#record.mark("a scope's own resolver decides");
      this.#isItsTurn(member(), clash, own);
      const outcome = simulateResolver(resolver, clash, fraction(this.#random));
      this.#note(member(), clash, outcome?.kind === "keep" ? outcome.winner : undefined);
      const [least, most] = resolverMs;
      const ms = least + fraction(this.#random) * (most - least);
      if (ms > 0) await new Promise<void>((resolve) => member().clock.after(ms, resolve));
      if (outcome === undefined) return new Promise<Verdict>(() => {});
      if (outcome.kind === "keep") {
        const { losers, winner } = outcome;
        this.#verdicts += 1;
        const meta = METAS[this.#verdicts % (METAS.length + 1)] ?? `kept ${this.#verdicts}`;
        // Record only verdicts of the default scope, because the second scope may use the same names.
        if (clash.scope === DEFAULT_SCOPE && ms < TIMELY_MS)
          this.#metas.set(clash.name, { atMs: this.#record.world.nowMs, meta, winner, by: member() });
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
  atRest(names: Names): void {
    const { plan } = this.#record;
    for (const [name, { atMs, by, meta, winner }] of this.#metas) {
      const found = names.whereis(name);
      // A write that waited for a link between servers may take effect much later.
      const writingMs = plan.network === undefined ? 3_000 : FAULT_EFFECT_MS;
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
        this.#record.wasDisturbed(atMs - 500, Number.POSITIVE_INFINITY)
      )
        continue;
      this.#record.mark("a verdict comes with metadata");
      if (found.meta !== meta)
        this.#record.fail(
          "a winner shows what the verdict said",
          `${name} of ${winner}: ${JSON.stringify(found.meta)}, not ${JSON.stringify(meta)}`,
        );
    }
  }

  /** Checks that the resolver runs on the oldest contender's node, and is the one that this contender registered with. */
  #isItsTurn(
    { name: at, node }: NodeInstance,
    { contenders, name, scope }: Clash,
    own: number | undefined,
  ): void {
    const [oldest] = contenders;
    if (oldest === undefined || scope !== DEFAULT_SCOPE) return;
    const chosen = this.#chosen.get(`${name} ${oldest.pid}`) ?? new Set([undefined]);
    if (own !== undefined) this.#record.mark("a name has a resolver of its own");
    if (!chosen.has(own) || nodeOfPid(oldest.pid) !== node?.id)
      this.#record.fail(
        "the resolver of the oldest holder decides",
        `${own} on ${at}, about ${name} of ${oldest.pid}, which has ${[...chosen].join()}`,
      );
  }

  #note(member: NodeInstance, clash: Clash, winner: Pid | undefined): void {
    const record = this.#record;
    const { nowMs } = record.world;
    const pids = clash.contenders.map(({ pid }) => pid);
    record.observe(member.name, `judges ${clash.name}: ${pids.join()}`);
    record.mark(`clash shown to a resolver that is ${record.plan.resolver}`);
    record.mark(`a clash of ${Math.min(pids.length, 3)}`);
    for (const pid of pids) this.#heard.add(pid);
    if (isPartitionFreePlan(record.plan))
      record.fail("no clash without partition or crash", `${clash.name}: ${pids.join()}`);
    if (pids.length < 2) record.fail("a clash has two contenders", `${clash.name}: ${pids.join()}`);
    const key = `${clash.name} in ${clash.scope}: ${clash.contenders.map(({ pid, registeredAt }) => pid + registeredAt).join()}`;
    const former = this.#judged.get(key);
    this.#judged.set(key, { member, atMs: nowMs, winner });
    if (former === undefined) return;
    const excused =
      former.member.state !== "running" ||
      former.winner === undefined ||
      !this.#isRunning(former.winner) ||
      record.wasDisturbed(former.atMs, nowMs);
    // This coverage point is too rare to require in 1,000 runs.
    if (excused) record.mark("a clash judged again, with cause");
    else record.fail("a clash is judged once", `${key}: at ${former.atMs.toFixed(1)} ms, and again`);
  }
}
