import { test } from "vitest";
import { fraction, SeededRandom } from "../../../../src/kernel/random.ts";
import { NameCluster } from "../name-cluster.ts";

const SEEDS = Array.from({ length: 30 }, (_, index) => index);
const STEPS = 150;

// The assertions are in the test cluster: one reply per command, consistent events, agreement, and no leftover state.
test.each(SEEDS)(
  "nodes converge and leak no state after random name commands and faults (seed %d)",
  (seed) => {
    using cluster = new NameCluster({ namesPerNode: 2 });
    const random = new SeededRandom(`names ${seed}`);
    const pick = <T>(items: readonly T[]): T => items[Math.floor(fraction(random) * items.length)] as T;
    for (let step = 1; step <= STEPS; step += 1) {
      const [node, other] = [pick(cluster.nodes), pick(cluster.nodes)];
      const name = pick(["x", "x", "y", "z"]);
      const pid = pick([...other.alive].slice(-2).concat(other.spawn()));
      const options = { meta: step, resolver: node === other ? step : 0 };
      const pending = node.requests.filter(
        ({ outcome, isAbandoned }) => outcome === "pending" && !isAbandoned,
      );
      const resolve = () => {
        for (const each of cluster.nodes.filter(({ clashes }) => clashes.length > 0)) {
          const winner = pick(each.clashes[0]?.details.contenders ?? []).pid;
          const losers = pick(["exit", "notify"] as const);
          each.resolve(
            pick([
              { kind: "keep", winner, losers, meta: undefined },
              { kind: "none", notify: true },
            ] as const),
          );
        }
      };
      const lose = () => {
        const rate = pick([0, 0, 0.3]);
        cluster.loses = () => fraction(random) < rate;
      };
      pick([
        () => node.register(name, pid, options),
        () => node.register(name, pid, options),
        () => node.register(name, pid, { ...options, takeover: true }),
        () => node.update(name, step),
        () => node.transfer(name, pid),
        () => node.unregister(name, pick([undefined, node.holder(name)])),
        () => node.exit(node.holder(name) ?? pid),
        () => pending.length > 0 && pick(pending).abandon(),
        () => cluster.pause(node, other),
        () => cluster.resume(node),
        () => cluster.isolate(node),
        () => cluster.heal(),
        () => cluster.run(pick([100, 400, 1_200]), 400),
        resolve,
        lose,
      ])();
    }
  },
);
