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
import type { World } from "../machine/world.ts";

const RULE = "a resolver keeps whom it says";

/**
 * What the product ships to decide clashes does as its manual says, whichever of it a plan uses: it is shown every clash that there
 * is, and one with more contenders, and compared with what a reader would expect.
 */
export class BuiltInResolversMatchDocs implements Invariant {
  readonly #world: World;

  constructor(world: World) {
    this.#world = world;
  }

  steppedVisibly(_node: SimNode, _input: NodeInput, effects: readonly NodeEffect[]): void {
    for (const effect of effects) {
      if (effect.kind !== "resolve") continue;
      this.#look(effect.details);
      this.#look(largerThan(effect.details));
    }
  }

  #look(clash: Clash): void {
    const byAge = inOrder(clash.contenders);
    const pids = byAge.map(({ pid }) => pid);
    const [oldest, second] = pids;
    const newest = pids.at(-1);
    if (oldest === undefined || second === undefined || newest === undefined) return;
    if (clash.contenders.some(({ pid }, index) => pid !== pids[index]))
      this.#world.fail("a clash is shown oldest first", `${clash.name}: ${pids.join()}`);
    this.#keeps("keepOldest", keepOldest, clash, oldest);
    this.#keeps("keepNewest", keepNewest, clash, newest);
    for (const best of pids) {
      const score = ({ pid }: Contender): number => (pid === best ? -1 : -2);
      this.#keeps(`keepBy, for ${best}`, keepBy(score), clash, best);
    }
    // Of equals the oldest.
    this.#keeps(
      "keepBy, with equals",
      keepBy(({ pid }) => (pid === oldest ? 0 : 1)),
      clash,
      second,
    );
    this.#gives("notifyAll", notifyAll, clash, { keep: "none", notify: true });
    this.#random(clash, pids);
  }

  /** Whoever decides the same again decides the same, in whatever order it sees them, and whoever of the losers has gone. */
  #random(clash: Clash, pids: readonly Pid[]): void {
    const { keep } = randomExit(clash);
    if (keep === "none" || !pids.includes(keep)) this.#world.fail(RULE, `randomExit: ${keep}`);
    const { contenders } = clash;
    const others = contenders
      .filter(({ pid }) => pid !== keep)
      .map(({ pid }) => contenders.filter((one) => one.pid !== pid));
    for (const shown of [contenders, contenders.toReversed(), ...others]) {
      if (shown.length < 2) continue;
      this.#keeps("randomExit", randomExit, { ...clash, contenders: shown }, keep);
      this.#gives("randomNotify", randomNotify, { ...clash, contenders: shown }, { keep, losers: "notify" });
    }
  }

  #keeps(name: string, resolver: ImmediateResolver, clash: Clash, keep: Pid): void {
    this.#gives(name, resolver, clash, { keep, losers: "exit" });
  }

  /** Twice: it remembers nothing. */
  #gives(name: string, resolver: ImmediateResolver, clash: Clash, expected: Verdict): void {
    for (const verdict of [resolver(clash), checkVerdict(resolver(clash), clash)]) {
      if (textOf(verdict) !== textOf(expected))
        this.#world.fail(RULE, `${name}: ${textOf(verdict)}, not ${textOf(expected)}`);
    }
  }
}

function inOrder(contenders: readonly Contender[]): readonly Contender[] {
  return [...contenders].sort(
    (left, right) =>
      compareText(left.registeredAt, right.registeredAt) ||
      compareText(nodeOfPid(left.pid), nodeOfPid(right.pid)),
  );
}

/** Each contender has another process, which came a little later. */
function largerThan({ contenders, ...clash }: Clash): Clash {
  const later = contenders.map((contender) => ({
    ...contender,
    pid: makePid(contender.node, serialOfPid(contender.pid) + 1_000),
    registeredAt: `${contender.registeredAt}~`,
  }));
  return { ...clash, contenders: inOrder([...contenders, ...later]) };
}

function textOf(verdict: Verdict | undefined): string {
  if (verdict === undefined) return "no verdict";
  return "losers" in verdict ? `${verdict.keep}, ${verdict.losers}` : `none, ${verdict.notify}`;
}
