import type { SimulatorName } from "../../../tools/sim/runner/simulators.ts";
import { trySeed } from "./simulate.ts";

// Entry point of the child process, bundled with the mutated source: `node <bundle> <tier> <seed count> [seed to try
// first]`. Prints a JSON line for each failing seed, and a final line after the last seed.
const [tier, count, firstSeed] = process.argv.slice(2);
const seeds = Array.from({ length: Number(count) }, (_, seed) => seed);
if (firstSeed !== undefined) seeds.unshift(Number(firstSeed));
for (const seed of seeds) {
  const failure = await trySeed(seed, tier as SimulatorName);
  if (failure !== undefined) process.stdout.write(`${JSON.stringify(failure)}\n`);
}
process.stdout.write(`${JSON.stringify({ tried: Number(count) })}\n`);
