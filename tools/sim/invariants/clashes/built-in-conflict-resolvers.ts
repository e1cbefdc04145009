import { compareText, makePid, nodeOfPid, type Pid, serialOfPid } from "../../../../src/kernel/ids.ts";
import type { NodeEffect, NodeInput } from "../../../../src/machine/types.ts";
import {
  type ImmediateResolver,
  keepBy,
  keepNewest,
  keepOldest,
  notifyAll,
  randomExit,
  randomNotify,
} from "../../../../src/resolve/resolvers.ts";
import type { Clash, Contender, Verdict } from "../../../../src/resolve/types.ts";
import { checkVerdict } from "../../../../src/resolve/verdict.ts";
import type { InvariantChecker } from "../../checking/invariant-checker.ts";
import type { SimulatedCluster } from "../../state-machine/cluster.ts";
import type { SimulatedNode } from "../../state-machine/node.ts";

const INVARIANT_CORRECT_CONFLICT_WINNER = "built-in resolvers pick the documented winner";

/**
 * The built-in clash resolvers behave as documented. Whichever resolver the plan uses, all of them are run on every
 * clash, and on a copy with more contenders.
 */
export class BuiltInResolverChecker implements InvariantChecker {
  readonly #cluster: SimulatedCluster;

  constructor(world: SimulatedCluster) {
    this.#cluster = world;
  }

  checkAfterRequestOrEvent(_node: SimulatedNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "resolve") continue;
      this.#checkBuiltInResolvers(effect.details);
      this.#checkBuiltInResolvers(addLaterRegistrationsToConflict(effect.details));
    }
  }

  #checkBuiltInResolvers(clash: Clash): void {
    const byAge = sortByRegistrationTime(clash.contenders);
    const pids = byAge.map(({ pid }) => pid);
    const [oldest, second] = pids;
    const newest = pids.at(-1);
    if (oldest === undefined || second === undefined || newest === undefined) return;
    if (clash.contenders.some(({ pid }, index) => pid !== pids[index]))
      this.#cluster.throwInvariantViolation("a clash is shown oldest first", `${clash.name}: ${pids.join()}`);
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
    this.#expectResolverResult("notifyAll", notifyAll, clash, { keep: "none", notify: true });
    this.#checkRandomWinnerIsStable(clash, pids);
  }

  /** The random resolvers always pick the same winner, even if the contenders are reordered or a loser is removed. */
  #checkRandomWinnerIsStable(clash: Clash, pids: readonly Pid[]): void {
    const { keep } = randomExit(clash);
    if (keep === "none" || !pids.includes(keep))
      this.#cluster.throwInvariantViolation(INVARIANT_CORRECT_CONFLICT_WINNER, `randomExit: ${keep}`);
    const { contenders } = clash;
    const others = contenders
      .filter(({ pid }) => pid !== keep)
      .map(({ pid }) => contenders.filter((one) => one.pid !== pid));
    for (const shown of [contenders, contenders.toReversed(), ...others]) {
      if (shown.length < 2) continue;
      this.#expectWinner("randomExit", randomExit, { ...clash, contenders: shown }, keep);
      this.#expectResolverResult(
        "randomNotify",
        randomNotify,
        { ...clash, contenders: shown },
        { keep, losers: "notify" },
      );
    }
  }

  #expectWinner(name: string, resolver: ImmediateResolver, clash: Clash, keep: Pid): void {
    this.#expectResolverResult(name, resolver, clash, { keep, losers: "exit" });
  }

  /** Calls the resolver twice, to check that it is stateless. */
  #expectResolverResult(name: string, resolver: ImmediateResolver, clash: Clash, expected: Verdict): void {
    for (const verdict of [resolver(clash), checkVerdict(resolver(clash), clash)]) {
      if (formatConflictDecision(verdict) !== formatConflictDecision(expected))
        this.#cluster.throwInvariantViolation(
          INVARIANT_CORRECT_CONFLICT_WINNER,
          `${name}: ${formatConflictDecision(verdict)}, not ${formatConflictDecision(expected)}`,
        );
    }
  }
}

function sortByRegistrationTime(contenders: readonly Contender[]): readonly Contender[] {
  return [...contenders].sort(
    (left, right) =>
      compareText(left.registeredAt, right.registeredAt) ||
      compareText(nodeOfPid(left.pid), nodeOfPid(right.pid)),
  );
}

/** Doubles the contenders of a clash by adding a slightly younger process for each. */
function addLaterRegistrationsToConflict({ contenders, ...clash }: Clash): Clash {
  const later = contenders.map((contender) => ({
    ...contender,
    pid: makePid(contender.node, serialOfPid(contender.pid) + 1_000),
    registeredAt: `${contender.registeredAt}~`,
  }));
  return { ...clash, contenders: sortByRegistrationTime([...contenders, ...later]) };
}

function formatConflictDecision(verdict: Verdict | undefined): string {
  if (verdict === undefined) return "no verdict";
  return "losers" in verdict ? `${verdict.keep}, ${verdict.losers}` : `none, ${verdict.notify}`;
}
