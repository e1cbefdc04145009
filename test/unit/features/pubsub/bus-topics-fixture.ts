import { type ClusterNode, createPubSub, type NodeOptions } from "../../../../src/index.ts";
import { Shells } from "../../../support/clusters/shells.ts";

export const pubsubOf = (node: ClusterNode) => createPubSub(node, { routing: "bus" });
export const range = (length: number): number[] => Array.from({ length }, (_, index) => index);

export async function setUp(seed: string, options: Partial<NodeOptions> = {}) {
  const shells = new Shells(seed);
  const [a, b, c] = [await shells.start("a", options), await shells.start("b"), await shells.start("c")];
  const [onA, onB, onC] = [pubsubOf(a), pubsubOf(b), pubsubOf(c)];
  const got: unknown[] = [];
  const note = (message: unknown): void => void got.push(message);
  await shells.run(50);
  return { shells, a, b, c, onA, onB, onC, got, note };
}
