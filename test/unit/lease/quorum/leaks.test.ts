import { expect, test } from "vitest";
import { fraction, SeededRandom } from "../../../../src/kernel/random.ts";
import { DEFAULT_LEASE_SETTINGS } from "../../../../src/lease/settings.ts";
import { retainedBy } from "../../retained.ts";
import { LeaseScenario, type PendingCommand } from "../scenario.ts";

const { ttlMs } = DEFAULT_LEASE_SETTINGS;
/** State that may remain: arrays with one element per server, and a few latency samples per server. */
const PER_SERVER =
  /\.#(links|missing|refused|attaching|guards|firstSeen|floorQueriedMs|firstUseGuards)$|#samples(\[\])?$|#port\.links$/;

test.each([1, 2, 3, 4, 5, 6])(
  "random lease operations and disconnects leak no state on clients or servers (seed %d)",
  (seed) => {
    const world = new LeaseScenario({ seed: `nothing left ${seed}` });
    const random = new SeededRandom(`commands ${seed}`);
    const pick = <T>(items: readonly T[]): T => items[Math.floor(fraction(random) * items.length)] as T;
    const names = ["x", "y", "z"];
    const commands = world.nodes.map((node) => ({
      node,
      asked: [] as PendingCommand[],
      cancelled: new Set<PendingCommand>(),
    }));
    const grantsOf = (asked: readonly PendingCommand[]) =>
      asked.flatMap(({ outcome }) => (outcome?.kind === "granted" ? [outcome.grant] : []));
    for (let step = 0; step < 150; step += 1) {
      const { node, asked, cancelled } = pick(commands);
      const [name, timeoutMs, server] = [pick(names), pick([5, 2_000, 20_000]), pick([0, 1, 2])];
      pick([
        () => asked.push(world.acquire(node, name, { timeoutMs })),
        () => asked.push(world.acquire(node, name, { timeoutMs, wait: true })),
        () => asked.push(world.lookup(node, name, timeoutMs)),
        () => world.releaseAll(node, grantsOf(asked)),
        () => {
          const open = asked.findLast(({ outcome }) => outcome === undefined);
          if (open !== undefined) node.enqueueInput({ kind: "cancel", command: open.command });
          if (open !== undefined) cancelled.add(open);
        },
        () => (fraction(random) < 0.3 ? world.cutLink(node, server) : world.healLink(node, server)),
        () => world.advanceTimeBy(pick([1, 50, 4_000])),
      ])();
    }
    for (const { node } of commands) for (const server of [0, 1, 2]) world.healLink(node, server);
    world.advanceTimeBy(3 * ttlMs);
    for (const { node, asked } of commands) world.releaseAll(node, grantsOf(asked));
    world.advanceTimeBy(ttlMs);

    for (const { node, asked, cancelled } of commands) {
      expect(asked.filter((each) => (each.outcome === undefined) !== cancelled.has(each))).toEqual([]);
      const answers = world.effects.flatMap((each) =>
        each.node === node && "command" in each.effect ? [each.effect.command] : [],
      );
      expect(answers).toEqual([...new Set(answers)]);
      const retained = retainedBy(node.stateMachine, ["TaskSchedule", "ServerRequests.#inFlight"]);
      expect(retained.filter((field) => !PER_SERVER.test(field))).toEqual([]);
    }
    // A leaked vote or queue entry would force a new node to retry.
    const newcomer = world.startNode();
    world.advanceTimeBy(200);
    for (const name of names) world.take(newcomer, name);
    world.advanceTimeBy(200);
    expect([world.sent(newcomer, "acquire"), world.sent(newcomer, "attach")]).toEqual([3 * names.length, 0]);
  },
);
