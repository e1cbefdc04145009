import { expect, test } from "vitest";
import { fraction, SeededRandom } from "../../../src/kernel/random.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../src/lease/settings.ts";
import { retainedBy } from "../retained.ts";
import { type Asked, Cast } from "./cast.ts";

const { ttlMs } = DEFAULT_LEASE_SETTINGS;
/** State that may remain: arrays with one element per server, and a few latency samples per server. */
const PER_SERVER =
  /\.#(links|missing|refused|isAttaching|guards|firstSeen|floorQueriedMs|firstUseGuards)$|#samples(\[\])?$|#port\.links$/;

test.each([1, 2, 3, 4, 5, 6])(
  "random lease commands and disconnects leak no state or votes (seed %d)",
  (seed) => {
    const cast = new Cast({ seed: `nothing left ${seed}` });
    const random = new SeededRandom(`commands ${seed}`);
    const pick = <T>(items: readonly T[]): T => items[Math.floor(fraction(random) * items.length)] as T;
    const names = ["x", "y", "z"];
    const commands = cast.nodes.map((node) => ({ node, asked: [] as Asked[], cancelled: new Set<Asked>() }));
    const grantsOf = (asked: readonly Asked[]) =>
      asked.flatMap(({ outcome }) => (outcome?.kind === "granted" ? [outcome.grant] : []));
    for (let step = 0; step < 150; step += 1) {
      const { node, asked, cancelled } = pick(commands);
      const [name, timeoutMs, server] = [pick(names), pick([5, 2_000, 20_000]), pick([0, 1, 2])];
      pick([
        () => asked.push(cast.acquire(node, name, { timeoutMs })),
        () => asked.push(cast.acquire(node, name, { timeoutMs, wait: true })),
        () => asked.push(cast.lookup(node, name, timeoutMs)),
        () => cast.releaseAll(node, grantsOf(asked)),
        () => {
          const open = asked.findLast(({ outcome }) => outcome === undefined);
          if (open !== undefined) node.feed({ kind: "cancel", command: open.command });
          if (open !== undefined) cancelled.add(open);
        },
        () => (fraction(random) < 0.3 ? cast.cut(node, server) : cast.heal(node, server)),
        () => cast.run(pick([1, 50, 4_000])),
      ])();
    }
    for (const { node } of commands) for (const server of [0, 1, 2]) cast.heal(node, server);
    cast.run(3 * ttlMs);
    for (const { node, asked } of commands) cast.releaseAll(node, grantsOf(asked));
    cast.run(ttlMs);

    for (const { node, asked, cancelled } of commands) {
      expect(asked.filter((each) => (each.outcome === undefined) !== cancelled.has(each))).toEqual([]);
      const answers = cast.told.flatMap((each) =>
        each.node === node && "command" in each.effect ? [each.effect.command] : [],
      );
      expect(answers).toEqual([...new Set(answers)]);
      const retained = retainedBy(node.machine, ["TaskSchedule", "ServerLink.#inFlight"]);
      expect(retained.filter((field) => !PER_SERVER.test(field))).toEqual([]);
    }
    // A leaked vote or queue entry would force a new node to retry.
    const newcomer = cast.start();
    cast.run(200);
    for (const name of names) cast.take(newcomer, name);
    cast.run(200);
    expect([cast.sent(newcomer, "acquire"), cast.sent(newcomer, "attach")]).toEqual([3 * names.length, 0]);
  },
);
