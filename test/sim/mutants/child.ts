import type { TierName } from "../../../tools/sim/tiers.ts";
import { trySeed } from "./trial.ts";

// Bundled with a mutated core and run by itself: `node <bundle> <tier> <seeds> [one to try before the others]`. Prints a line for
// each seed that fails, and one when all have been tried.
const [tier, count, early] = process.argv.slice(2);
const seeds = Array.from({ length: Number(count) }, (_, seed) => seed);
if (early !== undefined) seeds.unshift(Number(early));
for (const seed of seeds) {
  const failure = await trySeed(seed, tier as TierName);
  if (failure !== undefined) process.stdout.write(`${JSON.stringify(failure)}\n`);
}
process.stdout.write(`${JSON.stringify({ tried: Number(count) })}\n`);
