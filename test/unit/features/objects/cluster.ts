import type { ClusterNode } from "../../../../src/api/cluster-node.ts";
import { SeededRandom } from "../../../../src/kernel/random.ts";
import { SimulatedObjects } from "../../../../src/testing/memory-objects.ts";
import { Shells } from "../../../support/clusters/shells.ts";

/** Starts nodes in virtual time, and a store that fails on command. */
export async function startCluster<const N extends readonly string[]>(
  seed: string,
  ...names: N
): Promise<{
  readonly shells: Shells;
  readonly store: SimulatedObjects;
  readonly nodes: { [K in keyof N]: ClusterNode };
}> {
  const shells = new Shells(seed);
  const nodes = await shells.startAll(...names);
  const store = new SimulatedObjects(shells.clock, new SeededRandom(seed));
  return { shells, store, nodes };
}

/** Returns the promise's rejection reason, or `{ resolved }` if it resolves. */
export async function failureOf(promise: Promise<unknown>): Promise<unknown> {
  try {
    return { resolved: await promise };
  } catch (error) {
    return error;
  }
}
