import { compareText, makePid, nodeOfPid, type Pid, serialOfPid } from "../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../src/machine/types.ts";
import {
  type ImmediateResolver,
  keepBy,
  keepNewest,
  keepOldest,
  notifyAll,
  randomExit,
  randomNotify,
} from "../../../src/resolve/resolvers.ts";
import type { Clash, Contender, Verdict } from "../../../src/resolve/types.ts";
import { checkVerdict } from "../../../src/resolve/verdict.ts";
import type { Invariant } from "../invariant.ts";
import type { SimNode } from "../machine/node.ts";
import type { SimulatedCluster } from "../machine/world.ts";

const INVARIANT_CONFLICT_RESOLVERS_PICK_DOCUMENTED_WINNER = "built-in resolvers pick the documented winner";

/**
 * The built-in clash resolvers behave as documented. Whichever resolver the plan uses, all of them are run on every
 * clash, and on a copy with more contenders.
 */
export class BuiltInConflictResolverChecker implements Invariant {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  afterUserVisibleEvent(_node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "resolve") continue;
      this.#checkResolvers(effect.details);
      this.#checkResolvers(withExtraYoungerConflictCandidates(effect.details));
    }
  }

  #checkResolvers(clash: Clash): void {
    const byAge = sortConflictCandidatesByAge(clash.contenders);
    const pids = byAge.map(({ pid }) => pid);
    const [oldest, second] = pids;
    const newest = pids.at(-1);
    if (oldest === undefined || second === undefined || newest === undefined) return;
    if (clash.contenders.some(({ pid }, index) => pid !== pids[index]))
      this.#cluster.failInvariant("a clash is shown oldest first", `${clash.name}: ${pids.join()}`);
    this.#expectWinner("keepOldest", keepOldest, clash, oldest);
    this.#expectWinner("keepNewest", keepNewest, clash, newest);
    for (const best of pids) {
      const score = ({ pid }: Contender): number => (pid === best ? -1 : -2);
      this.#expectWinner(`keepBy, for ${best}`, keepBy(score), clash, best);
    }
    // Among equal scores, the oldest contender wins.
    this.#expectWinner(
      "keepBy, with equals",
      keepBy(({ pid }) => (pid === oldest ? 0 : 1)),
      clash,
      second,
    );
    this.#expectDecision("notifyAll", notifyAll, clash, { keep: "none", notify: true });
    this.#checkRandomResolvers(clash, pids);
  }

  /** The random resolvers always pick the same winner, even if the contenders are reordered or a loser is removed. */
  #checkRandomResolvers(clash: Clash, pids: readonly Pid[]): void {
    const { keep } = randomExit(clash);
    if (keep === "none" || !pids.includes(keep))
      this.#cluster.failInvariant(INVARIANT_CONFLICT_RESOLVERS_PICK_DOCUMENTED_WINNER, `randomExit: ${keep}`);
    const { contenders } = clash;
    const others = contenders
      .filter(({ pid }) => pid !== keep)
      .map(({ pid }) => contenders.filter((one) => one.pid !== pid));
    for (const shown of [contenders, contenders.toReversed(), ...others]) {
      if (shown.length < 2) continue;
      this.#expectWinner("randomExit", randomExit, { ...clash, contenders: shown }, keep);
      this.#expectDecision(
        "randomNotify",
        randomNotify,
        { ...clash, contenders: shown },
        { keep, losers: "notify" },
      );
    }
  }

  #expectWinner(name: string, resolver: ImmediateResolver, clash: Clash, keep: Pid): void {
    this.#expectDecision(name, resolver, clash, { keep, losers: "exit" });
  }

  /** Calls the resolver twice, to check that it is stateless. */
  #expectDecision(name: string, resolver: ImmediateResolver, clash: Clash, expected: Verdict): void {
    for (const verdict of [resolver(clash), checkVerdict(resolver(clash), clash)]) {
      if (formatConflictDecision(verdict) !== formatConflictDecision(expected))
        this.#cluster.failInvariant(
          INVARIANT_CONFLICT_RESOLVERS_PICK_DOCUMENTED_WINNER,
          `${name}: ${formatConflictDecision(verdict)}, not ${formatConflictDecision(expected)}`,
        );
    }
  }
}

function sortConflictCandidatesByAge(contenders: readonly Contender[]): readonly Contender[] {
  return [...contenders].sort(
    (left, right) =>
      compareText(left.registeredAt, right.registeredAt) ||
      compareText(nodeOfPid(left.pid), nodeOfPid(right.pid)),
  );
}

/** Doubles the contenders of a clash by adding a slightly younger process for each. */
function withExtraYoungerConflictCandidates({ contenders, ...clash }: Clash): Clash {
  const later = contenders.map((contender) => ({
    ...contender,
    pid: makePid(contender.node, serialOfPid(contender.pid) + 1_000),
    registeredAt: `${contender.registeredAt}~`,
  }));
  return { ...clash, contenders: sortConflictCandidatesByAge([...contenders, ...later]) };
}

function formatConflictDecision(verdict: Verdict | undefined): string {
  if (verdict === undefined) return "no verdict";
  return "losers" in verdict ? `${verdict.keep}, ${verdict.losers}` : `none, ${verdict.notify}`;
}
