import { SeededRandom } from "../../src/kernel/random.ts";
import { byTime, generate } from "./generate.ts";
import type { Fault, Operation, Plan } from "./plan.ts";
import { isPartitionFreePlan } from "./plan-predicates.ts";
import { RandomPicker } from "./random-picker.ts";

type Shape = Pick<Plan, "nodes" | "processes" | "restAtMs">;

interface Story {
  readonly operations: readonly Operation[];
  readonly faults: readonly Fault[];
}

const NONE: Story = { operations: [], faults: [] };

/** What machines alone are given besides, in rough weather: whole nodes have stories of their own. */
export function generateForMachines(seed: string): Plan {
  const plan = generate(seed, drawSuccession);
  if (isPartitionFreePlan(plan) || plan.faults.some(({ kind }) => kind === "successor")) return plan;
  const random = new SeededRandom(seed).fork("machines");
  const twins = drawTwins(new RandomPicker(random.fork("twins")), plan);
  const aside = drawFurtherScopes(new RandomPicker(random.fork("further scopes")), plan);
  // Twice: few plans have any.
  const slips = drawSlips(
    new RandomPicker(random.fork("slips")),
    [...plan.operations, ...aside, ...aside],
    plan,
  );
  return {
    ...plan,
    operations: [...plan.operations, ...twins.operations, ...aside].sort(byTime),
    faults: [...plan.faults, ...twins.faults, ...slips].sort(byTime),
  };
}

/**
 * A node is out of reach, another is started in its place, and the first comes back: in a few plans, in which nothing else goes
 * wrong. Some were away for so long that they give way, and some of the successors are gone by then.
 */
function drawSuccession(draw: RandomPicker, { nodes, restAtMs }: Shape): readonly Fault[] | undefined {
  if (!draw.chance(0.06)) return undefined;
  const node = draw.between(0, nodes - 1);
  const isPaused = draw.chance(0.3);
  const forMs = isPaused || draw.chance(0.6) ? draw.between(9_200, 10_500) : draw.between(500, 6_500);
  const atMs = draw.between(600, restAtMs - forMs - 500);
  const place = nodes + 3;
  const begunMs = atMs + draw.between(isPaused ? 8_100 : 50, forMs - 50);
  const successor: Fault = { kind: "successor", atMs: begunMs, node: place, of: node };
  const away: Fault = isPaused
    ? { kind: "pause", atMs, forMs, node }
    : { kind: "disconnect", atMs, forMs, node, noticeMs: 0 };
  if (draw.chance(0.7)) return [away, successor];
  return [away, successor, { kind: "crash", atMs: begunMs + draw.between(0, 1_000), node: place }];
}

/** As soon as a node that is alone takes part. */
const FIRST_MS = 350;

/**
 * Nodes that do not hear each other at first, each of which writes the same things at the same moments. When they meet, neither age
 * nor number tells one registration from the other.
 */
function drawTwins(draw: RandomPicker, { nodes, processes }: Shape): Story {
  if (!draw.chance(0.04)) return NONE;
  const sides = Array.from({ length: nodes }, (_, node) => [node]);
  const names = Array.from({ length: draw.between(1, 3) }, (_, index) => `twin ${index}`);
  const process = draw.between(0, processes - 1);
  const operations = names.flatMap((name, index) =>
    sides.map((_, node): Operation => {
      return { kind: "register", atMs: FIRST_MS + index, node, name, owner: node, process };
    }),
  );
  const forMs = draw.between(500, 4_000);
  return { operations, faults: [{ kind: "cut", atMs: 0, forMs, sides, blackHole: draw.chance(0.4) }] };
}

/**
 * Single links lose what is sent on them for no longer than it takes to say one thing: each time another one, and what comes before
 * and after it arrives.
 */
function drawSlips(
  draw: RandomPicker,
  operations: readonly Operation[],
  { nodes, restAtMs }: Shape,
): Fault[] {
  if (operations.length === 0 || !draw.chance(0.2)) return [];
  return Array.from({ length: draw.between(1, 6) }, (): Fault => {
    const { node, atMs } = draw.pick(operations);
    const from = node % nodes;
    const to = (from + draw.between(1, nodes - 1)) % nodes;
    return { kind: "deaf", atMs, forMs: Math.min(restAtMs - atMs, draw.between(1, 20)), from, to };
  });
}

/** Some nodes open one more scope, or two, and a process of each is in a group there. */
function drawFurtherScopes(draw: RandomPicker, { nodes, processes, restAtMs }: Shape): Operation[] {
  if (!draw.chance(0.2)) return [];
  return Array.from({ length: draw.between(2, 2 * nodes) }, (): Operation => {
    const common = { atMs: draw.between(FIRST_MS, restAtMs), node: draw.between(0, nodes - 1) };
    const of = draw.pick(["g", "h"]);
    return { kind: "aside", ...common, process: draw.between(0, processes - 1), as: "member", of };
  });
}
